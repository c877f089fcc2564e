// All routes that the console uses. Their types come from the OpenAPI document, by the id of the operation.
import { signal } from "@preact/signals"
import { PUSH_PATH, api, groupPath, jobPath, queuePath } from "./address.ts"
import type { Api, SeekPreview } from "./api-types.ts"
import { parseKeeping, pushBody, withJson } from "./json.ts"
import { withPayloadPath } from "./payload-filter.ts"

type Queries = Api["queries"]
type Requests = Api["requests"]
type Responses = Api["responses"]
/** Some query parameters of an operation, as the console's address has them. */
type Query<Operation extends keyof Queries, Names extends keyof Queries[Operation]> = { [Name in Names]?: string }
/** `T` with other types for some members. */
type With<T, Changed> = Omit<T, keyof Changed> & Changed
/** The members of `T`, but never null. */
type Given<T> = { [Name in keyof T]: Exclude<T[Name], null> }
/** JSON that stays the text that the server has sent or the user has typed. */
type JsonText = string

export type Me = Responses["me"]
export type Now = Responses["statusNow"]
export type Attention = Now["attention"][number]
export type Group = Now["groups"][number]
export type Filter = Query<"listFailures", "queue" | "group" | "partition" | "class" | "code" | "fingerprint" | "from" | "to" | "status"> & Query<"listDeadLetterEvidence", "payload">
export type FailureGroup = Responses["listFailures"]["failures"][number]
/** With `payloadChars`, the server sends the payload's text. */
export type DeadLetter = With<Responses["getDeadLetter"]["record"], { payloadText: JsonText; payloadBytes: number; headers: JsonText | null }>
export type DeadLetterPage = Responses["listDeadLetterEvidence"]
export type AuditEvent = Responses["deadLetterEvents"]["events"][number]
export type AuditFilter = Query<"deadLetterEvents", "queue" | "planId" | "dlqId" | "actor" | "action">
export type Ancestor = Responses["getDeadLetter"]["ancestry"][number]
/** What a plan or a discard selects. Values of the filter come from the address, and the server checks them. */
export type Selection = Given<Pick<Requests["planReplay"], "ids">> & { filter?: { [Name in keyof NonNullable<Requests["planReplay"]["filter"]>]?: string } }
/** A number that is not plain goes to the server as the user has typed it. */
export type PlanRequest = With<Given<Requests["planReplay"]>, Selection & { rate?: number | string; canary?: number | string }>
/** The answer to a dry run. */
export type PlannedReplay = Responses["planReplay"] & Required<Pick<Responses["planReplay"], "overtaken">>
export type Plan = Responses["listReplayPlans"]["plans"][number]
export type PlanStatus = Responses["getReplayPlan"]
export type PlanRecord = Responses["listReplayPlanRecords"]["records"][number]
export type QueueSummary = Responses["statusQueues"]["queues"][number]
export type QueuePage = Responses["queuePartitions"]
export type QueueGroup = QueuePage["groups"][number]
/** Options by their names, which the form takes from the server's OpenAPI document. */
export type QueueOptions = Record<string, unknown>
export type MessageFilter = Query<"listMessages", "queue" | "partition" | "status" | "from" | "to" | "where">
/** A message in a list. With `payloadChars`, the server sends the beginning of the payload's text. */
export type Message = Responses["listMessages"]["messages"][number]
type ParsedLife = Responses["messageLife"]
export type Life = With<ParsedLife, {
    message: With<NonNullable<ParsedLife["message"]>, { headers: JsonText | null }> | null
    traces: With<ParsedLife["traces"][number], { data: JsonText }>[]
}>
export type GroupState = Life["groups"][number]["state"]
export type Push = With<Given<Requests["push"]["items"][number]>, { partition?: string; payload: JsonText; headers?: JsonText }>
export type Job = Responses["listJobs"]["jobs"][number]
export type JobAddress = Pick<Job, "queue" | "messageId" | "group">
export type WorkerFilter = { queue?: string; group?: string }
export type RunResult = Responses["runJobNow"]["result"]
export type CancelResult = Responses["cancelJob"]["result"]
export type Schedule = Responses["listSchedules"]["schedules"][number]
export type BehindReason = Group["reason"]
export type Point = Responses["history"]["points"][number]

