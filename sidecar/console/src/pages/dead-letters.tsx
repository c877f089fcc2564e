import { useState } from "preact/hooks"
import { type Params, change, view } from "../address.ts"
import { DEFAULT_MAX_RECORDS, type FailureGroup, type Selection, getDeadLetter, getDeadLetters, getFailures, setNote, tryPlan } from "../api.ts"
import type { DeadLetterFilter as Filter } from "../dead-letter-api.ts"
import { count, errorHeadline, errorText, groupName, number, placePhrase, quoted, visible, visibleName } from "../format.ts"
import { person } from "../people.ts"
import { type Reload, useList, useLoaded, useStableOrder } from "../load.ts"
import { readOnlyReason } from "../me.ts"
import { meantPath, payloadWords, withPayloadPath } from "../payload-filter.ts"
import { sample } from "../sample.ts"
import { viewOfKey } from "../key-api.ts"
import { At, Facts, Link, Runbook, Show, Since } from "../parts/basics.tsx"
import { Confirm } from "../parts/confirm.tsx"
import { DiscardButton } from "../parts/discard.tsx"
import { ExportButton } from "../parts/export.tsx"
import { Choice, FilterLine, TextField, Times, times } from "../parts/filter.tsx"
import { PauseButton } from "../parts/group.tsx"
import { KeyCell, hasKey } from "../parts/key-link.tsx"
import { Pager } from "../parts/pager.tsx"
import { DeadLetterPayload, LONGEST } from "../parts/payload.tsx"
import { PlanForm, effectOf, orderOf } from "../parts/plan-form.tsx"
import { LastHour } from "../parts/track.tsx"
import { SimilarQueues, useUnknownQueue } from "../parts/unknown-queue.tsx"

const FILTERS = ["queue", "group", "partition", "class", "code", "fingerprint", "status", "from", "to", "job", "error", "payload"] as const
const CLASSES = ["transient", "unknown", "permanent", "poison", "malformed", "expired", "policy"]
const RETRIED = ["transient", "unknown"]

const filterOf = (params: Params): Filter => Object.fromEntries(FILTERS.flatMap(name => (params[name] ? [[name, params[name]]] : [])))

/** Returns the filter as plans and discards take it. They select only dead letters that wait for a decision. */
function selectionOf({ group, status, ...others }: Filter): Selection {
    const filter = { ...withPayloadPath(others, "payload"), ...(group && { consumerGroup: group }), ...(status === "blocking" && { blocking: "true" }) } as Record<string, string>
    // The server refuses an empty filter, so that users do not select all dead letters by mistake.
    return { filter: Object.keys(filter).length ? filter : { from: "-infinity" } }
}

/** An error can be a whole stack trace, which the page of its dead letter shows. */
const errorLine = ({ job, error }: Parameters<typeof errorText>[0]) => errorText({ job, error: error && errorHeadline(error) })

const keyOf = (failure: FailureGroup) => JSON.stringify([failure.fingerprint, failure.queue, failure.group])
const isBlocking = (filter: Filter) => filter.status === "blocking"
const isOpen = (filter: Filter) => !filter.status || filter.status === "pending" || isBlocking(filter)
/** Only the list of messages has these filters, and it does not count their matches. */
const isSearch = ({ job, error, payload }: Filter) => !!(job || error || payload)

export function DeadLetters() {
    const { params } = view.value
    const filter = filterOf(params)
    return params.show === "messages" || isSearch(filter) ? <Messages filter={filter} /> : <Failures filter={filter} />
}

