// Answers "where is the job with this address?" from three searches: unfinished jobs, stored messages and dead letters.
import type { ComponentChildren } from "preact"
import { type View, view } from "../address.ts"
import { type DeadLetterPage, type Job, type Message, getDeadLetters, getMessages } from "../api.ts"
import { short, shortError, visible, visibleName } from "../format.ts"
import { getJobs } from "../job-api.ts"
import { jobName } from "../job-texts.ts"
import { argumentsOf, jobTypeOf } from "../json.ts"
import { useList } from "../load.ts"
import { endingSentence, wordsOf } from "../outcomes.ts"
import { At, Link, Show } from "../parts/basics.tsx"
import { FilterLine, TextField } from "../parts/filter.tsx"
import { STATE_TITLES, inGroup, viewOfJob } from "../parts/job.tsx"
import { Pager } from "../parts/pager.tsx"
import { textPath } from "../payload-filter.ts"

interface Found {
    id: string
    queue: string
    name: string
    to: View
    pushedAt?: string
    text?: string | null
    /** What each group has done with the job. */
    states: [group: string | null, state: ComponentChildren][]
}

const errorOf = (error: string | null) => error && <small>{visible(shortError(error, 200))}</small>

const ofJob = (job: Job): Found => ({
    id: job.messageId, queue: job.queue, name: jobName(job), to: viewOfJob(job), text: job.arguments,
    states: [[job.group, <>{STATE_TITLES[job.state]}{inGroup(job)}{job.dueAt && job.state !== "waiting" && <>, due at <At at={job.dueAt} /></>}.{errorOf(job.error ?? job.waitReason ?? null)}</>]],
})

const ofMessage = (message: Message): Found => ({
    id: message.id, queue: message.queue, name: jobName({ ...message, jobType: jobTypeOf(message.payloadText ?? "") }),
    to: viewOfJob({ ...message, messageId: message.id }), pushedAt: message.createdAt, text: message.payloadText,
    states: message.outcomes.map(ending => [ending.group, <span key={ending.group} class={wordsOf(ending).color}>{endingSentence(ending)}</span>]),
})

const DECISIONS = { pending: "waits for a decision", approved: "waits for its replay", replayed: "was replayed", discarded: "was discarded" }

const ofDeadLetter = (record: DeadLetterPage["records"][number]): Found => ({
    id: record.messageId, queue: record.queue, name: jobName({ ...record, jobType: record.job }), to: viewOfJob(record), pushedAt: record.enqueuedAt,
    states: [[record.consumerGroup, <>
        <span class="dead">Failed{inGroup({ group: record.consumerGroup })} at <At at={record.failedAt} />, and {DECISIONS[record.status]}.</span>{errorOf(record.error)}
    </>]],
})

/** Joins what the searches have found about the same job. For each group, the last state counts. */
function joined(all: Found[]): Found[] {
    const jobs = new Map<string, Found>()
    for (const found of all) {
        const known = jobs.get(found.id)
        jobs.set(found.id, { ...known, ...found, name: known?.name ?? found.name, states: [...new Map([...known?.states ?? [], ...found.states])] })
    }
    // Message ids begin with their time.
    return [...jobs.values()].sort((a, b) => b.id.localeCompare(a.id))
}

/** `after` has the cursors of the three searches. A search whose cursor is null has reached its end. */
async function search(text: string, queue?: string, after = "[]") {
    const [afterMessage, afterDeadLetter, afterJob]: (string | null)[] = JSON.parse(after)
    const pages = await Promise.all([
        afterMessage === null ? null : getMessages({ queue, where: textPath(text) }, afterMessage),
        afterDeadLetter === null ? null : getDeadLetters({ queue, payload: textPath(text), status: "all" }, afterDeadLetter),
        afterJob === null ? null : getJobs({ queue, text }, afterJob),
    ])
    const [stored, dead, unfinished] = pages
    const cursors = pages.map(page => page?.next ?? null)
    return {
        jobs: joined([...stored?.messages.map(ofMessage) ?? [], ...dead?.records.map(ofDeadLetter) ?? [], ...unfinished?.jobs.map(ofJob) ?? []]),
        next: cursors.some(Boolean) ? JSON.stringify(cursors) : null,
    }
}

export function Search() {
    const { text, queue } = view.value.params
    return <>
        <h1>Jobs that contain {text ? `“${visibleName(short(text))}”` : "a text"}</h1>
        <FilterLine words={[queue ?? "any queue"]}><TextField name="text" title="Text" value={text} /><TextField name="queue" title="Queue" value={queue} /></FilterLine>
        {text && <Results key={JSON.stringify([text, queue])} text={text} queue={queue} />}
        <p class="quiet">The search cannot find redacted values, jobs that retention has deleted, or jobs that were cancelled while they were scheduled.</p>
    </>
}

function Results({ text, queue }: { text: string; queue?: string }) {
    const loaded = useList("search", (after?: string) => search(text, queue, after), 0)
    return <>
        <Show loaded={loaded}>{({ jobs, next }) => jobs.length === 0
            ? <p class="empty">{next ? "Nothing was found so far." : loaded.previous ? "No further job contains this text." : "No job contains this text."}</p>
            : <table class="jobs">
                <thead><tr>
                    <th scope="col">Job</th><th scope="col">Queue</th><th scope="col">Where it is</th><th scope="col">Arguments</th><th scope="col" class="n">Pushed</th>
                </tr></thead>
                <tbody>{jobs.map(job => <tr key={job.id}>
                    <td class="first name"><Link data-row to={job.to}>{job.name}</Link></td>
                    <td class="second name">{visibleName(job.queue)}</td>
                    <td class="across">{job.states.length ? job.states.map(([group, state]) => <p key={group}>{state}</p>) : "Stored, and not processed yet."}</td>
                    <td class="across arguments"><code>{visible(argumentsOf(job.text ?? ""))}</code></td>
                    <td class="n first-right">{job.pushedAt && <At at={job.pushedAt} />}</td>
                </tr>)}</tbody>
            </table>}</Show>
        {loaded.next && <p class="quiet">The search has not reached the end yet.</p>}
        <Pager of={loaded} nextTitle="Look further" />
    </>
}