/** A request that the server refused, or that it did not answer (status 0). */
export class RequestError extends Error {
    constructor(readonly status: number, message: string, readonly answer?: object) {
        super(message)
    }
}

/** The token that the user has entered. It stays in this tab. */
export const token = signal(sessionStorage.getItem("token"))
/** The server has refused the last request because of a missing or expired token. */
export const signInNeeded = signal(false)

export function setToken(value: string | null) {
    token.value = value
    if (value) sessionStorage.setItem("token", value)
    else sessionStorage.removeItem("token")
}

/** The server's error text if it has no connection to the database. Clients of Queen MQ know this text. */
const NO_CONNECTION = "pool"

let acceptedAge = 0

/** Calls `load`. The requests that it starts at once accept a result that another console got in the last `seconds` seconds. */
export function acceptingAge<T>(seconds: number, load: () => T): T {
    acceptedAge = Math.floor(seconds)
    try {
        return load()
    } finally {
        acceptedAge = 0
    }
}

export async function send(path: string, init: RequestInit = {}): Promise<Response> {
    const headers = new Headers(init.headers)
    // The server refuses changes by other sites. A page of another site cannot send this header.
    headers.set("X-Queen-Console", "1")
    if (token.value) headers.set("Authorization", `Bearer ${token.value}`)
    // With this, a proxy answers 401 instead of showing its sign-in page.
    headers.set("Accept", "application/json, */*")
    if (acceptedAge) headers.set("Cache-Control", `max-age=${acceptedAge}`)
    const sent = token.value
    let response
    try {
        response = await fetch(new URL(path, api), { cache: "no-store", redirect: sent ? "follow" : "manual", ...init, headers })
    } catch {
        throw new RequestError(0, "The server does not answer.")
    }
    if (response.ok || response.status === 304) return response
    // The API never redirects, so that is a proxy which asks for a sign-in.
    const status = response.type === "opaqueredirect" ? 401 : response.status
    // The user may have entered a new token since this request was sent.
    if (status === 401 && token.value === sent) signInNeeded.value = true
    const answer = await response.json().catch(() => null)
    const text = answer?.error === NO_CONNECTION ? "The database does not answer. Nothing was changed." : answer?.error
    throw new RequestError(status, String(text ?? `The server answered with status ${status}.`), answer)
}

export function address(path: string, query: object = {}) {
    const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== "")
    return given.length ? `${path}?${new URLSearchParams(given.map(([name, value]) => [name, String(value)]))}` : path
}
type QueryOf<Operation> = Operation extends keyof Queries ? Queries[Operation] : never
export const get = async <Operation extends keyof Responses>(path: string, query?: QueryOf<Operation>, signal?: AbortSignal): Promise<Responses[Operation]> =>
    (await send(address(path, query), { signal })).json()
/** Gets a redacted answer, in which payloads, headers and the data of traces stay JSON text. */
const getKeeping = async <T>(path: string, query: object = {}) =>
    parseKeeping(await (await send(address(path, { ...query, redacted: true }))).text(), "data", "headers") as T
const postQuietly = async <Operation extends keyof Responses>(path: string, body: string): Promise<Responses[Operation]> =>
    (await send(path, { method: "POST", body, headers: { "Content-Type": "application/json" } })).json()
/** What consumer groups repeat, skip or lack because of the user's changes. */
export const warningsOfChanges = signal<string[]>([])
/** Makes a change, and keeps its warnings. Those of a dry run belong into its form. */
export async function post<Operation extends keyof Responses>(path: string, body: string) {
    const answer = await postQuietly<Operation>(path, body)
    const warnings = (answer as { warnings?: string[] } | null)?.warnings
    if (warnings?.length) warningsOfChanges.value = [...new Set([...warningsOfChanges.value, ...warnings])]
    return answer
}
/** Returns the JSON text of headers, or null if there are none. */
const someHeaders = (text: JsonText | null) => (/^(null|\{\s*\})$/.test(text ?? "null") ? null : text)

