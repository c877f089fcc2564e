import type { ComponentChildren } from "preact"
import { useEffect, useState } from "preact/hooks"
import { type Params, open, view } from "../address.ts"
import { type PlanRecord, type PlanStatus, type Selection, getPlan, getPlanRecords, stepPlan, tryPlan } from "../api.ts"
import { type Commands, stepCommands } from "../commands.ts"
import { sendPlannedRepair } from "../dead-letter-api.ts"
import { count, duration, failedSpan, groupName, number, placePhrase, visible, visibleName } from "../format.ts"
import { person } from "../people.ts"
import { type Loaded, useList, useLoaded } from "../load.ts"
import { me, readOnlyReason } from "../me.ts"
import { At, Facts, Link, Problem, Show, Since } from "../parts/basics.tsx"
import { freedKeys } from "../parts/blocked-keys.tsx"
import { Confirm } from "../parts/confirm.tsx"
import { CopyAs } from "../parts/copy-as.tsx"
import { PauseButton } from "../parts/group.tsx"
import { Due } from "../parts/job.tsx"
import { KeyCell, KeyLink, hasKey } from "../parts/key-link.tsx"
import { OnlyFailedGroups, OtherGroups } from "../parts/other-groups.tsx"
import { OutcomeTag } from "../parts/outcome.tsx"
import { Pager } from "../parts/pager.tsx"
import { Examples, effectOf, orderOf } from "../parts/plan-form.tsx"
import { RepairChanges, usePlannedRepair } from "../parts/planned-repair.tsx"
import { waitsForApproval } from "./replays.tsx"
import { Warnings } from "../parts/warnings.tsx"

type Step = Parameters<typeof stepPlan>[1]
type RecordList = ReturnType<typeof useList<Awaited<ReturnType<typeof getPlanRecords>>>>

export function Replay() {
    const { id = "" } = view.value.params
    const [busy, setBusy] = useState(true)
    const loaded = useLoaded(id, () => getPlan(id), busy ? 1 : 5)
    const records = useList(`records of ${id}`, (after?: string) => getPlanRecords(id, undefined, after), busy ? 2 : 10)
    const { state, moved, canary } = loaded.data ?? {}
    useEffect(() => {
        setBusy(state === "running" || !!canary?.stillPending)
        records.reload()
    }, [state, moved, canary?.settled, canary?.failedAgain])
    return <>
        <p class="path"><Link to={{ page: "replays", params: {} }}>Replays</Link></p>
        <Show loaded={loaded} page="This replay">{plan => {
            const mine = plan.plannedBy === me.value?.user_id
            const first = records.data?.records ?? []
            return <>
                <h1>{visible(plan.reason)}</h1>
                {waitsForApproval(plan) && !mine && me.value?.approve
                    ? <Approval plan={plan} records={first} loaded={loaded} />
                    : <Progress plan={plan} records={records} loaded={loaded} />}
            </>
        }}</Show>
    </>
}

/** Of a dead letter that was deleted, only its id is left. */
const nameOf = (record: PlanRecord) => visibleName(record.transactionId ?? record.dlqId)

/** Says where the messages of a plan failed, such as " from queue “orders”". */
function origin(plan: PlanStatus, records: PlanRecord[]) {
    const places = [...new Set(records.flatMap(({ queue, consumerGroup }) => (queue === null ? [] : [placePhrase(queue, consumerGroup)])))]
    return places.length === 0 ? "" : ` from ${places.length > 2 || plan.planned > records.length && places.length > 1 ? "several groups" : places.join(" and ")}`
}

const target = (plan: PlanStatus) =>
    plan.toQueue || plan.toPartition ? `to ${[plan.toQueue, plan.toPartition].flatMap(name => (name ? [visibleName(name)] : [])).join(", ")}` : "back to where they were"

function useSteps(loaded: Loaded<PlanStatus>, plan: PlanStatus) {
    const [error, setError] = useState("")
    const run = async (step: Step | "send-repair", body?: object) => {
        setError("")
        try {
            loaded.set(await (step === "send-repair" ? sendPlannedRepair(plan.planId).then(() => getPlan(plan.planId)) : stepPlan(plan.planId, step, body)))
        } catch (failure) {
            // Another person may have changed the plan first. Then show the plan's new state instead of an error.
            const current = await getPlan(plan.planId).catch(() => plan)
            loaded.set(current)
            if (current.state === plan.state) setError((failure as Error).message)
        }
    }
    return { run, error }
}