function Failures({ filter }: { filter: Filter }) {
    const { params } = view.value
    const loaded = useList(JSON.stringify(filter), (after?: string) => getFailures(filter, after), 30, sample.value?.totals.deadLetters)
    const all = loaded.data?.failures ?? []
    const stable = useStableOrder(all, keyOf)
    const unknown = useUnknownQueue(filter.queue, loaded.fresh && all.length === 0)
    const isChosen = (failure: FailureGroup) => (params.row ? keyOf(failure) === params.row : loaded.data?.total === 1)
    const listed = all.find(isChosen)
    // The address can name a failure that is on another page of the list.
    const elsewhere = useLoaded(params.row && loaded.data && !listed ? JSON.stringify([filter, params.row]) : null, async () => {
        const [fingerprint, queue, group] = JSON.parse(params.row!)
        return getFailures({ ...filter, fingerprint, queue, group })
    }, 30, sample.value?.totals.deadLetters)
    const chosen = listed ?? (params.row && elsewhere.fresh ? elsewhere.data?.failures.find(isChosen) : undefined)
    // Without its failure, the form would select all dead letters of the list.
    const planning = params.plan && (chosen || !params.row)
    return <div class={`split ${(params.row && chosen) || planning ? "chosen" : ""}`}>
        <section>
            <Show loaded={loaded} page="Dead letters">
                {data => <h1>{unknown?.headline ?? headline(filter, data.messages, ` in ${count(data.total, "failure")}`, data.failures.length === data.total && data.failures.every(failure => !failure.pending))}</h1>}
            </Show>
            <DeadLetterFilter filter={filter} />
            <Tabs filter={filter} isEmpty={all.length === 0} />
            {loaded.data && <>
                {unknown ? <SimilarQueues names={unknown.similar} /> : all.length === 0 ? <Empty filter={filter} /> : <table class="failures" {...stable.hold}>
                    <thead><tr>
                        <th scope="col">Failure</th><th scope="col">Where</th><th scope="col" class="n">Messages</th>
                        <th scope="col">Last hour</th><th scope="col" class="n">Began</th>
                    </tr></thead>
                    <tbody>{stable.items.map(failure => <tr key={keyOf(failure)} class={failure === chosen ? "selected" : ""}>
                        <td class="first title">
                            <Link data-row to={{ page: "dead-letters", params: { ...params, row: keyOf(failure), plan: undefined } }}
                                aria-current={failure === chosen ? "true" : undefined}>{errorLine(failure)}</Link>
                            <small><Kind name={failure.class} code={failure.code} /></small>
                        </td>
                        <td class="second">{visibleName(failure.queue)}<small>{groupName(failure.group)}</small></td>
                        <td class="n first-right"><b>{number(countOf(failure, filter))}</b></td>
                        <td class="wide"><LastHour counts={failure.lastHour} /></td>
                        <td class="n second-right"><Since at={failure.firstAt} /></td>
                    </tr>)}</tbody>
                </table>}
                <Pager of={loaded} />
            </>}
        </section>
        {loaded.data && (planning ? <Planning filter={filter} chosen={chosen} messages={loaded.data.messages} />
            : chosen && <FailureDetails key={keyOf(chosen)} failure={chosen} filter={filter} reload={() => Promise.all([loaded.reload(), elsewhere.reload()])} />)}
    </div>
}

function headline(filter: Filter, messages: number, where: string, approved = false) {
    if (!isOpen(filter)) return `${count(messages, filter.status === "all" ? "dead letter" : `${filter.status} dead letter`)}${where}`
    if (isBlocking(filter)) return `${count(messages, "dead letter")}${where} ${messages === 1 ? "blocks its key" : "block their keys"}`
    if (messages === 0) return isSearch(filter) ? "No waiting dead letter matches" : "No dead letters wait for a decision"
    return `${count(messages, "message")}${where} ${messages === 1 ? "waits" : "wait"} ${approved ? "in an approved replay" : "for a decision"}`
}

const countOf = (failure: FailureGroup, { status }: Filter) =>
    status === "all" ? failure.pending + failure.approved + failure.replayed + failure.discarded
        : status === "replayed" || status === "discarded" ? failure[status] : failure.pending + failure.approved

const Kind = ({ name, code }: { name: string; code: string }) =>
    <>{name !== "unknown" && <span class={`tag ${RETRIED.includes(name) ? "" : "dead"}`}>{name}</span>} {visible(code)}</>

function Empty({ filter }: { filter: Filter }) {
    const filtered = Object.keys(filter).some(name => name !== "status")
    const others = (status: string, text: string) => <Link to={{ page: "dead-letters", params: { ...filter, status } }}>{text}</Link>
    return <p class="empty">
        {filtered && <>No dead letter matches this filter. <Link to={{ page: "dead-letters", params: {} }}>Clear the filter</Link>, or see </>}
        {filtered ? "the " : "See the "}{others("replayed", "replayed")} and the {others("discarded", "discarded")} ones.
    </p>
}

