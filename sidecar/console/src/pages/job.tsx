import { useEffect } from "preact/hooks"
import { open, view } from "../address.ts"
import { getJob, getScheduledPayload } from "../api.ts"
import { short, visibleName } from "../format.ts"
import { useLoaded } from "../load.ts"
import { Facts, Link, Show } from "../parts/basics.tsx"
import { CopyButton } from "../parts/copy-as.tsx"
import { JobStates, viewOfJob } from "../parts/job.tsx"
import { Payload } from "../parts/payload.tsx"

/** Shows a scheduled job. Once the job is stored in its partition, this address leads to the page of the message. */
export function JobPage() {
    const { queue = "", id = "" } = view.value.params
    const loaded = useLoaded(`${queue}\n${id}`, () => getJob(queue, id), 2)
    const stored = loaded.fresh && loaded.data?.partitionId ? loaded.data : null
    useEffect(() => { if (stored) open(viewOfJob(stored), "replace") }, [stored])
    const list = { page: "jobs", params: { show: "scheduled", queue } }
    return <>
        <p class="path"><Link to={{ page: "jobs", params: {} }}>Jobs</Link> / <Link to={list}>{visibleName(queue)}</Link></p>
        {!stored && <Show loaded={loaded} page="This job">{job => <>
            <div class="head">
                <h1 class={job.jobType ? "" : "mono"}>{visibleName(short(job.jobType ?? job.transactionId, 200))}</h1>
                <p class="actions"><CopyButton text={() => location.href}>Copy link</CopyButton></p>
            </div>
            <p>It enters the partition {visibleName(job.partition)} of {visibleName(job.queue)} when it is due.</p>
            <div class="split">
                <section><JobStates jobs={job.jobs} changed={loaded.reload} cancelled={() => open(list)} /></section>
                <section class="details">
                    <h2>Payload</h2>
                    <Payload source={job.payloadText} bytes={job.payloadBytes} name={job.messageId} whole={() => getScheduledPayload(job.queue, job.jobs[0]?.timerKey ?? job.messageId)} />
                    {job.headers && <>
                        <h3>Headers</h3>
                        <Payload source={job.headers} name="headers" />
                    </>}
                    <h3>Ids</h3>
                    <Facts of={[
                        ["Message", <code>{job.messageId}</code>],
                        ["Transaction", job.transactionId !== job.messageId && <code>{visibleName(short(job.transactionId, 200))}</code>],
                    ]} />
                </section>
            </div>
        </>}</Show>}
    </>
}
