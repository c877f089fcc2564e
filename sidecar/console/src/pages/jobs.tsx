import { useState } from "preact/hooks"
import { view } from "../address.ts"
import { type Job, type JobFilter, getJobCounts, getJobs } from "../api.ts"
import { DEFAULT_GROUP, groupName, number, short, shortId, visible, visibleName } from "../format.ts"
import { jobName } from "../job-texts.ts"
import { type Reload, useList, useLoaded, useStableOrder } from "../load.ts"
import { readOnlyReason } from "../me.ts"
import { At, Link, Show, Since } from "../parts/basics.tsx"
import { FilterLine, TextField } from "../parts/filter.tsx"
import { Due, WorkerLink, useJobActions, viewOfJob } from "../parts/job.tsx"
import { Pager } from "../parts/pager.tsx"
import { Schedules } from "../parts/schedules.tsx"
import { Traceback } from "../parts/traceback.tsx"
import { Workers } from "../parts/workers.tsx"

const TABS = { retrying: "Retrying", running: "Running", scheduled: "Scheduled", cron: "Cron", workers: "Workers" }
type Tab = keyof typeof TABS

export function Jobs() {
    const { show = "", queue, group } = view.value.params
    const tab = Object.hasOwn(TABS, show) ? show as Tab : "retrying"
    const filter = { queue, group }
    const key = JSON.stringify(filter)
    const counts = useLoaded(key, () => getJobCounts(filter), 5)
    const countOf = (name: Tab) => {
        if (!counts.data || name === "cron" || name === "workers") return ""
        return `${number(counts.data[name])}${counts.data[name] >= counts.data.countedUpTo ? "+" : ""}`
    }
    return <>
        <h1>Jobs{queue && ` of ${visibleName(queue)}`}</h1>
        <FilterLine words={[queue ?? "any queue", group && groupName(group)]} all={queue || group ? { show } : undefined}>
            <TextField name="queue" title="Queue" value={queue} /><TextField name="group" title="Group" value={group} />
        </FilterLine>
        <nav class="tabs lists" aria-label="Lists of jobs">
            {(Object.keys(TABS) as Tab[]).map(name => <Link key={name} aria-current={name === tab ? "true" : undefined} to={{ page: "jobs", params: { show: name, ...filter } }}>
                {TABS[name]} <small>{countOf(name)}</small>
            </Link>)}
        </nav>
        {tab === "cron" ? <Schedules key={key} queue={queue} /> : tab === "workers" ? <Workers key={key} {...filter} />
            : <JobList key={tab + key} state={tab} filter={filter} changed={counts.reload} />}
    </>
}

const EMPTY = { retrying: "No job waits for a retry.", running: "No job is running.", scheduled: "No job is scheduled for later." }
const WHEN = { retrying: "Next attempt", running: "Running for", scheduled: "Runs" }
const keyOf = (job: Job) => JSON.stringify([job.queue, job.group, job.messageId])

function JobList({ state, filter, changed }: { state: Job["state"]; filter: JobFilter; changed: Reload }) {
    const loaded = useList(state, (after?: string) => getJobs(state, filter, after), 5)
    const stable = useStableOrder(loaded.data?.jobs ?? [], keyOf)
    const { buttons, outcome } = useJobActions(() => Promise.all([loaded.reload(), changed()]))
    const hasErrors = state === "retrying" || stable.items.some(job => job.error)
    return <>
        {outcome}
        <Show loaded={loaded}>{({ jobs }) => jobs.length === 0 ? <p class="empty">{loaded.previous ? "This page has no further jobs." : EMPTY[state]}</p>
            : <table class="jobs" {...stable.hold}>
                <thead><tr>
                    <th scope="col">Job</th><th scope="col">Queue</th>
                    {state !== "scheduled" && <th scope="col" class="n">Attempt</th>}
                    {state === "running" && <th scope="col">Worker</th>}
                    {hasErrors && <th scope="col">Last error</th>}
                    <th scope="col" class="n">{WHEN[state]}</th><th scope="col"><span class="unseen">Actions</span></th>
                </tr></thead>
                <tbody>{stable.items.map(job => <tr key={keyOf(job)}>
                    <td class="first name">
                        <Link data-row to={viewOfJob(job)}>{jobName(job)}</Link>
                        {job.jobType !== null && <small class="mono">{visibleName(shortId(job.timerKey ?? job.transactionId))}</small>}
                    </td>
                    <td class="second name">{visibleName(job.queue)}{job.group !== null && job.group !== DEFAULT_GROUP && <small>{groupName(job.group)}</small>}</td>
                    {state !== "scheduled" && <td class="n second-right attempt">{number(job.attempt)}</td>}
                    {state === "running" && <td class="across name"><WorkerLink job={job} /></td>}
                    {hasErrors && <td class="across error-cell"><LastError job={job} /></td>}
                    <td class="n first-right">{job.runningSince ? <><Since at={job.runningSince} /><small>since <At at={job.runningSince} /></small></>
                        : job.dueAt && <><Due at={job.dueAt} /><small><At at={job.dueAt} /></small></>}</td>
                    <td class="n across buttons">{buttons(job)}</td>
                </tr>)}</tbody>
            </table>}</Show>
        <Pager of={loaded} />
        {readOnlyReason() && <p class="quiet">{readOnlyReason()}</p>}
    </>
}

/** The error of the last attempt. Its traceback is on the page only while it is unfolded. */
function LastError({ job: { state, error, traceback } }: { job: Job }) {
    const [open, setOpen] = useState(false)
    return <>
        {error ? visible(short(error, 300)) : state === "retrying" && <span class="quiet">no error text</span>}
        {traceback && <details onToggle={event => setOpen(event.currentTarget.open)}>
            <summary data-unfold>Traceback</summary>
            {open && <Traceback text={traceback} />}
        </details>}
    </>
}