function DeadLetterFilter({ filter }: { filter: Filter }) {
    const text = (name: keyof Filter, title: string, hint?: string) => <TextField {...{ name, title, hint }} value={filter[name]} />
    return <FilterLine
        words={[
            filter.queue ?? "any queue", filter.group ?? "any group", filter.partition && `key ${filter.partition}`, filter.class, filter.code, filter.fingerprint && "one failure",
            isBlocking(filter) ? "blocking a key" : isOpen(filter) ? "waiting" : filter.status === "all" ? "decided or not" : filter.status, times(filter),
            filter.job && `job ${filter.job}`, filter.error && `error contains “${filter.error}”`, payloadWords(filter.payload),
        ]}
        all={Object.keys(filter).length ? { show: view.value.params.show } : undefined} reset={{ row: undefined, plan: undefined }}
    >
        {text("queue", "Queue")}{text("group", "Group")}{text("partition", "Key")}
        <Choice name="class" title="Class" value={filter.class} of={[["", "any"], ...CLASSES.map((name): [string, string] => [name, name])]} />
        {text("code", "Code")}{text("fingerprint", "Fingerprint")}
        <Choice name="status" title="Status" value={filter.status} of={[["", "waiting"], ["blocking", "blocking a key"], ["replayed", "replayed"], ["discarded", "discarded"], ["all", "all"]]} />
        <Times {...filter} />{text("job", "Job type")}{text("error", "Error contains")}{text("payload", "Payload matches", "a text, or $.order == 9")}
    </FilterLine>
}

function Tabs({ filter, isEmpty }: { filter: Filter; isEmpty: boolean }) {
    const { params } = view.value
    const messages = params.show === "messages" || isSearch(filter)
    const failures = { ...params, show: undefined, job: undefined, error: undefined, payload: undefined }
    return <div class="list-bar">
        <nav class="tabs" aria-label="Grouping">
            <Link to={{ page: "dead-letters", params: failures }} aria-current={messages ? undefined : "page"}>Failures</Link>
            <Link to={{ page: "dead-letters", params: { ...params, show: "messages", row: undefined } }} aria-current={messages ? "page" : undefined}>Messages</Link>
        </nav>
        {!isEmpty && <ExportButton key={JSON.stringify(filter)} filter={filter} />}
    </div>
}

/** Offers the JSON path for a comparison that lacks the `$.` or the second `=`. */
function MeantPath({ typed }: { typed: string }) {
    const payload = meantPath(typed)
    return !payload || payload === typed ? null
        : <p class="empty">Did you mean <Link class="mono" to={{ page: "dead-letters", params: { ...view.value.params, payload } }}>{visible(payload)}</Link>?</p>
}

function FailureDetails({ failure, filter, reload }: { failure: FailureGroup; filter: Filter; reload: Reload }) {
    const own = { ...filter, queue: failure.queue, group: failure.group, fingerprint: failure.fingerprint }
    const selection = selectionOf(own)
    const newest = useLoaded(failure.newestId, () => getDeadLetter(failure.newestId, LONGEST))
    // The order check is a dry run, which only people who may plan a replay may ask for. It takes seconds for a large failure.
    const isLarge = failure.pending > DEFAULT_MAX_RECORDS
    const order = useLoaded(readOnlyReason() || !failure.pending || isLarge ? null : `order of ${JSON.stringify(own)}`,
        () => tryPlan({ ...selection, reason: "order check", remediation: "order check" }))
    const record = newest.data?.record
    return <section class="details">
        <p class="back"><Link data-key="Escape" to={{ page: "dead-letters", params: { ...view.value.params, row: undefined } }}>All failures</Link></p>
        <h2>{errorLine(failure)}</h2>
        <p class="quiet">{failure.runbook && <>Runbook <Runbook text={failure.runbook} /> · </>}{failure.owner ? `owner ${visible(failure.owner)}` : "no owner"}</p>
        <p class="actions">
            {failure.pending > 0 && <button type="button" class="primary" data-key="r" disabled={!!readOnlyReason()}
                onClick={() => change({ row: keyOf(failure), plan: "1" })}>Plan replay of {number(failure.pending)}</button>}
            <PauseButton queue={failure.queue} group={failure.group} />
            {failure.pending > 0 && <DiscardButton selection={selection} done={reload} />}
            {readOnlyReason() && <small>{readOnlyReason()}</small>}
        </p>
        <Facts of={[
            ["Began", <><At at={failure.firstAt} />, <Since at={failure.firstAt} /> ago</>],
            ["Newest", <><At at={failure.lastAt} />, <Since at={failure.lastAt} /> ago</>],
            ["Attempts", record && `${number(record.attempts)}${RETRIED.includes(failure.class) ? "" : ": this class is not retried"}`],
            ["Note", <Note failure={failure} reload={reload} />],
            ["Effect", order.data && effectOf(order.data)],
            ["Order", isLarge ? "is checked when you plan the replay" : order.data && orderOf(order.data)],
            ["In a replay", failure.approved > 0 && <Link to={{ page: "replays", params: {} }}>{count(failure.approved, "message")} approved</Link>],
            ["Messages", <Link to={{ page: "dead-letters", params: { ...own, show: "messages" } }}>Show {countOf(failure, filter) === 1 ? "it" : `all ${number(countOf(failure, filter))}`}</Link>],
        ]} />
        <h3>Newest message</h3>
        <Show loaded={newest}>{data => <>
            <p><Link class="mono" to={{ page: "dead-letter", params: { id: data.record.id } }}>{visible(data.record.transactionId)}</Link></p>
            <DeadLetterPayload of={data.record} />
        </>}</Show>
    </section>
}

