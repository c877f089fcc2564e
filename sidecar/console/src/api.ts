// All routes that the console uses.
import { signal } from "@preact/signals"
import { api, groupPath, queuePath } from "./address.ts"
import { parseKeeping, pushBody, withJson } from "./json.ts"

export interface Me {
    name: string
    authentication: "on" | "off"
    tenant: string | null
    levels: string[]
    approve: boolean
    approveReason: string | null
}
export interface Attention {
    kind: string
    queue?: string
    group?: string
    count?: number
    since?: string
    perMinute?: number
    fingerprint?: string
    text?: string
    owner?: string
    by?: string
    planId?: string
    expiresAt?: string
}
export interface Group {
    queue: string
    group: string | null
    waiting: number
    inProgress: number
    behindSeconds: number | null
    behindSeconds10: number | null
    inPerSecond: number | null
    outPerSecond: number | null
    paused: boolean
}
export interface Now {
    at: string
    nextIn: number
    version: string
    totals: { queues: number; waiting: number; deadLetters: number; approvals: number; inPerSecond: number | null; outPerSecond: number | null }
    attention: Attention[]
    groups: Group[]
    more: number
}
export interface Filter {
    queue?: string
    group?: string
    class?: string
    code?: string
    fingerprint?: string
    from?: string
    to?: string
    payload?: string
    status?: string
}
export interface FailureGroup {
    fingerprint: string
    queue: string
    group: string
    class: string
    code: string
    error: string
    pending: number
    approved: number
    replayed: number
    discarded: number
    firstAt: string
    lastAt: string
    lastHour: number[]
    owner: string | null
    runbook: string | null
    newestId: string
    note?: { text: string; by: string; at: string } | null
}
export interface DeadLetter {
    id: string
    queue: string
    partition: string
    partitionId: string
    consumerGroup: string
    offset: number
    messageId: string
    transactionId: string
    /** The payload as JSON text, or its beginning. */
    payloadText: string
    payloadBytes: number
    headers: Record<string, unknown> | null
    producer: string | null
    traceId: string | null
    error: string | null
    reason: string
    failureClass: string
    errorCode: string
    fingerprint: string
    attempts: number
    hops: number
    status: string
    redaction: string
    retryPolicy: Record<string, string | number> | null
    enqueuedAt: string
    firstFailedAt: string
    failedAt: string
}
export interface AuditEvent {
    seq: number
    at: string
    actor: string
    /** Who took which step of a replay. */
    actors?: string
    action: string
    dlqId?: string | null
    planId: string | null
    queue?: string | null
    consumerGroup?: string | null
    /** Number of dead letters, if the event is about several. */
    records?: number | null
    detail: Record<string, unknown> | null
}
export interface AuditFilter {
    queue?: string
    planId?: string
    dlqId?: string
    actor?: string
    action?: string
}
export interface Ancestor {
    hops: number
    messageId: string
    transactionId: string
    dlqId: string | null
    queue: string | null
    partition: string | null
    actor: string | null
    at: string | null
}
/** What a plan or a discard selects, as the server expects it. */
export interface Selection {
    ids?: string[]
    filter?: Record<string, string>
}
export interface PlanRequest extends Selection {
    reason: string
    remediation: string
    rate?: number
    canary?: number
    maxRecords?: number
    toQueue?: string
    toPartition?: string
}
export interface PlannedReplay {
    planId: string | null
    planned: number
    heldElsewhere: number
    needsApproval: boolean
    queues: { queue: string; records: number }[]
    sample: { dlqId: string; transactionId: string; consumerGroup: string; error: string | null }[]
    overtaken: { count: number; checked: number; sample: { dlqId: string; transactionId: string; partition: string; later: number }[] }
    /** What the messages mean for the business, from a function of the queue's owner. */
    effect?: { rows: { label: string; value: string }[]; error: string | null } | null
}
export interface Plan {
    planId: string
    state: "planned" | "approved" | "running" | "paused" | "canary_done" | "done" | "cancelled" | "expired"
    phase: "canary" | "rest"
    planned: number
    moved: number
    duplicate: number
    failed: number
    gone: number
    refused: number
    remaining: number
    rate: number
    needsApproval: boolean
    reason: string
    remediation: string
    selection: Record<string, string> | { ids: number }
    toQueue: string | null
    toPartition: string | null
    repairHash?: string | null
    plannedBy: string
    plannedAt: string
    approvedBy: string | null
    approvedAt: string | null
    approvalNote?: string | null
    startedBy: string | null
    startedAt: string | null
    endedAt: string | null
    expiresAt: string
}
export interface PlanStatus extends Plan {
    canary: { size: number; remaining: number; failedAgain: number; settled: number; stillPending: number }
    pausedGroups: { queue: string; consumerGroup: string }[]
}
export interface PlanRecord {
    n: number
    dlqId: string
    transactionId: string
    queue: string
    consumerGroup: string
    state: string
    canary: boolean
    movedAt: string | null
    error: string | null
    now: string | null
    failedAgainAs: string | null
}

