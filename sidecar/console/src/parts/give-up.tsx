import { useState } from "preact/hooks"
import { bulkCommands } from "../commands.ts"
import { count, groupPhrase, quoted, short, visible } from "../format.ts"
import { type JobSelection, type KeyInGroup, changeJobs, getNextEvents } from "../job-api.ts"
import { GIVE_UP_EFFECT, leftText } from "../job-texts.ts"
import { useLoaded } from "../load.ts"
import { Show } from "./basics.tsx"
import { Confirm } from "./confirm.tsx"
import { CopyAs } from "./copy-as.tsx"

interface GiveUpProps {
    of: KeyInGroup
    /** The event that is picked at first. */
    offset?: number | null
    /** Reports what was changed, and loads the page again. */
    say: (text: string) => Promise<unknown>
    close: () => void
}

const ALL = "all"

/** Makes dead letters of a key's events, up to one that the user picks. The server counts them first. */
export function GiveUpDialog({ of: key, offset, say, close }: GiveUpProps) {
    // The page goes on loading, and must not change the choice.
    const [picked, setPicked] = useState(offset?.toString())
    const [reason, setReason] = useState("")
    const events = useLoaded("events", () => getNextEvents(key))
    const last = picked ?? events.data?.[0]?.offset?.toString() ?? ALL
    const filter: JobSelection = { ...key, state: ["retrying", "waiting"], upToOffset: last === ALL ? undefined : Number(last) }
    const dryRun = useLoaded(events.data ? last : null, () => changeJobs("fail", filter, { dryRun: true }), 3)
    const found = dryRun.fresh ? dryRun.data : undefined
    const apply = async () => {
        const done = await changeJobs("fail", filter, { reason: reason || undefined })
        await say(`${count(done.changed, "event")} ${done.changed === 1 ? "is" : "are"} given up.${leftText(done)}`)
    }
    return <Confirm title={`Give up events of key ${quoted(key.partition)} in ${groupPhrase(key.consumerGroup)}`}
        button={`Give up ${found ? count(found.changed, "event") : "events"}`} disabled={!found?.changed} action={apply} close={close}>
        <Show loaded={events}>{all => <label>From the next event, up to and including
            <select value={last} onChange={event => setPicked(event.currentTarget.value)}>
                <option value={ALL}>all events that wait when you confirm</option>
                {all.map(job => <option key={job.offset} value={String(job.offset)}>{job.offset} · {visible(short(job.arguments ?? "", 70))}</option>)}
                {last !== ALL && !all.some(job => String(job.offset) === last) && <option value={last}>{last}</option>}
            </select>
        </label>}</Show>
        <Show loaded={dryRun}>{counted => <p role="status"><b>This makes {count(counted.changed, "dead letter")}.</b>{leftText(counted)}</p>}</Show>
        <p>{GIVE_UP_EFFECT}</p>
        <label>Reason, for the audit log<input value={reason} autocomplete="off" onInput={event => setReason(event.currentTarget.value)} /></label>
        <CopyAs commands={bulkCommands("fail", filter, reason)} />
    </Confirm>
}