function Approval({ plan, records, loaded }: { plan: PlanStatus; records: PlanRecord[]; loaded: Loaded<PlanStatus> }) {
    const { run, error } = useSteps(loaded, plan)
    const [note, setNote] = useState("")
    const [rejecting, setRejecting] = useState(false)
    const selection: Selection | null = "ids" in plan.selection ? (records.length ? { ids: records.map(record => record.dlqId) } : null)
        // Leave out dead letters that are newer than the plan.
        : { filter: { to: plan.plannedAt, ...Object.fromEntries(Object.entries(plan.selection).filter(([, value]) => value !== null)) } }
    const destination = {
        toQueue: plan.toQueue ?? undefined, toPartition: plan.toPartition ?? undefined, ifOvertaken: plan.ifOvertaken,
        replayTo: plan.replayTo === "all" || plan.replayTo === "group" ? plan.replayTo : undefined,
    }
    const check = useLoaded(selection && !readOnlyReason() ? `check of ${plan.planId}` : null,
        // The approver may not know the repair's hidden values, so an empty payload stands in for it.
        () => tryPlan({ ...selection!, ...destination, reason: "review", remediation: "review" }, plan.repairHash ? "{}" : undefined))
    const first = plan.canary.size
    const repair = usePlannedRepair(plan)
    return <>
        <p>{person(plan.plannedBy)} asks you to approve this {plan.repairHash ? "repair" : "replay"} until <At at={plan.expiresAt} />.</p>
        <div class="split">
            <section>
                <Facts of={[
                    ["Messages", <><b>{number(plan.planned)}</b>{origin(plan, records)}</>],
                    ["Key", plan.selection.partition && visibleName(plan.selection.partition)],
                    ["Time span", failedSpan(plan.selection)],
                    ["Destination", target(plan)],
                    ["Speed", !plan.repairHash && `${number(plan.rate)} a second, about ${duration(Math.max(1, plan.planned / plan.rate))}${first && first < plan.planned ? `; ${number(first)} go first` : ""}`],
                    ["Fixed by", visible(plan.remediation)],
                    ["Keys", check.data && freedKeys(check.data)],
                    ["Order", check.data && orderOf(check.data) + (check.data.overtaken.count && plan.ifOvertaken !== "replay" ? "; these stay dead letters" : "")],
                    ["Overtaken messages", plan.ifOvertaken === "replay" && "are replayed, and may overwrite newer data"],
                    ["Effect", check.data && effectOf(check.data)],
                ]} />
                <Warnings of={check.data?.warnings} />
                <OnlyFailedGroups of={plan} />
                <OtherGroups of={plan.otherGroups} />
                {plan.repairHash && <RepairChanges plan={plan} loaded={repair} />}
                <label>Note for the audit log
                    <textarea rows={2} value={note} onInput={event => setNote(event.currentTarget.value)} />
                </label>
                {error && <Problem text={error} />}
                <p class="actions">
                    <button type="button" class="primary" disabled={!!readOnlyReason() || (!!plan.repairHash && !repair.fresh)} onClick={() => run("approve", { note: note || undefined })}>
                        {plan.repairHash ? "Approve this repair" : `Approve replay of ${count(plan.planned, "message")}`}
                    </button>
                    <button type="button" disabled={!!readOnlyReason()} onClick={() => setRejecting(true)}>Reject…</button>
                    <CopyAs commands={[["Link", location.href], ...stepCommands(plan.planId, "approve")]} />
                    {readOnlyReason() && <small>{readOnlyReason()}</small>}
                </p>
                {rejecting && <EndDialog title="Reject this replay" button="Reject this replay" plan={plan} note={note} loaded={loaded} close={() => setRejecting(false)} />}
            </section>
            {!!check.data?.sample.length && <section class="details">
                <h2>{count(check.data.sample.length, "example")}</h2>
                <Examples of={check.data.sample} />
            </section>}
        </div>
    </>
}

