import { useState } from "preact/hooks"
import { type Position, seek, trySeek } from "../api.ts"
import { seekCommands } from "../commands.ts"
import { count, exactTime, groupPhrase, localTime, quoted } from "../format.ts"
import { type Reload, useLoaded } from "../load.ts"
import { readOnlyReason } from "../me.ts"
import { Confirm } from "./confirm.tsx"
import { CopyAs } from "./copy-as.tsx"
import { Warnings } from "./warnings.tsx"

/** Moves the position of a consumer group in a queue, after the server has counted what that means. */
export function MoveButton({ queue, group, done }: { queue: string; group: string; done: Reload }) {
    const [asking, setAsking] = useState(false)
    return <>
        <button type="button" disabled={!!readOnlyReason()} onClick={() => setAsking(true)}>Move…</button>
        {asking && <MoveDialog {...{ queue, group, done }} close={() => setAsking(false)} />}
    </>
}

function MoveDialog({ queue, group, done, close }: { queue: string; group: string; done: Reload; close: () => void }) {
    const [to, setTo] = useState("end")
    const [time, setTime] = useState(() => localTime(new Date(Date.now() - 3600_000).toISOString()))
    const [maySkip, setMaySkip] = useState(false)
    const position: Position | null = to === "end" ? { toEnd: true }
        : to === "beginning" ? { timestamp: "-infinity", refuseSkip: true }
        : time ? { timestamp: new Date(time).toISOString(), refuseSkip: !maySkip } : null
    const { data, error, fresh } = useLoaded(position && JSON.stringify(position), () => trySeek(queue, group, position!))
    const choice = (value: string, text: string) =>
        <label class="check"><input type="radio" name="to" value={value} checked={to === value} onChange={() => setTo(value)} />{text}</label>
    const effects = !data || !fresh ? [] : [data.again > 0 && `deliver ${count(data.again, "message")} again`, data.skipped > 0 && `skip ${count(data.skipped, "message")}`]
    const effect = effects.filter(Boolean).join(", and ")
    const lacksConsent = to === "time" && !maySkip && !!data && data.skipped > 0
    return <Confirm title={`Move ${groupPhrase(group)} of queue ${quoted(queue)}`} close={close} disabled={!effect || lacksConsent}
        button={effect ? `Move and ${effect}` : "Move"}
        action={async () => {
            await seek(queue, group, position!)
            await done()
        }}>
        <fieldset>
            <legend>Continue with</legend>
            {choice("end", "new messages only")}{choice("beginning", "the oldest stored message")}{choice("time", "messages since a time")}
            {to === "time" && <label>Time<input type="datetime-local" required value={time} onInput={event => setTime(event.currentTarget.value)} /></label>}
            {to === "time" && <label class="check"><input type="checkbox" checked={maySkip} onChange={event => setMaySkip(event.currentTarget.checked)} />Skip older messages that the group has not handled</label>}
        </fieldset>
        {to === "time" && time && <p>The group continues with the first message since {exactTime(time)}.</p>}
        {error && <p class="dead">{error.text}</p>}
        <p role="status">{!data || !fresh ? "" : !effect ? "This changes nothing: the group is there already." : <>
            {data.again > 0 && `${count(data.again, "message")} will be delivered again, in ${count(data.partitions, "partition")}. `}
            {data.skipped > 0 && `The group will never get ${count(data.skipped, "message")}.`}
            {lacksConsent && " Choose an earlier time, or allow the move to skip them."}
        </>}</p>
        {fresh && <Warnings of={data?.warnings} />}
        {position && <CopyAs commands={seekCommands(queue, group, position)} />}
    </Confirm>
}