export const getMe = () => get<"me">("auth/me")
export const getFailures = (filter: Filter, after?: string) => get<"listFailures">("api/v1/dlq/failures", { ...filter, after })
const MOST_EMPTY_PAGES = 20

/** Lists dead letters. With a JSON path in the filter, a page of the server can be empty although there is a next one. */
export async function getDeadLetters({ group, ...filter }: Filter, after?: string): Promise<DeadLetterPage> {
    for (let pages = 1; ; pages++) {
        const page = await get<"listDeadLetterEvidence">("api/v1/dlq/list", { ...withPayloadPath(filter, "payload"), consumerGroup: group, after, limit: LIST, redacted: true, payloadChars: 0 })
        if (page.records.length || !page.next || pages === MOST_EMPTY_PAGES) return page
        after = page.next
    }
}
export async function getDeadLetter(id: string, payloadChars: number) {
    const found = await getKeeping<With<Responses["getDeadLetter"], { record: DeadLetter }>>(`api/v1/dlq/${encodeURIComponent(id)}`, { payloadChars })
    found.record.headers = someHeaders(found.record.headers)
    return found
}
/** Returns the whole payload of a dead letter as JSON text. */
export const getDeadLetterPayload = async (id: string) =>
    (await getKeeping<{ record: { data: JsonText } }>(`api/v1/dlq/${encodeURIComponent(id)}`)).record.data
export const getPlans = async () => (await get<"listReplayPlans">("api/v1/dlq/plans", { limit: 200 })).plans
export const getPlan = (id: string) => get<"getReplayPlan">(`api/v1/dlq/plans/${encodeURIComponent(id)}`)
export const getPlanRecords = (id: string, state?: string, after?: string) =>
    get<"listReplayPlanRecords">(`api/v1/dlq/plans/${encodeURIComponent(id)}/records`, { state, after })

/** The server refuses a plan with more dead letters than this, unless the request has a higher `maxRecords`. */
export const DEFAULT_MAX_RECORDS = 100_000
export const HIGHEST_MAX_RECORDS = 1_000_000
/** The status with which the server refuses a plan or a repair that would come after newer messages. */
export const OVERTAKEN_STATUS = 409
export const planReplay = (plan: PlanRequest) => post<"planReplay">("api/v1/dlq/plans", JSON.stringify(plan))
export async function tryPlan(plan: PlanRequest, repair?: JsonText) {
    const request = { ...plan, maxRecords: HIGHEST_MAX_RECORDS, dryRun: true }
    return await postQuietly<"planReplay">("api/v1/dlq/plans", repair ? withJson(request, "repair", repair) : JSON.stringify(request)) as PlannedReplay
}
/** Plans a repair. The payload is sent as the given text, because the approval is for exactly this text. */
export const planRepair = (id: string, payload: string, reason: string, remediation: string, ifOvertaken: string) =>
    post<"planReplay">("api/v1/dlq/plans", withJson({ ids: [id], reason, remediation, ifOvertaken }, "repair", payload))
export const repair = (id: string, payload: string, reason: string, ifOvertaken: string) =>
    post<"repairDeadLetter">(`api/v1/dlq/${encodeURIComponent(id)}/repair`, withJson({ reason, ifOvertaken }, "payload", payload))

export const stepPlan = (id: string, step: "approve" | "run" | "widen" | "pause" | "resume" | "cancel", body: object = {}) =>
    post<"runReplayPlan">(`api/v1/dlq/plans/${encodeURIComponent(id)}/${step}`, JSON.stringify(body))
export const discard = (request: Selection & { cause: string; note: string }) =>
    post<"discardDeadLetters">("api/v1/dlq/discard", JSON.stringify(request))
export const tryDiscard = (selection: Selection, cause: string) =>
    postQuietly<"discardDeadLetters">("api/v1/dlq/discard", JSON.stringify({ ...selection, cause, note: "dry run", dryRun: true }))