function EndDialog({ title, button, plan, note, loaded, close }: { title: string; button: string; plan: PlanStatus; note?: string; loaded: Loaded<PlanStatus>; close: () => void }) {
    const moved = plan.moved > 0 ? `${count(plan.moved, "message")} already replayed stay in their queues. ` : ""
    return <Confirm title={title} button={button} close={close}
        action={async ({ note }) => loaded.set(await stepPlan(plan.planId, "cancel", { note: note || undefined }))}>
        <p>{moved}{plan.remaining > 0 && `${count(plan.remaining, "message")} will not be replayed. They stay dead letters.`}</p>
        <label>Note for the audit log<textarea name="note" rows={2} defaultValue={note} /></label>
    </Confirm>
}

function Progress({ plan, records, loaded }: { plan: PlanStatus; records: RecordList; loaded: Loaded<PlanStatus> }) {
    return <>
        <p>{count(plan.planned, "message")}{origin(plan, records.data?.records ?? [])} · {target(plan)} · {number(plan.rate)} a second · fix: {visible(plan.remediation)}
            {!plan.endedAt && plan.state !== "expired" && <> · expires in <Since at={plan.expiresAt} /></>}</p>
        {failedSpan(plan.selection) && <p>{failedSpan(plan.selection)}</p>}
        <Steps plan={plan} />
        <Actions plan={plan} records={records.data?.records ?? []} loaded={loaded} />
        <Records plan={plan} loaded={records} />
    </>
}

function Steps({ plan }: { plan: PlanStatus }) {
    const { canary, state } = plan
    const tried = canary.size - canary.remaining
    const done = plan.planned - plan.remaining
    const rest = plan.planned - canary.size
    const steps: [title: string, part: number, text: ComponentChildren][] = [
        ["Planned", 1, <>{person(plan.plannedBy)}, <At at={plan.plannedAt} /></>],
        [plan.approvedBy ? "Approved" : "Approval", plan.approvedBy || !plan.needsApproval ? 1 : 0,
            plan.approvedBy ? <>{person(plan.approvedBy)}, <At at={plan.approvedAt!} />{plan.approvalNote && `: ${visible(plan.approvalNote)}`}</>
                : plan.needsApproval ? "waits for another person" : "not needed"],
    ]
    if (canary.size) steps.push([
        tried ? `First ${number(canary.size)}: ${number(canary.settled)} settled` : `First ${number(canary.size)}`,
        canary.settled / canary.size,
        canary.failedAgain ? <b class="dead">{number(canary.failedAgain)} failed again</b>
            : plan.canaryRetries?.length ? <b class="hold">held up by {plan.canaryRetries.every(retry => retry.blockedBy) ? "dead letters" : "retries"}</b> : canary.stillPending ? `${number(canary.stillPending)} in their queues` : tried ? "none failed again" : "",
    ])
    if (rest > 0) steps.push(["Rest", Math.max(0, done - canary.size) / rest, `${number(Math.max(0, done - canary.size))} of ${number(rest)} moved`])
    steps.push([state === "cancelled" ? "Cancelled" : state === "expired" ? "Expired" : "Done", state === "done" ? 1 : 0, plan.endedAt && <At at={plan.endedAt} />])
    return <ol class="steps">
        {steps.map(([title, part, text]) => <li key={title.split(" ")[0]} class={part === 1 ? "complete" : ""}>
            <i style={{ "--part": String(part) }} /><b>{title}</b><small>{text}</small>
        </li>)}
    </ol>
}