export interface QueueSummary {
    name: string
    namespace: string | null
    task: string | null
    partitions: number
    groups: number
    /** How far the slowest group is behind. Null without a group. */
    behindSeconds: number | null
    messages: { total: number; pending: number; deadLetter: number }
}
export interface QueuePage {
    queue: string
    /** The group that `distribution` and `partitions` are about. Null if no group reads the queue. */
    group: string | null
    total: number
    next: string | null
    /** Number of partitions by how far the group is behind, in the order of the list BANDS. */
    distribution: number[]
    partitions: PartitionDepth[]
    groups: QueueGroup[]
    options: QueueOptions
}
export type QueueOptions = Record<string, unknown>
export interface QueueGroup {
    group: string
    waiting: number
    inProgress: number
    behindSeconds: number
    paused: boolean
    pausedBy: string | null
    pausedAt: string | null
    pausedReason: string | null
    deadLetters: number
}
export interface PartitionDepth {
    partition: string
    partitionId: string
    waiting: number
    inProgress: number
    behindSeconds: number
    deadLetters: number
    lastMessageAt: string | null
}
export interface MessageFilter {
    queue?: string
    partition?: string
    status?: string
    from?: string
    to?: string
    where?: string
}
/** A message in a list. */
export interface Message {
    transactionId: string
    partitionId: string
    queue: string
    partition: string
    offset: number
    status: "pending" | "processing" | "completed" | "dead_letter"
    busStatus: { consumedBy: number; totalGroups: number } | null
    createdAt: string
    /** The beginning of the payload. Null if it cannot be read. */
    payloadText: string | null
    payloadBytes: number
}
export interface MessagePage {
    next: string | null
    messages: Message[]
    /** How far the server has looked for messages that match the JSON path `where`. */
    searched?: { messages: number; back: string | null; complete: boolean }
}
export interface FoundMessage {
    queue: string
    partition: string
    partitionId: string
    offset: number
    transactionId: string
    messageId: string
    createdAt: string
}
export type GroupState = "processed" | "in_progress" | "waiting" | "resting" | "dead_letter" | "removed"
export interface Life {
    address: { queue: string; partition: string; partitionId: string; offset: number }
    /** Null if retention has deleted the message, or if it is damaged. */
    message: {
        transactionId: string
        messageId: string
        createdAt: string
        producer: string | null
        payloadText: string
        payloadBytes: number
        headers: Record<string, unknown> | null
        traceId: string | null
        /** The payload has "[REDACTED]" in the place of values. */
        redacted: boolean
        encrypted: boolean
    } | null
    problem?: { code: string; error: string } | null
    firstOffset: number
    lastOffset: number
    /** `position` is the offset of the first message that the group has not processed. */
    groups: { group: string; state: GroupState; position: number | null; leaseExpiresAt: string | null; dueAt: string | null }[]
    deadLetters: { id: string; group: string; status: string; error: string | null; class: string; code: string; fingerprint: string; attempts: number; failedAt: string }[]
    events: { at: string; action: string; actor: string; reason: string | null; planId: string | null; dlqId: string | null }[]
    copies: {
        /** Null, like `offset`, if nothing records any more where the message was. */
        partitionId: string | null
        offset: number | null
        queue: string
        partition: string
        transactionId: string
        at: string
        relation: "replayed_to" | "replayed_from"
        now?: string | null
    }[]
    traces: { at: string; name: string; data: unknown; group: string | null }[]
}
export interface Push {
    queue: string
    partition?: string
    transactionId?: string
    headers?: unknown
    /** The payload as JSON text, which is sent as it is. */
    payload: string
}