export const setNote = ({ fingerprint, queue, group }: FailureGroup, note: string) =>
    post("api/v1/dlq/notes", JSON.stringify({ fingerprint, queue, group, note }))
export const setPaused = (queue: string, group: string, paused: boolean, reason?: string) =>
    post(`${groupPath(queue, group)}/${paused ? "pause" : "resume"}`, paused ? JSON.stringify({ reason }) : "")

export const getQueues = (filter: { prefix?: string; namespace?: string; task?: string }, after = "0") =>
    get<"statusQueues">("api/v1/status/queues", { ...filter, order: "behind", limit: LIST, offset: after })
        .then(({ queues, pagination: { total } }) => ({ queues, total, next: nextOffset(after, queues) }))
/** Number of rows on a page of a list. */
export const LIST = 100
/** Returns where the next page of a list begins that the server pages by number. */
const nextOffset = (after: string, page: unknown[]) => (page.length === LIST ? String(Number(after) + LIST) : null)

export const getQueue = (name: string, query: { group?: string; order?: string; prefix?: string; band?: string }, after?: string) =>
    get<"queuePartitions">(`${queuePath(name)}/partitions`, { ...query, after })
export const getGrants = (queue: string) => get<"queueGrants">(`${queuePath(queue)}/grants`)
export const configure = (queue: string, options: QueueOptions) => post("api/v1/configure", JSON.stringify({ queue, options }))
export const deleteQueue = (queue: string) => send(queuePath(queue), { method: "DELETE" })

/** Where a group begins again: at the end of the queue, or at the first message since a time. */
export type Position = { toEnd: true } | { timestamp: string; refuseSkip: boolean }
export const seek = (queue: string, group: string, position: Position) => post<"seek">(`${groupPath(queue, group)}/seek`, JSON.stringify(position))
export const trySeek = async (queue: string, group: string, position: Position) =>
    await postQuietly<"seek">(`${groupPath(queue, group)}/seek`, JSON.stringify({ ...position, dryRun: true })) as SeekPreview

/** Lists have only the beginning of each payload. */
const PREVIEW = { redacted: true, payloadChars: 300 }
/** A time before all messages. */
export const BEGINNING = "2000-01-01T00:00:00Z"
export const getMessages = (filter: MessageFilter, after?: string) =>
    get<"listMessages">("api/v1/messages", { from: BEGINNING, ...withPayloadPath(filter, "where"), after, ...PREVIEW, limit: LIST })
export const getTail = (queue: string, partition: string | undefined, after: string | undefined, signal: AbortSignal) =>
    get<"tailMessages">("api/v1/messages/tail", { queue, partition, after, wait: after && 25, ...PREVIEW }, signal)
export async function getLife(partitionId: string, offset: string | number) {
    const life = await getKeeping<Life>("api/v1/messages/life", { partitionId, offset })
    if (life.message) life.message.headers = someHeaders(life.message.headers)
    return life
}
/** Returns the payload without redaction, as JSON text. The sidecar records the name of the reader in the audit log. */
export const revealPayload = async (partitionId: string, offset: number) => {
    const response = await send("api/v1/messages/reveal", { method: "POST", body: JSON.stringify({ partitionId, offset }), headers: { "Content-Type": "application/json" } })
    return (parseKeeping(await response.text(), "payload") as { payload: string }).payload
}
/** Returns the whole payload as JSON text. */
export const getPayload = async (partitionId: string, transactionId: string) =>
    (await getKeeping<{ data: JsonText }>(`api/v1/messages/${partitionId}/${encodeURIComponent(transactionId)}`)).data
export const findMessages = (id: string, queue?: string) =>
    get<"findMessages">("api/v1/messages/find", { id, queue })
export const findNames = (prefix: string) =>
    get<"findNames">("api/v1/resources/find", { prefix })

