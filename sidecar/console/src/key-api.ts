// The route for the events of one key, and the addresses of the pages about keys.
import { type View, queuePath } from "./address.ts"
import type { Api } from "./api-types.ts"
import { get } from "./api.ts"

export type KeyHistory = Api["responses"]["keyHistory"]
export type KeyEvent = KeyHistory["events"][number]

export const getKeyHistory = (queue: string, partition: string, page: { after?: string; limit?: number }) =>
    get<"keyHistory">(`${queuePath(queue)}/key-history`, { partition, ...page, redacted: true })

export const viewOfKey = ({ queue, partition }: { queue: string; partition: string }): View => ({ page: "key", params: { queue, partition } })
export const viewOfDeadLetter = (id: string): View => ({ page: "dead-letter", params: { id } })
export const viewOfMessage = (partition: string, offset: number): View => ({ page: "message", params: { partition, offset: String(offset) } })