function Actions({ plan, records, loaded }: { plan: PlanStatus; records: PlanRecord[]; loaded: Loaded<PlanStatus> }) {
    const { run, error } = useSteps(loaded, plan)
    const [ending, setEnding] = useState(false)
    const [force, setForce] = useState(false)
    const { canary, state, remaining } = plan
    const refusal = readOnlyReason()
    const repair = usePlannedRepair(plan)
    const button = (step: Step | "send-repair", text: string, disabled = false, body?: object) =>
        <button type="button" class="primary" disabled={disabled || !!refusal} onClick={() => run(step, body)}>{text}</button>
    const unproven = canary.failedAgain + canary.stillPending > 0
    const again = records.filter(record => record.now === "failed_again")
    const step: Step = state === "canary_done" ? "widen" : state === "paused" ? "resume" : state === "running" ? "pause" : waitsForApproval(plan) ? "approve" : "run"
    const ended = state === "done" || state === "cancelled" || state === "expired"
    const maySendRepair = !!plan.repairHash && !ended && !waitsForApproval(plan)
    return <section>
        {plan.repairHash && !ended && <RepairChanges plan={plan} loaded={repair} />}
        {!waitsForApproval(plan) && (state === "planned" || state === "approved") && <p>No message has been replayed yet. {plan.approvedBy && "The planner or another person can start the replay."}</p>}
        <OnlyFailedGroups of={plan} />
        {!ended && <OtherGroups of={plan.otherGroups} />}
        {state === "done" && plan.moved > 0 && <p>The messages are in their queues again. A message that fails again becomes a new <Link to={{ page: "dead-letters", params: {} }}>dead letter</Link>.</p>}
        {state === "running" && <p>About {duration(Math.max(1, (plan.phase === "canary" ? canary.remaining : remaining) / plan.rate))} left.</p>}
        {state === "canary_done" && canary.failedAgain > 0 && <p class="dead">
            <b>{count(canary.failedAgain, "message")} failed again.</b> {again.map(record => <span key={record.dlqId}>
                <Link class="mono" to={{ page: "dead-letter", params: { id: record.failedAgainAs ?? record.dlqId } }}>{nameOf(record)}</Link>{" "}
            </span>)}
        </p>}
        {state === "canary_done" && canary.stillPending > 0 && <p>{count(canary.stillPending, "message")} {canary.stillPending === 1 ? "is" : "are"} not processed yet. This page updates by itself.</p>}
        <CanaryRetries plan={plan} />
        {!ended && plan.pausedGroups.map(({ queue, consumerGroup }) => <p key={queue + consumerGroup} class="hold actions">
            <span>{groupName(consumerGroup)} is paused on {visibleName(queue)}, so it does not process the messages.</span> <PauseButton queue={queue} group={consumerGroup} paused changed={loaded.reload} />
        </p>)}
        {waitsForApproval(plan) && <p>Another person has to approve this. {me.value?.approveReason && visible(me.value.approveReason)} {me.value?.authentication === "off"
            ? "Without it, another login can approve this in SQL, see “Copy as”." : "Send them the address of this page."}</p>}
        {state === "canary_done" && unproven && <label class="check">
            <input type="checkbox" checked={force} onChange={event => setForce(event.currentTarget.checked)} />
            Continue although {canary.failedAgain ? "messages failed again" : "messages are not processed yet"}
        </label>}
        {error && <Problem text={error} />}
        <p class="actions">
            {step === "run" && !ended && !plan.repairHash && button("run", canary.size && canary.size < plan.planned ? `Replay the first ${number(canary.size)}` : `Replay ${count(plan.planned, "message")}`)}
            {maySendRepair && (repair.data?.repaired === null && records[0]
                ? <Link class="button" to={{ page: "dead-letter", params: { id: records[0].dlqId, repair: "1" } }}>Enter the approved payload</Link>
                : button("send-repair", plan.approvedBy ? "Send the approved repair" : "Send the repair"))}
            {state === "canary_done" && button("widen", `Replay the other ${number(remaining)}`, unproven && !force, force ? { force } : {})}
            {state === "paused" && button("resume", `Continue with ${count(remaining, "message")}`)}
            {state === "running" && <button type="button" disabled={!!refusal} onClick={() => run("pause")}>Pause</button>}
            {!ended && <button type="button" disabled={!!refusal} onClick={() => setEnding(true)}>Cancel…</button>}
            {ended && remaining > 0 && <button type="button" disabled={!!refusal} onClick={() => planAgain(plan)}>Plan again for {count(remaining, "message")}</button>}
            {!ended && <CopyAs commands={[["Link", location.href], ...(maySendRepair ? sendCommands(plan.planId) : stepCommands(plan.planId, step, step === "widen" && force ? { force } : {}))]} />}
            {refusal && <small>{refusal}</small>}
        </p>
        {ending && <EndDialog title="Cancel this replay" button="Cancel this replay" plan={plan} loaded={loaded} close={() => setEnding(false)} />}
    </section>
}

