// The routes for planned repairs, exports and requests to discard. Their types come from the OpenAPI document.
import type { Api } from "./api-types.ts"
import { type Filter, RequestError, type Selection, post, send } from "./api.ts"
import { parseKeeping } from "./json.ts"
import { withPayloadPath } from "./payload-filter.ts"

export type DeadLetterFilter = Filter & { job?: string; error?: string }
export type PlannedRepair = Api["responses"]["getReplayPlanRepair"]

const planPath = (id: string) => `api/v1/dlq/plans/${encodeURIComponent(id)}`

/** Without `redacted`, the audit log records who has read hidden values. */
export const getPlannedRepair = async (id: string, { redacted }: { redacted: boolean }): Promise<PlannedRepair> =>
    (await send(`${planPath(id)}/repair?redacted=${redacted}`)).json()

export const sendPlannedRepair = (id: string) => post(`${planPath(id)}/send-repair`, "")

/** Returns the whole payload of an open dead letter as JSON text. The audit log records the reader. */
export async function revealDeadLetter(id: string) {
    const response = await send(`api/v1/dlq/${encodeURIComponent(id)}/reveal`, { method: "POST" })
    return (parseKeeping(await response.text(), "payload") as { payload: string }).payload
}

const DISCARD_REQUESTS = "api/v1/dlq/discard-requests"

export const getDiscardRequests = async (queue: string): Promise<Api["responses"]["listDiscardRequests"]> =>
    (await send(`${DISCARD_REQUESTS}?${new URLSearchParams({ queue })}`)).json()

export const requestDiscard = (request: Selection & { cause: string; note: string }) =>
    post(DISCARD_REQUESTS, JSON.stringify(request))

export const decideDiscard = (id: string, decision: "approve" | "reject") => post(`${DISCARD_REQUESTS}/${id}/${decision}`, "")

/** More than the length of the line that ends a complete export. */
const END_LINE_BYTES = 64

/** Returns the dead letters of a filter as JSON Lines, redacted like all lists of the console. Fails unless it has them all. */
export async function exportDeadLetters({ group, ...filter }: DeadLetterFilter): Promise<{ file: Blob; records: number }> {
    const query = new URLSearchParams({ ...withPayloadPath(filter, "payload"), ...(group && { consumerGroup: group }), redacted: "true", endLine: "true" })
    const response = await send(`api/v1/dlq/export?${query}`)
    // A browser keeps a large blob on disk.
    const whole = await response.blob().catch(() => new Blob())
    const end = /(?<=^|\n)\{"complete":true,"records":(\d+)\}\n$/.exec(await whole.slice(-END_LINE_BYTES).text())
    if (!end) throw new RequestError(0, "The export has broken off, so no file was saved.")
    return { file: whole.slice(0, -end[0].length, "application/jsonl"), records: Number(end[1]) }
}
