import { useEffect, useState } from "preact/hooks"
import { change, open } from "../address.ts"
import { type DeadLetter, OVERTAKEN_STATUS, type PlannedReplay, planRepair, repair, tryPlan } from "../api.ts"
import { revealDeadLetter } from "../dead-letter-api.ts"
import { count, groupName, visible, visibleName } from "../format.ts"
import { payloadProblem, pretty } from "../json.ts"
import { viewOfKey } from "../key-api.ts"
import { useLoaded } from "../load.ts"
import { readOnlyReason } from "../me.ts"
import { Link, Problem } from "./basics.tsx"
import { OtherGroups } from "./other-groups.tsx"
import { LONGEST, PayloadField } from "./payload.tsx"
import { Warnings } from "./warnings.tsx"

interface RepairProps {
    record: DeadLetter
    done: () => Promise<unknown>
}

/** Sends a corrected payload. If the queue needs an approval, another person approves exactly this text first. */
export function RepairForm({ record, done }: RepairProps) {
    const [revealed, setRevealed] = useState<string>()
    const before = revealed ?? pretty(record.payloadText)
    const [text, setText] = useState(before)
    const [fields, setFields] = useState({ reason: "", remediation: "" })
    const [refused, setRefused] = useState<{ status: number; text: string } | null>(null)
    const [busy, setBusy] = useState(false)
    const [mayComeLast, setMayComeLast] = useState(false)
    const order = useLoaded(readOnlyReason() || record.status !== "pending" ? null : record.id,
        () => tryPlan({ ids: [record.id], reason: "order check", remediation: "order check" }))
    const isOvertaken = !!order.data?.overtaken.count || refused?.status === OVERTAKEN_STATUS
    const isUndecided = isOvertaken && !mayComeLast
    const ifOvertaken = mayComeLast ? "replay" : "refuse"
    const wrong = payloadProblem(text)
    const attempt = (action: () => Promise<unknown>) => async (event: Event) => {
        event.preventDefault()
        setBusy(true)
        try {
            await action()
        } catch (failure) {
            setRefused({ status: (failure as { status: number }).status, text: (failure as Error).message })
            setBusy(false)
        }
    }
    const send = attempt(async () => {
        await repair(record.id, text, fields.reason, ifOvertaken)
        await done()
        change({ repair: undefined })
    })
    const plan = attempt(async () => {
        const { planId } = await planRepair(record.id, text, fields.reason, fields.remediation || fields.reason, ifOvertaken)
        if (planId) open({ page: "replay", params: { id: planId } })
    })
    const reveal = attempt(async () => {
        const payload = await revealDeadLetter(record.id)
        if (payload.length > LONGEST) throw new Error("This payload is too long for this page. Correct it in a file, and send it with queen dlq repair.")
        setRevealed(pretty(payload))
        setText(pretty(payload))
        setRefused(null)
        setBusy(false)
    })
    const [oldLines, newLines] = [before.split("\n"), text.split("\n")]
    const changes = [
        ...oldLines.filter(line => !newLines.includes(line)).map(line => `- ${line}`),
        ...newLines.filter(line => !oldLines.includes(line)).map(line => `+ ${line}`),
    ]
    return <form class="plan" onSubmit={send}>
        <h2>Repair this message</h2>
        {order.error ? <p class="hold">Whether the key has newer events could not be checked.</p> : <Order of={record} data={order.data} />}
        {record.redaction !== "none" && revealed === undefined && <p class="actions">
            <button type="button" disabled={busy || !!readOnlyReason()} onClick={reveal}>Show in full</button>
            <small>{readOnlyReason() || `${text === before ? "" : "This replaces your changes. "}The audit log records that you have read it.`}</small>
        </p>}
        <PayloadField text={text} change={setText} />
        {!wrong && text !== before && <details open>
            <summary>What changes</summary>
            <pre class="payload">{visible(changes.join("\n"))}</pre>
        </details>}
        {!wrong && text !== before && <RepairWarnings of={record} payload={text} />}
        <label>Reason, for the audit log
            <input required value={fields.reason} onInput={event => setFields({ ...fields, reason: event.currentTarget.value })} />
        </label>
        {(isOvertaken || mayComeLast) && <label class="check">
            <input type="checkbox" checked={mayComeLast} onChange={event => setMayComeLast(event.currentTarget.checked)} />
            Send it after the newer events, although it may overwrite their data
        </label>}
        {refused && <Problem text={refused.text} />}
        {refused?.status === 403 && <p>
            Plan this repair, and let another person approve it. They see what it changes.
        </p>}
        <p class="actions">
            <button type="submit" class="primary" disabled={busy || !!wrong || text === before || isUndecided}>Send corrected message</button>
            {refused?.status === 403 && <button type="button" disabled={busy || !!wrong || isUndecided} onClick={plan}>Plan this repair</button>}
            <button type="button" data-key="Escape" onClick={() => change({ repair: undefined })}>Back</button>
        </p>
    </form>
}

const TYPING_PAUSE_MILLISECONDS = 400

function RepairWarnings({ of: record, payload }: { of: DeadLetter; payload: string }) {
    const [typed, setTyped] = useState(payload)
    useEffect(() => {
        const timer = setTimeout(() => setTyped(payload), TYPING_PAUSE_MILLISECONDS)
        return () => clearTimeout(timer)
    }, [payload])
    const { data } = useLoaded(readOnlyReason() || record.status !== "pending" ? null : record.id,
        () => tryPlan({ ids: [record.id], reason: "check", remediation: "check" }, typed), 0, typed)
    return <Warnings of={data?.warnings} />
}

/** Says where the repair comes among the events of its key. */
function Order({ of: record, data }: { of: DeadLetter; data: PlannedReplay | undefined }) {
    const later = data?.overtaken.sample[0]?.later
    return <>
        {!!later && <p class="notice" role="status"><span>
            <b>{groupName(record.consumerGroup)} gets {count(later, "newer event")} of this key before the repair.</b> See <Link to={viewOfKey(record)}>what happened to {visibleName(record.partition)}</Link>.
        </span></p>}
        {!!data?.blockedKeys && <p class="quiet">In {groupName(record.consumerGroup)}, the repair takes the place of this event, so the key keeps its order.</p>}
        <OtherGroups of={data?.otherGroups} />
    </>
}
