import { useState } from "preact/hooks"
import { view } from "../address.ts"
import { type AuditEvent, type AuditFilter, getEvents } from "../api.ts"
import { count, eventName, groupName, shortId, visible, visibleName } from "../format.ts"
import { names, person } from "../people.ts"
import { useList } from "../load.ts"
import { At, Link, Show, saveFile } from "../parts/basics.tsx"
import { FilterLine, TextField } from "../parts/filter.tsx"
import { Pager } from "../parts/pager.tsx"

const MOST_SAVED = 10_000
const MOST_NAMED = 20

export function Audit() {
    const { queue, plan: planId, record: dlqId, actor, action } = view.value.params
    const filter: AuditFilter = { queue, planId, dlqId, actor, action }
    const filtered = Object.values(filter).some(Boolean)
    const loaded = useList(JSON.stringify(filter), (before?: string) => getEvents(filter, before), 10)
    return <>
        <div class="head">
            <h1>Audit log</h1>
            <p class="actions"><Download filter={filter} /></p>
        </div>
        <p>Who decided what about dead letters, replays, jobs, schedules, groups, permissions and options of queues. No role can change or delete an entry.</p>
        <FilterLine words={[queue ?? "any queue", planId && "one replay", dlqId && "one dead letter", actor ? `by ${person(actor)}` : "by anyone", action && eventName(action)]} all={filtered ? {} : undefined}>
            <TextField name="queue" title="Queue" value={queue} /><TextField name="actor" title="Person" value={actor} />
            <TextField name="action" title="Event" value={action} hint="group_paused" />
            <TextField name="plan" title="Id of a replay" value={planId} /><TextField name="record" title="Id of a dead letter" value={dlqId} />
        </FilterLine>
        <Show loaded={loaded}>{({ events }) => events.length === 0
            ? <p class="empty">{filtered ? "No entry matches this filter." : "Nothing was decided yet."}</p>
            : <table class="audit">
                <thead><tr><th scope="col">Time</th><th scope="col">Event</th><th scope="col">About</th><th scope="col">By</th></tr></thead>
                <tbody>{events.map(event => <tr key={`${event.seq} ${event.at}`}>
                    <td class="mono second-right"><At at={event.at} /></td>
                    <td class="first"><b>{eventName(event.action)}{event.records ? `, ${count(event.records, "message")}` : ""}</b> {visible([...subjectOf(event), reasonsOf(event.detail)].filter(Boolean).join(" · "))}</td>
                    <td class="second"><About event={event} /></td>
                    <td class="first-right by">{event.stepActors?.map(({ step, actor }, n) => <div key={n}>{step}: <Actor id={actor} /></div>) ?? <Actor id={event.actor} />}</td>
                </tr>)}</tbody>
            </table>}</Show>
        <Pager of={loaded} />
    </>
}

/** A name hides most of the id, which the filter needs, so it is a link to the person's entries. */
const Actor = ({ id }: { id: string }) => names.value.has(id) ? <Link to={{ page: "audit", params: { actor: id } }}>{person(id)}</Link> : <>{person(id)}</>

type Change = { from: unknown; to: unknown }

/** Of a list, such as the types of a group, this names only what was added and removed. */
function describeChange([name, { from, to }]: [string, Change]): string {
    if (!Array.isArray(from) || !Array.isArray(to)) return `${name} ${JSON.stringify(from)} → ${JSON.stringify(to)}`
    const difference = (verb: string, list: unknown[], without: Set<unknown>) => {
        const entries = list.filter(entry => !without.has(entry))
        const more = entries.length > MOST_NAMED ? ` and ${entries.length - MOST_NAMED} more` : ""
        return entries.length ? [`${verb} ${entries.slice(0, MOST_NAMED).join(", ")}${more}`] : []
    }
    return `${name}: ${[...difference("added", to, new Set(from)), ...difference("removed", from, new Set(to))].join("; ")}`
}

/** Names the schedule, the role or the defaults of an event, or the jobs or the subscription's settings that it has changed. */
function subjectOf({ action, detail }: AuditEvent): unknown[] {
    if (action.startsWith("schedule_")) return [detail?.name, detail?.from !== detail?.to && `${detail?.from} → ${detail?.to}`]
    if (action.startsWith("rights_")) return [detail?.role, [detail?.rights].flat().join(", ")]
    if (action === "subscription_changed") return Object.entries((detail?.changes ?? {}) as Record<string, Change>).map(describeChange)
    if (action === "defaults_chosen") return [`${detail?.from ?? "none"} → ${detail?.to ?? "none"}`]
    if (!action.startsWith("jobs_")) return []
    const conditions = Object.entries(detail?.filter ?? {}).filter(([name]) => name !== "queue" && name !== "consumerGroup")
    return [count(Number(detail?.changed), "job"), ...conditions.map(([name, value]) => `${name}: ${value}`)]
}

/** Returns what a person has written about an event, or the options that it has changed. A replay has the reasons of its first step. */
export function reasonsOf(detail: AuditEvent["detail"]): string {
    if (Array.isArray(detail?.steps)) return reasonsOf(detail.steps[0].detail)
    const options = Object.entries((detail?.options ?? {}) as Record<string, Change>)
    return [
        ...["reason", "remediation", "cause", "note"].flatMap(key => (typeof detail?.[key] === "string" ? [detail[key]] : [])),
        ...options.map(([name, { from, to }]) => `${name} ${JSON.stringify(from)} → ${JSON.stringify(to)}`),
    ].join(" · ")
}

const About = ({ event: { queue, consumerGroup, planId, dlqId, action, detail } }: { event: AuditEvent }) => <>
    {/* A grant can name a prefix, or a queue that does not exist. */}
    {queue && action.startsWith("rights_") ? visible([queue, detail?.consumerGroup].filter(Boolean).join(", ")) : queue && <Link to={{ page: "queue", params: { name: queue, group: consumerGroup ?? undefined } }}>{visibleName(queue)}{consumerGroup && `, ${groupName(consumerGroup)}`}</Link>}{" "}
    {queue && action.startsWith("message_") && typeof detail?.messageId === "string" && (action === "message_cancelled" && detail.was === "scheduled"
        ? <code>{shortId(detail.messageId)}</code> : <Link to={{ page: "job", params: { queue, id: detail.messageId } }}>job</Link>)}
    {planId && <Link to={{ page: "replay", params: { id: planId } }}>replay</Link>}{" "}
    {dlqId && <Link to={{ page: "dead-letter", params: { id: dlqId } }}>dead letter</Link>}
</>

/** Saves the entries that match the filter, the newest first. */
function Download({ filter }: { filter: AuditFilter }) {
    const [state, setState] = useState("")
    const save = async () => {
        const events: AuditEvent[] = []
        try {
            for (let before: string | null | undefined; before !== null && events.length < MOST_SAVED;) {
                const page = await getEvents(filter, before)
                events.push(...page.events)
                before = page.next === null ? null : String(page.next)
                setState(`${count(events.length, "event")} loaded`)
            }
            saveFile("audit.json", JSON.stringify(events, (_, value) => names.value.has(value?.actor) ? { ...value, actorName: names.value.get(value.actor) } : value, 2))
        } catch (error) {
            setState((error as Error).message)
        }
    }
    return <>{state && <small role="status">{state}</small>}<button type="button" onClick={save}>Download</button></>
}
