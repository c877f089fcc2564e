// The routes for the filter of jobs, for results, flows and the runs of schedules.
import { jobPath } from "./address.ts"
import type { Api } from "./api-types.ts"
import { RequestError, address, get, post, send } from "./api.ts"
import { parseKeeping } from "./json.ts"

type Responses = Api["responses"]
export type JobFilter = { [Name in "queue" | "consumerGroup" | "partition" | "state" | "job" | "text" | "from" | "to" | "flowId"]?: string }
/** A filter in the body of a request. */
export type JobSelection = Omit<JobFilter, "state"> & { state?: string | string[]; upToOffset?: number }
export type KeyInGroup = { queue: string; consumerGroup: string; partition: string }
export type BulkAction = "cancel" | "fail" | "run"
export type ChangedJobs = Responses["cancelMatchingJobs"]
/** The result and the progress stay JSON text, because parsing would round large numbers. */
export type JobResult = Omit<Responses["getJobResult"], "jobResult" | "progress"> & { jobResult?: string; progress: string }
export type Flow = Responses["getFlow"]
export type Run = Responses["listScheduleRuns"]["runs"][number]

/** Turns a 404 into null. */
export function unlessMissing(error: unknown): null {
    if (error instanceof RequestError && error.status === 404) return null
    throw error
}

/** Each job of a list can have a traceback of 16 kB. */
const JOBS = 50
export const getJobs = (filter: JobFilter, after?: string) =>
    get<"listMatchingJobs">("api/v1/jobs/matching", { ...filter, after, limit: JOBS, redacted: true })
const NEXT_EVENTS = 500
/** Returns the first stored events of a key that a group has not finished. */
export const getNextEvents = async (key: KeyInGroup) =>
    (await get<"listMatchingJobs">("api/v1/jobs/matching", { ...key, limit: NEXT_EVENTS, redacted: true })).jobs.filter(job => job.offset !== null)
export const getJobCounts = (filter: JobFilter) =>
    get<"countMatchingJobs">("api/v1/jobs/matching/counts", { ...filter, redacted: true })
/** Compares with redacted payloads like the list, otherwise it could change jobs that the list has not shown. */
export const changeJobs = (action: BulkAction, filter: JobSelection, options: { dryRun?: boolean; reason?: string }) =>
    post<"cancelMatchingJobs">(`api/v1/jobs/matching/${action}`, JSON.stringify({ filter, ...options, redacted: true }))

const resultOf = async (response: Response) => parseKeeping(await response.text(), "jobResult", "progress") as JobResult
export const getResult = (queue: string, id: string, consumerGroup?: string) =>
    send(address(`${jobPath(queue, id)}/result`, { consumerGroup, redacted: true })).then(resultOf)
/** The audit log records who has read it. */
export const revealResult = (queue: string, id: string, consumerGroup: string) =>
    send(`${jobPath(queue, id)}/result/reveal`, { method: "POST", body: JSON.stringify({ consumerGroup }) }).then(resultOf)

export const getFlows = (queue?: string, after?: string) => get<"listFlows">("api/v1/flows", { queue, after })
export const getFlow = (id: string) => get<"getFlow">(`api/v1/flows/${encodeURIComponent(id)}`)
export const cancelFlow = (id: string) => post<"cancelFlow">(`api/v1/flows/${encodeURIComponent(id)}/cancel`, "{}")

export const getRuns = async (queue: string, name: string) =>
    (await get<"listScheduleRuns">(`api/v1/schedules/${encodeURIComponent(queue)}/${encodeURIComponent(name)}/runs`)).runs