/** What a person has written about a failure, for all others. */
function Note({ failure, reload }: { failure: FailureGroup; reload: Reload }) {
    const [editing, setEditing] = useState(false)
    const { note } = failure
    return <>
        {note && <>{visible(note.text)} <span class="quiet">{person(note.by)}, <Since at={note.at} /> ago</span> </>}
        <button type="button" class="link" disabled={!!readOnlyReason()} onClick={() => setEditing(true)}>{note ? "Change" : "Add"}</button>
        {editing && <Confirm title="Note for everyone who looks at this failure" button="Save note" close={() => setEditing(false)}
            action={async ({ text }) => {
                await setNote(failure, text!)
                await reload()
            }}>
            <label>Note<textarea name="text" rows={2} defaultValue={note?.text} placeholder="I am looking into it" /></label>
        </Confirm>}
    </>
}

function Planning({ filter, chosen, messages, ids }: { filter: Filter; chosen?: FailureGroup; messages?: number; ids?: string[] }) {
    const selection = ids ? { ids } : selectionOf(chosen ? { ...filter, queue: chosen.queue, group: chosen.group, fingerprint: chosen.fingerprint } : filter)
    const selected = ids?.length ?? messages
    const key = filter.partition ? ` with key ${quoted(filter.partition)}` : ""
    const title = chosen ? `Replay ${count(chosen.pending, "message")}${key} that failed in ${placePhrase(chosen.queue, chosen.group)}`
        : `Replay ${selected === undefined ? "the matching messages" : count(selected, "message")}${key}`
    return <section class="details">
        <PlanForm selection={selection} title={title} failure={chosen && errorLine(chosen)} back={() => change({ plan: undefined, ids: undefined })} />
    </section>
}

