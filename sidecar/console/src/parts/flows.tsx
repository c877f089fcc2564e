import { useState } from "preact/hooks"
import type { View } from "../address.ts"
import { count, number, quoted, shortId, visibleName } from "../format.ts"
import { type Flow, cancelFlow, getFlow, getFlows } from "../job-api.ts"
import { useList } from "../load.ts"
import { readOnlyReason } from "../me.ts"
import { wordsOf } from "../outcomes.ts"
import { At, Link, Show } from "./basics.tsx"
import { Confirm } from "./confirm.tsx"
import { inGroup, useOutcome } from "./job.tsx"
import { OutcomeTag } from "./outcome.tsx"
import { Pager } from "./pager.tsx"

export const viewOfFlow = (flow: string): View => ({ page: "jobs", params: { show: "flows", flow } })

const LEFT: Record<string, string> = { dead: "among the dead letters", ordered: "in an ordered partition", busy: "that another transaction is changing", duplicate: "that others have pushed, too", noGroup: "that its group does not read" }

/** Lists the flows whose last job is for `queue`, or the one with this id. */
export function Flows({ queue, id }: { queue?: string; id?: string }) {
    const loaded = useList("flows", async (after?: string) => (id ? { flows: [await getFlow(id)], next: null } : getFlows(queue, after)), 2)
    const { say, outcome } = useOutcome(loaded.reload)
    const [asked, setAsked] = useState<Flow | null>(null)
    const cancel = async ({ flowId }: Flow) => {
        const { cancelled, left } = await cancelFlow(flowId)
        await say(`Cancelled ${count(cancelled, "job")}.${Object.entries(left).map(([why, jobs]) => ` Left ${count(Number(jobs), "job")} ${LEFT[why]}.`).join("")}`)
    }
    return <>
        {outcome}
        {asked && <Confirm title={`Cancel the flow ${asked.name ? quoted(asked.name) : "without a name"}`} button="Cancel this flow" action={() => cancel(asked)} close={() => setAsked(null)}>
            <p>This cancels its last job, {count(asked.unfinished, "unfinished member")}, and the flows among them. This cannot be undone, and the audit log records it.</p>
        </Confirm>}
        <Show loaded={loaded}>{({ flows }) => flows.length === 0 ? <p class="empty">There is no flow. A flow pushes one job when all its members have ended.</p>
            : <table class="jobs">
                <thead><tr><th scope="col">Flow</th><th scope="col">Members</th><th scope="col">Last job</th><th scope="col" class="n">Opened</th><th scope="col"><span class="unseen">Actions</span></th></tr></thead>
                <tbody>{flows.map(flow => <tr key={flow.flowId}>
                    <td class="first name">
                        <b>{visibleName(flow.name ?? "without a name")}</b>
                        <small class="mono">{shortId(flow.flowId)}</small>
                        {flow.parentId && <small>part of <Link to={viewOfFlow(flow.parentId)}>another flow</Link></small>}
                    </td>
                    <td class="across members"><Members of={flow} /></td>
                    <td class="across" data-label="Last job"><LastJob of={flow} /><small>on {visibleName(flow.queue)}</small></td>
                    <td class="n first-right"><At at={flow.createdAt} /></td>
                    <td class="n across buttons">{!flow.endedAt && <button type="button" disabled={!!readOnlyReason()} onClick={() => setAsked(flow)}>Cancel…</button>}</td>
                </tr>)}</tbody>
            </table>}</Show>
        <Pager of={loaded} />
        {!!loaded.data?.flows.length && <p class="quiet">The newest come first. Counts can be some seconds old, and a flow stays for 7 days after its end.</p>}
    </>
}

const OUTCOMES = ["completed", "settled", "cancelled", "skipped", "expired", "dead"] as const

function Members({ of: flow }: { of: Flow }) {
    const parts = OUTCOMES.filter(outcome => flow[outcome] > 0).map(outcome => ({ outcome, ...wordsOf({ outcome }) }))
    return <>
        {number(flow.total - flow.unfinished)} of {number(flow.total)} ended{inGroup({ group: flow.consumerGroup })}
        {parts.map(({ outcome, word, color }) => <span key={outcome}> · {outcome === "dead"
            ? <Link class="dead" to={{ page: "dead-letters", params: { from: flow.createdAt, to: flow.endedAt ?? undefined } }}>{number(flow.dead)} dead</Link>
            : <span class={color ?? "quiet"}>{number(flow[outcome])} {word}</span>}</span>)}
        {flow.unfinished > 0 && <> · <Link to={{ page: "jobs", params: { show: "all", flow: flow.flowId } }}>{number(flow.unfinished)} unfinished</Link></>}
        <span class="shares" aria-hidden="true">
            {parts.map(({ outcome, color }) => <i key={outcome} class={color ?? outcome} style={{ "--part": String(flow[outcome] / flow.total) }} />)}
        </span>
    </>
}

function LastJob({ of: { state, queue, flowId, endedAt, isStopped, outcome } }: { of: Flow }) {
    if (isStopped) return <span class="dead">waits for a replay</span>
    if (state === "open") return <>waits until the flow is sealed</>
    if (state === "sealed") return <>waits for the members</>
    return <>{outcome && <OutcomeTag of={{ outcome }} />} <Link to={{ page: "job", params: { queue, id: flowId } }}>{state === "finished" ? "pushed" : "cancelled"}{endedAt && <> at <At at={endedAt} /></>}</Link></>
}
