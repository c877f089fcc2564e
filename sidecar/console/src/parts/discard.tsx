import { useState } from "preact/hooks"
import { open } from "../address.ts"
import { RequestError, type Selection, discard, tryDiscard } from "../api.ts"
import { discardCommands } from "../commands.ts"
import { decideDiscard, getDiscardRequests, requestDiscard } from "../dead-letter-api.ts"
import { count, failedSpan, quoted, shortId, visible } from "../format.ts"
import { person } from "../people.ts"
import { type Reload, useLoaded } from "../load.ts"
import { readOnlyReason } from "../me.ts"
import { sampleNow } from "../sample.ts"
import { Facts, Link } from "./basics.tsx"
import { Confirm } from "./confirm.tsx"
import { CopyAs } from "./copy-as.tsx"
import { Warnings } from "./warnings.tsx"

const CAUSES: [string, string][] = [
    ["obsolete", "The business no longer needs its effect"],
    ["superseded", "A later message had the same effect, or reversed it"],
    ["test", "It was sent for a test"],
    ["malformed", "It cannot be read and must not be repaired"],
    ["satisfied", "Your data shows that it has already had its effect"],
    ["unlawful", "It must not be processed for legal reasons"],
]

/** Discards dead letters, after the server has counted them. */
export function DiscardButton({ selection, done }: { selection: Selection; done: Reload }) {
    const [asking, setAsking] = useState(false)
    return <>
        <button type="button" disabled={!!readOnlyReason()} onClick={() => setAsking(true)}>Discard…</button>
        {asking && <DiscardDialog selection={selection} done={done} close={() => setAsking(false)} />}
    </>
}

function DiscardDialog({ selection, done, close }: { selection: Selection; done: Reload; close: () => void }) {
    const [cause, setCause] = useState("")
    const [note, setNote] = useState("")
    const [needsApproval, setNeedsApproval] = useState(false)
    // Only this cause has other warnings, because a rebuild still gets the message.
    const triedCause = cause === "satisfied" ? cause : "test"
    const { data, error } = useLoaded(JSON.stringify(selection), () => tryDiscard(selection, triedCause), 0, triedCause)
    const messages = data ? count(data.matching ?? 0, "message") : "the messages"
    const span = failedSpan(selection.filter)
    return <Confirm title={`Discard ${messages}`} button={needsApproval ? "Ask for approval" : `Discard ${messages}`} disabled={!data?.matching} close={close}
        action={async () => {
            if (needsApproval) {
                await requestDiscard({ ...selection, cause, note })
                await sampleNow()
                return open({ page: "", params: {} })
            }
            await discard({ ...selection, cause, note }).catch(failure => {
                // The dry run has shown that the user has the right, so it is the queue that refuses.
                if (!(failure instanceof RequestError && failure.status === 403)) throw failure
                setNeedsApproval(true)
                throw new Error("Nothing is discarded yet: this queue needs a second person. Your request will wait on Overview for a day.")
            })
            await done()
        }}>
        <p>They will not be replayed. They stay in the database with your decision.</p>
        {span && <p>{span}</p>}
        {error && <p class="dead">{error.text}</p>}
        <Warnings of={data?.warnings} />
        <label>Cause
            <select required value={cause} onChange={event => setCause(event.currentTarget.value)}>
                <option value="">Choose a cause</option>
                {CAUSES.map(([name, meaning]) => <option key={name} value={name}>{meaning}</option>)}
            </select>
        </label>
        <label>Explanation for the audit log
            <textarea required rows={2} value={note} onInput={event => setNote(event.currentTarget.value)} />
        </label>
        {!needsApproval && <CopyAs commands={discardCommands(selection, cause, note)} />}
    </Confirm>
}

type Decision = "approve" | "reject"

/** Lets a second person decide a request to discard. Its author can only withdraw it. */
export function DiscardDecision({ queue, id, isOwn }: { queue: string; id: string; isOwn: boolean }) {
    const [decision, setDecision] = useState<Decision>()
    return <div class="actions">
        {!isOwn && <button type="button" disabled={!!readOnlyReason()} onClick={() => setDecision("approve")}>Review…</button>}
        <button type="button" disabled={!!readOnlyReason()} onClick={() => setDecision("reject")}>{isOwn ? "Withdraw…" : "Reject…"}</button>
        {decision && <DecisionDialog queue={queue} id={id} decision={decision} close={() => setDecision(undefined)} />}
    </div>
}

function DecisionDialog({ queue, id, decision, close }: { queue: string; id: string; decision: Decision; close: () => void }) {
    const { data, error } = useLoaded(id, () => getDiscardRequests(queue))
    const request = data?.requests.find(one => one.requestId === id)
    const messages = request ? count(request.records, "message") : "the messages"
    const check = useLoaded(request && decision === "approve" ? id : null, () => tryDiscard({ ids: request!.firstIds }, request!.cause))
    const verb = decision === "approve" ? "Discard" : "Keep"
    return <Confirm title={`${verb} ${messages} of queue ${quoted(queue)}`} button={`${verb} ${messages}`} disabled={!request} close={close}
        action={async () => {
            await decideDiscard(id, decision)
            await sampleNow()
        }}>
        {error && <p class="dead">{error.text}</p>}
        {data && !request && <p>This request is decided, or has expired.</p>}
        {request && <Facts of={[
            ["Asked by", person(request.requestedBy)],
            ["Cause", CAUSES.find(([name]) => name === request.cause)?.[1]],
            ["Explanation", visible(request.note)],
            ["Selected by", request.filter ? visible(Object.entries(request.filter).map(pair => pair.join(" ")).join(", ")) : "their ids"],
            [request.records > request.firstIds.length ? `The first ${request.firstIds.length}` : "Dead letters",
                request.firstIds.map(record => <div key={record}><Link to={{ page: "dead-letter", params: { id: record } }}>{shortId(record)}</Link></div>)],
        ]} />}
        <Warnings of={check.data?.warnings} />
        {check.data && request && request.records > request.firstIds.length && <p class="quiet">Only these {request.firstIds.length} were checked for warnings.</p>}
    </Confirm>
}