/** What happened in one step of time. Rates are per second. */
export interface Point {
    at: string
    in: number
    out: number
    waiting: number
    behind: number
    failed: number
    deadLetters: number
}

/** A request that the server refused, or that it did not answer (status 0). */
export class RequestError extends Error {
    constructor(readonly status: number, message: string) {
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
    if (acceptedAge) headers.set("Cache-Control", `max-age=${acceptedAge}`)
    const sent = token.value
    let response
    try {
        response = await fetch(new URL(path, api), { cache: "no-store", ...init, headers })
    } catch {
        throw new RequestError(0, "The server does not answer.")
    }
    if (response.ok || response.status === 304) return response
    // The user may have entered a new token since this request was sent.
    if (response.status === 401 && token.value === sent) signInNeeded.value = true
    const answer = await response.json().catch(() => null)
    const text = answer?.error === NO_CONNECTION ? "The database does not answer. Nothing was changed." : answer?.error
    throw new RequestError(response.status, String(text ?? `The server answered with status ${response.status}.`))
}

function address(path: string, query: object = {}) {
    const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== "")
    return given.length ? `${path}?${new URLSearchParams(given.map(([name, value]) => [name, String(value)]))}` : path
}
const get = async <T>(path: string, query?: object, signal?: AbortSignal): Promise<T> => (await send(address(path, query), { signal })).json()
/** Like `get`, but returns payloads as JSON text. */
const getRecords = async <T>(path: string, query: object) =>
    parseKeeping(await (await send(address(path, { ...query, redacted: true }))).text(), "data") as T
const post = async <T>(path: string, body: string): Promise<T> =>
    (await send(path, { method: "POST", body, headers: { "Content-Type": "application/json" } })).json()

export const getMe = () => get<Me>("auth/me")
export const getFailures = (filter: Filter, after?: string) =>
    get<{ total: number; messages: number; next: string | null; failures: FailureGroup[] }>("api/v1/dlq/failures", { ...filter, after })
export interface DeadLetterPage {
    /** Null if the filter has a JSON path, because the server would have to read all payloads. */
    total: number | null
    next: string | null
    records: DeadLetter[]
}
const MOST_EMPTY_PAGES = 20

/** Lists dead letters. With a JSON path in the filter, a page of the server can be empty although there is a next one. */
export async function getDeadLetters({ group, ...filter }: Filter, after?: string): Promise<DeadLetterPage> {
    for (let pages = 1; ; pages++) {
        const page = await get<DeadLetterPage>("api/v1/dlq/list", { ...filter, consumerGroup: group, after, limit: LIST, redacted: true, payloadChars: 0 })
        if (page.records.length || !page.next || pages === MOST_EMPTY_PAGES) return page
        after = page.next
    }
}
export const getDeadLetter = (id: string, payloadChars: number) =>
    get<{ record: DeadLetter; events: AuditEvent[]; ancestry: Ancestor[] }>(`api/v1/dlq/${encodeURIComponent(id)}`, { redacted: true, payloadChars })
/** Returns the whole payload of a dead letter as JSON text. */
export const getDeadLetterPayload = async (id: string) =>
    (await getRecords<{ record: { data: string } }>(`api/v1/dlq/${encodeURIComponent(id)}`, {})).record.data