function Messages({ filter }: { filter: Filter }) {
    const { params } = view.value
    const key = JSON.stringify(filter)
    const [selected, setSelected] = useState<{ key: string; ids: string[] | "all" }>({ key, ids: [] })
    const loaded = useList(key, (after?: string) => getDeadLetters(filter, after), isSearch(filter) ? 0 : 30, sample.value?.totals.deadLetters)
    // Only a dry run counts the dead letters that a search matches.
    const counted = useLoaded(isSearch(filter) && loaded.fresh && isOpen(filter) && !readOnlyReason() ? `count of ${key}` : null,
        () => tryPlan({ ...selectionOf(filter), reason: "count", remediation: "count" }))
    const records = loaded.data?.records ?? []
    const stable = useStableOrder(records, record => record.id)
    const hasKeyColumn = !isBlocking(filter) && records.some(hasKey)
    const isEmpty = records.length === 0 && !loaded.next && !loaded.previous
    const unknown = useUnknownQueue(filter.queue, loaded.fresh && isEmpty)
    const total = loaded.data?.total ?? (counted.fresh ? counted.data?.planned : loaded.next || loaded.previous ? undefined : records.length)
    const ids = selected.key === key ? selected.ids : []
    const toggle = (id: string) => setSelected({
        key, ids: ids === "all" ? [id] : ids.includes(id) ? ids.filter(other => other !== id) : [...ids, id],
    })
    const discarded = async () => {
        await Promise.all([loaded.reload(), counted.reload()])
        setSelected({ key, ids: [] })
    }
    return <div class={`split ${params.plan ? "chosen" : ""}`}>
        <section>
            <Show loaded={loaded} page="Dead letters">{() => <h1>{unknown?.headline ?? (total === undefined ? "Dead letters that match" : headline(filter, total, ""))}</h1>}</Show>
            <DeadLetterFilter filter={filter} />
            <Tabs filter={filter} isEmpty={isEmpty} />
            {loaded.error?.status === 400 && filter.payload && <MeantPath typed={filter.payload} />}
            {loaded.data && <>
                {isOpen(filter) && records.length > 0 && <SelectionBar {...{ ids, total, filter }}
                    all={() => setSelected({ key, ids: ids === "all" ? [] : "all" })} done={discarded} />}
                {unknown ? <SimilarQueues names={unknown.similar} /> : records.length === 0 ? loaded.next || loaded.previous ? <p class="empty">No dead letter on this page matches.</p> : <Empty filter={filter} /> : <table class="records" {...stable.hold}>
                    <thead><tr>
                        {isOpen(filter) && <th><span class="unseen">Select</span></th>}
                        <th scope="col">{isBlocking(filter) ? "Key" : "Message"}</th>{hasKeyColumn && <th scope="col">Key</th>}
                        <th scope="col">Where</th><th scope="col">Error</th><th scope="col" class="n">Failed</th>
                    </tr></thead>
                    <tbody>{stable.items.map(record => <tr key={record.id}>
                        {isOpen(filter) && <td class="pick"><input type="checkbox" data-select aria-label={`Select ${visibleName(record.transactionId)}`}
                            checked={ids === "all" || ids.includes(record.id)} onChange={() => toggle(record.id)} /></td>}
                        {isBlocking(filter) ? <td class="first"><Link data-row to={viewOfKey(record)}><b>{visibleName(record.partition)}</b></Link></td>
                            : <td class="first title mono"><Link data-row to={{ page: "dead-letter", params: { id: record.id } }}>{visibleName(record.transactionId)}</Link></td>}
                        {hasKeyColumn && <KeyCell of={record} />}
                        <td class="wide">{visibleName(record.queue)}<small>{groupName(record.consumerGroup)}</small></td>
                        <td class="second">{errorLine({ job: record.job, error: record.error || record.reason })}</td>
                        <td class="n first-right"><At at={record.failedAt} /></td>
                    </tr>)}</tbody>
                </table>}
                <Pager of={loaded} />
            </>}
        </section>
        {params.plan && loaded.data && <Planning filter={filter} messages={total} ids={params.ids?.split(",")} />}
    </div>
}

interface SelectionBarProps {
    ids: string[] | "all"
    /** Undefined while the server has not counted the dead letters. */
    total?: number
    filter: Filter
    all: () => void
    /** Called after the selected messages were discarded. */
    done: Reload
}

/** "All that match" is sent as the filter, so the server counts and selects the messages. */
function SelectionBar({ ids, total, filter, all, done }: SelectionBarProps) {
    const chosen = ids === "all" ? total : ids.length
    return <p class="actions">
        <label class="check"><input type="checkbox" data-key="a" checked={ids === "all"} onChange={all} />
            {ids === "all" || !chosen ? `All ${total === undefined ? "" : `${number(total)} `}that match` : `${number(chosen)} selected`}</label>
        {chosen !== 0 && <>
            <button type="button" class="primary" data-key="r" disabled={!!readOnlyReason()}
                onClick={() => change({ plan: "1", ids: ids === "all" ? undefined : ids.join(",") })}>Plan replay of {chosen === undefined ? "all" : number(chosen)}</button>
            <DiscardButton selection={ids === "all" ? selectionOf(filter) : { ids }} done={done} />
        </>}
        {readOnlyReason() && <small>{readOnlyReason()}</small>}
    </p>
}

