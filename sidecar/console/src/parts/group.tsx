import { useState } from "preact/hooks"
import { setPaused } from "../api.ts"
import { pauseCommands } from "../commands.ts"
import { count, groupName, groupPhrase, quoted } from "../format.ts"
import type { Reload } from "../load.ts"
import { readOnlyReason } from "../me.ts"
import { isPaused, sample, showPaused } from "../sample.ts"
import { Confirm } from "./confirm.tsx"
import { CopyAs } from "./copy-as.tsx"

interface PauseProps {
    queue: string
    group: string
    short?: boolean
    /** Without it, the last sample says whether the group is paused. */
    paused?: boolean
    changed?: Reload
}

/** Pauses a consumer group, or resumes it if it is paused. */
export function PauseButton({ queue, group, short, paused = isPaused(queue, group), changed }: PauseProps) {
    const [asking, setAsking] = useState(false)
    const [reason, setReason] = useState("")
    const verb = paused ? "Resume" : "Pause"
    const waiting = sample.value?.groups.find(entry => entry.queue === queue && entry.group === group)?.waiting
    const change = async () => {
        await setPaused(queue, group, !paused, reason)
        await changed?.()
        showPaused(queue, group, !paused)
    }
    return <>
        <button type="button" data-key={short ? undefined : "p"} disabled={!!readOnlyReason()} onClick={() => setAsking(true)}>
            {short ? verb : `${verb} ${groupName(group)}`}…
        </button>
        {asking && <Confirm title={`${verb} ${groupPhrase(group)} of queue ${quoted(queue)}`} button={`${verb} ${groupName(group)}`}
            action={change} close={() => setAsking(false)}>
            {paused
                ? <p>The group gets messages again{waiting ? `. ${count(waiting, "message")} ${waiting === 1 ? "waits" : "wait"} for it` : ""}.</p>
                : <>
                    <p>The group gets no more messages of this queue until a person resumes it. No message is lost. Other groups continue.</p>
                    <label>Reason, for other people and the audit log
                        <textarea required rows={2} value={reason} onInput={event => setReason(event.currentTarget.value)} />
                    </label>
                    <CopyAs commands={pauseCommands(queue, group, reason)} />
                </>}
        </Confirm>}
    </>
}