export const getPlans = async () => (await get<{ plans: Plan[] }>("api/v1/dlq/plans", { limit: 200 })).plans
export const getPlan = (id: string) => get<PlanStatus>(`api/v1/dlq/plans/${encodeURIComponent(id)}`)
export const getPlanRecords = (id: string, state?: string, after?: string) =>
    get<{ next: string | null; records: PlanRecord[] }>(`api/v1/dlq/plans/${encodeURIComponent(id)}/records`, { state, after })

/** The server refuses a plan with more dead letters than this, unless the request has a higher `maxRecords`. */
export const DEFAULT_MAX_RECORDS = 100_000
export const HIGHEST_MAX_RECORDS = 1_000_000
export const planReplay = (plan: PlanRequest) => post<PlannedReplay>("api/v1/dlq/plans", JSON.stringify(plan))
export const tryPlan = (plan: PlanRequest) => post<PlannedReplay>("api/v1/dlq/plans", JSON.stringify({ ...plan, maxRecords: HIGHEST_MAX_RECORDS, dryRun: true }))
/** Plans a repair. The payload is sent as the given text, because the approval is for exactly this text. */
export const planRepair = (id: string, payload: string, reason: string, remediation: string) =>
    post<PlannedReplay>("api/v1/dlq/plans", withJson({ ids: [id], reason, remediation }, "repair", payload))
export const repair = (id: string, payload: string, reason: string) =>
    post(`api/v1/dlq/${encodeURIComponent(id)}/repair`, withJson({ reason }, "payload", payload))

export const stepPlan = (id: string, step: "approve" | "run" | "widen" | "pause" | "resume" | "cancel", body: object = {}) =>
    post<PlanStatus>(`api/v1/dlq/plans/${encodeURIComponent(id)}/${step}`, JSON.stringify(body))
export const discard = (request: Selection & { cause: string; note: string; dryRun?: boolean }) =>
    post<{ discarded?: number; matching?: number }>("api/v1/dlq/discard", JSON.stringify(request))
export const setNote = ({ fingerprint, queue, group }: FailureGroup, note: string) =>
    post("api/v1/dlq/notes", JSON.stringify({ fingerprint, queue, group, note }))
export const setPaused = (queue: string, group: string, paused: boolean, reason?: string) =>
    post(`${groupPath(queue, group)}/${paused ? "pause" : "resume"}`, paused ? JSON.stringify({ reason }) : "")

export const getQueues = (filter: { prefix?: string; namespace?: string; task?: string }, after = "0") =>
    get<{ queues: QueueSummary[]; pagination: { total: number } }>("api/v1/status/queues", { ...filter, order: "behind", limit: LIST, offset: after })
        .then(({ queues, pagination: { total } }) => ({ queues, total, next: nextOffset(after, queues) }))
/** Number of rows on a page of a list. */
export const LIST = 100
/** Returns where the next page of a list begins that the server pages by number. */
const nextOffset = (after: string, page: unknown[]) => (page.length === LIST ? String(Number(after) + LIST) : null)

export const getQueue = (name: string, query: { group?: string; order?: string; prefix?: string; band?: string }, after?: string) =>
    get<QueuePage>(`${queuePath(name)}/partitions`, { ...query, after })
export const configure = (queue: string, options: QueueOptions) => post("api/v1/configure", JSON.stringify({ queue, options }))
export const deleteQueue = (queue: string) => send(queuePath(queue), { method: "DELETE" })

/** Where a group begins again: at the end of the queue, or at the first message since a time. */
export type Position = { toEnd: true } | { timestamp: string }
export const seek = (queue: string, group: string, position: Position, dryRun: boolean) =>
    post<{ partitions: number; again: number; skipped: number }>(`${groupPath(queue, group)}/seek`, JSON.stringify({ ...position, ...(dryRun && { dryRun }) }))

/** Lists have only the beginning of each payload. */
const PREVIEW = { redacted: true, payloadChars: 300 }
/** A time before all messages. */
export const BEGINNING = "2000-01-01T00:00:00Z"
export const getMessages = (filter: MessageFilter, after?: string) =>
    get<MessagePage>("api/v1/messages", { from: BEGINNING, ...filter, after, ...PREVIEW, limit: LIST })
