import { useState } from "preact/hooks"
import { number, sentence } from "../format.ts"
import { type JobResult, getResult, revealResult } from "../job-api.ts"
import { useLoaded } from "../load.ts"
import { readOnlyReason } from "../me.ts"
import { At, Facts, Problem, Show } from "./basics.tsx"
import { inGroup } from "./job.tsx"
import { Payload } from "./payload.tsx"
import { ProgressBar } from "./progress.tsx"

interface ResultProps {
    queue: string
    id: string
    group: string
    /** The group's state. A change loads the result again. */
    state: string
    /** Whether the message is shown redacted. */
    redacted: boolean
}

/** Shows what the workers of one group have reported about a job, if anything. */
export function ResultAndProgress({ queue, id, group, state, redacted }: ResultProps) {
    const loaded = useLoaded(id, () => getResult(queue, id, group), state === "in_progress" ? 2 : 30, state)
    // A revealed answer stands still, because each reading is an entry in the audit log.
    const [revealed, setRevealed] = useState<JobResult | null>(null)
    const [error, setError] = useState("")
    const reveal = () => revealResult(queue, id, group).then(setRevealed, (failure: Error) => setError(failure.message))
    return <Show loaded={{ ...loaded, slow: false }}>{current => {
        const shown = revealed?.state === current.state ? revealed : current
        const { jobResult, jobResultError, progress, attempts, startedAt, endedAt } = shown
        const hasResult = jobResult !== undefined || jobResultError !== null
        if (!hasResult && progress === "null") return null
        const title = `${hasResult ? "Result" : state === "in_progress" ? "Progress" : "Last progress"}${inGroup({ group })}`
        const source = hasResult ? jobResult : progress
        return <section class="job" aria-label={title}>
            <h2>{title}</h2>
            {!hasResult && <ProgressBar of={progress} />}
            {source !== undefined && <Payload source={source} name="result" label={title} />}
            {jobResultError !== null && <p class="hold">The job has completed, but its result cannot be shown. {sentence(jobResultError)}</p>}
            {hasResult && <Facts of={[
                ["Attempts", attempts !== null && number(attempts)], ["Started", startedAt && <At at={startedAt} />], ["Ended", endedAt && <At at={endedAt} />],
            ]} />}
            {shown !== revealed && (redacted || source?.includes("[REDACTED]")) && <p class="actions">
                <button type="button" disabled={!!readOnlyReason()} onClick={reveal}>Show the {hasResult ? "result" : "progress"} in full</button>
                <small>{readOnlyReason() || "The audit log records that you have read it."}</small>
            </p>}
            {error && <Problem text={error} />}
        </section>
    }}</Show>
}