export async function getJob(queue: string, id: string) {
    const job = await getKeeping<With<Responses["getJob"], { headers: JsonText | null }>>(jobPath(queue, id))
    return { ...job, headers: someHeaders(job.headers) }
}
/** Returns the whole payload of a scheduled job as JSON text. */
export async function getScheduledPayload(queue: string, timerKey: string) {
    const { payload } = await get<"getTimer">(`api/v1/timers/${encodeURIComponent(queue)}/${encodeURIComponent(timerKey)}`, { redacted: true })
    if (!payload) throw new RequestError(404, "The job is not scheduled any more.")
    return new TextDecoder().decode(Uint8Array.from(atob(payload), byte => byte.charCodeAt(0)))
}
export const findJobs = (text: string) => get<"findJobs">("api/v1/jobs/find", { text, redacted: true })
export const runJob = async ({ queue, messageId, group }: JobAddress) => (await post<"runJobNow">(`${jobPath(queue, messageId)}/run`, JSON.stringify({ group }))).result
export const cancelJob = async ({ queue, messageId, group }: JobAddress) => (await post<"cancelJob">(`${jobPath(queue, messageId)}/cancel`, JSON.stringify({ group }))).result

/** Returns one page of a list that the server sends as a whole. */
function pageOf<T>(all: T[], after = "0") {
    const end = Number(after) + LIST
    return { rows: all.slice(Number(after), end), next: end < all.length ? end : null }
}
export const getWorkers = async ({ queue, group }: WorkerFilter, after?: string) =>
    pageOf((await get<"listWorkers">("api/v1/workers", { queue })).workers.filter(worker => !group || worker.group === group), after)
export async function getSchedules(queue?: string, after?: string) {
    const { schedules, ended = [] } = await get<"listSchedules">("api/v1/schedules", { queue, ended: true })
    return { ...pageOf(schedules.sort((a, b) => Date.parse(a.nextRunAt) - Date.parse(b.nextRunAt)), after), ended }
}
export const runSchedule = ({ queue, name }: Schedule) => post(`api/v1/schedules/${encodeURIComponent(queue)}/${encodeURIComponent(name)}/run`, "")

export const push = async (message: Push) =>
    (await post<"push">(PUSH_PATH, pushBody(message)))[0]!

/** The JSON Schema of a queue's option in the OpenAPI document. */
export interface OptionSchema {
    type: string[]
    description: string
    enum?: (string | null)[]
    "x-default"?: unknown
    "x-section": string
    "x-without-effect"?: boolean
}
export async function getOptionSchemas(): Promise<Record<string, OptionSchema>> {
    const { components } = await (await send("openapi.json")).json()
    return components.schemas.Options.properties
}

/**
 * Returns what has happened in a queue, for one of its groups, or in all queues, either in the last `seconds` or between two
 * times. `step` is in seconds. Steps without data are missing.
 */
export const getHistory = (query: { queue?: string; group?: string; seconds?: number; from?: string; to?: string }) =>
    get<"history">("api/v1/analytics/history", query)

/** Returns the events of the audit log, the newest first. Each replay has one event, with all its steps. */
export const getEvents = (filter: AuditFilter, before?: string) =>
    get<"deadLetterEvents">("api/v1/dlq/events", { ...filter, newestFirst: true, records: !!filter.dlqId, before, limit: LIST })

/** What the server knows without its database. */
export type ServerStatus = Responses["metrics"] & { buffer: Responses["statusBuffers"] }
export const getServer = async (): Promise<ServerStatus> => {
    const [metrics, buffer] = await Promise.all([get<"metrics">("metrics"), get<"statusBuffers">("api/v1/status/buffers")])
    return { ...metrics, buffer }
}
export type DatabaseStatus = Responses["postgresStats"]
export const getDatabase = () => get<"postgresStats">("api/v1/analytics/postgres-stats")
export const getCheckup = () => get<"checkup">("api/v1/system/checkup")
/** Turns push or pop maintenance of this server on or off. */
export const setMaintenance = (kind: "push" | "pop", enabled: boolean) =>
    post(`api/v1/system/maintenance${kind === "pop" ? "/pop" : ""}`, JSON.stringify({ enabled }))