/** Until its retries are used up, a failing message only counts as not processed. */
function CanaryRetries({ plan: { canaryRetries, state, planId } }: { plan: PlanStatus }) {
    if (!canaryRetries?.length) return null
    return <div class="canary-retries">
        <p class="hold"><b>{canaryRetries.every(retry => retry.blockedBy) ? "Blocked" : "Being retried"}</b></p>
        <ul>{canaryRetries.map(retry => retry.blockedBy ? <li key={retry.dlqId}>
            Key <KeyLink of={retry} /> waits behind <Link to={{ page: "dead-letter", params: { id: retry.blockedBy } }}>another dead letter</Link>. Replay, repair or discard that one.
        </li> : <li key={retry.dlqId}>
            Key <KeyLink of={retry} />, attempt {number(retry.attempt)}: {visible(retry.error ?? "no error text")}{" "}
            <span class="quiet">{retry.dueAt ? <>· next attempt <Due at={retry.dueAt} /></> : "· running now"}</span>
        </li>)}</ul>
        {state === "canary_done" && <p>
            If the fix has not worked, cancel this replay. If only these messages are at fault, continue below, or run <code>queen dlq widen {planId} --force</code>
        </p>}
    </div>
}

const sendCommands = (id: string): Commands => [["queen dlq", `queen dlq send-repair ${id}`], ["SQL", `SELECT queen.dlq_send_repair('${id}');`]]

/** Opens the planning form for the messages that a plan has not replayed. */
async function planAgain(plan: PlanStatus) {
    if ("ids" in plan.selection) {
        const { records } = await getPlanRecords(plan.planId, "planned")
        open({ page: "dead-letters", params: { show: "messages", plan: "1", ids: records.map(record => record.dlqId).join(",") } })
    } else {
        const { consumerGroup, blocking, ...filter } = plan.selection as Params
        open({ page: "dead-letters", params: { ...filter, group: consumerGroup, status: String(blocking) === "true" ? "blocking" : undefined, show: "messages", plan: "1" } })
    }
}

const NOW: Record<string, string> = { waiting: "waits in its queue", in_progress: "in progress", failed_again: "failed again" }
const STATES: Record<string, string> = { planned: "", duplicate: "was there already", failed: "could not be moved", gone: "handled elsewhere", refused: "refused" }

function Records({ plan, loaded }: { plan: PlanStatus; loaded: RecordList }) {
    const parts: [number, string][] = [[plan.moved, "moved"], [plan.duplicate, "already there"], [plan.failed, "failed"], [plan.gone, "handled elsewhere"], [plan.refused, "refused"], [plan.remaining, "not moved yet"]]
    const hasKeys = loaded.data?.records.some(hasKey)
    const retries = new Map(plan.canaryRetries?.map(retry => [retry.dlqId, retry.blockedBy ? "waits behind a dead letter" : `retrying, attempt ${retry.attempt}`]))
    return <section>
        <h2>What became of each message</h2>
        <p class="quiet">{count(plan.planned, "message")}: {parts.filter(([n]) => n > 0).map(([n, name]) => `${number(n)} ${name}`).join(", ")}</p>
        <Show loaded={loaded}>{({ records }) => <table class="moved">
            <thead><tr><th scope="col">Message</th>{hasKeys && <th scope="col">Key</th>}<th scope="col">Moved</th><th scope="col">Since then</th></tr></thead>
            <tbody>{records.map(record => <tr key={record.n}>
                <td class="first title mono"><Link data-row to={{ page: "dead-letter", params: { id: record.dlqId } }}>{nameOf(record)}</Link>
                    {record.canary && <span class="tag">first</span>}</td>
                {hasKeys && <KeyCell of={record} />}
                <td class="second">{record.movedAt ? <At at={record.movedAt} /> : <span class="quiet">{STATES[record.state] || "not yet"}</span>}</td>
                <td class={`first-right ${record.now === "failed_again" ? "dead" : ""}`}>{record.failedAgainAs
                    ? <Link to={{ page: "dead-letter", params: { id: record.failedAgainAs } }}>failed again</Link>
                    : retries.has(record.dlqId) ? <span class="hold">{retries.get(record.dlqId)}</span>
                    : record.now === "processed" ? <OutcomeTag of={record} /> : NOW[record.now ?? ""] ?? (record.error && visible(record.error))}</td>
            </tr>)}</tbody>
        </table>}</Show>
        <Pager of={loaded} />
    </section>
}