export const getTail = (queue: string, partition: string | undefined, after: string | undefined, signal: AbortSignal) =>
    get<{ next: string; messages: Message[]; skipped: number; nextIn: number }>("api/v1/messages/tail", { queue, partition, after, wait: after && 25, ...PREVIEW }, signal)
export const getLife = (partitionId: string, offset: string | number) => get<Life>("api/v1/messages/life", { partitionId, offset, redacted: true })
/** Returns the payload without redaction, as JSON text. The sidecar records the name of the reader in the audit log. */
export const revealPayload = async (partitionId: string, offset: number) => {
    const response = await send("api/v1/messages/reveal", { method: "POST", body: JSON.stringify({ partitionId, offset }), headers: { "Content-Type": "application/json" } })
    return (parseKeeping(await response.text(), "payload") as { payload: string }).payload
}
/** Returns the whole payload as JSON text. */
export const getPayload = async (partitionId: string, transactionId: string) =>
    (await getRecords<{ data: string }>(`api/v1/messages/${partitionId}/${encodeURIComponent(transactionId)}`, {})).data
export const findMessages = (id: string, queue?: string) =>
    get<{ complete: boolean; messages: FoundMessage[] }>("api/v1/messages/find", { id, queue })
export const findNames = (prefix: string) =>
    get<{ queues: string[]; groups: { queue: string; group: string }[]; partitions: { queue: string; partition: string; partitionId: string }[] }>("api/v1/resources/find", { prefix })

export const push = async (message: Push) =>
    (await post<{ status: "queued" | "duplicate" | "buffered" | "failed"; message_id: string }[]>("api/v1/push", pushBody(message)))[0]!

/** An option of queues, as the API's description has it. */
export interface OptionSchema {
    type: string[]
    description: string
    default?: unknown
    enum?: (string | null)[]
    minimum?: number
    maximum?: number
}
export async function getOptionSchemas(): Promise<Record<string, OptionSchema>> {
    const { components } = await get<{ components: { schemas: Record<string, { properties: Record<string, OptionSchema> }> } }>("openapi.json")
    return components.schemas.Options!.properties
}

/**
 * Returns what has happened in a queue, for one of its groups, or in all queues, either in the last `seconds` or between two
 * times. `step` is in seconds. Steps without data are missing.
 */
export const getHistory = (query: { queue?: string; group?: string; seconds?: number; from?: string; to?: string }) =>
    get<{ step: number; points: Point[] }>("api/v1/analytics/history", query)

/** Returns the events of the audit log, the newest first. Each replay has one event, with all its steps. */
export const getEvents = (filter: AuditFilter, before?: string) =>
    get<{ next: string | null; events: AuditEvent[] }>("api/v1/dlq/events", { ...filter, newestFirst: true, records: !!filter.dlqId, before, limit: LIST })

/** What the server knows without its database. */
export interface ServerStatus {
    uptime: number
    memory: { rss: number }
    database: { poolSize: number; idleConnections: number }
    connections?: number
    waitingPops?: number
    buffer: { pending: number; failed: number }
}
export const getServer = async (): Promise<ServerStatus> => {
    const [metrics, buffer] = await Promise.all([get<Omit<ServerStatus, "buffer">>("metrics"), get<ServerStatus["buffer"]>("api/v1/status/buffers")])
    return { ...metrics, buffer }
}
export interface DatabaseStatus {
    database: string
    databaseBytes?: number
    /** Age of the oldest snapshot that keeps dead rows. */
    oldestSnapshotSeconds?: number | null
    databaseCache: { cacheHitRatio: number }
    tableSizes: { table: string; totalBytes: number }[]
}
export const getDatabase = () => get<DatabaseStatus>("api/v1/analytics/postgres-stats")
/** Turns push or pop maintenance of this server on or off. */
export const setMaintenance = (kind: "push" | "pop", enabled: boolean) =>
    post(`api/v1/system/maintenance${kind === "pop" ? "/pop" : ""}`, JSON.stringify({ enabled }))
