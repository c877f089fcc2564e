import { visibleName } from "../format.ts"
import { viewOfKey } from "../key-api.ts"
import { Link } from "./basics.tsx"

/** The partition of all messages that were pushed without a key. */
const NO_KEY = "Default"

type Place = { queue: string | null; partition: string | null; blocksKey?: boolean }

export const hasKey = ({ partition }: Place) => !!partition && partition !== NO_KEY

export const KeyLink = ({ of: { queue, partition } }: { of: Place }) =>
    queue && partition ? <Link to={viewOfKey({ queue, partition })}>{visibleName(partition)}</Link> : null

/** The column "Key" of a list. A dead letter blocks its key until somebody decides, and a retry only delays it. */
export const KeyCell = ({ of: place, delaysKey }: { of: Place; delaysKey?: boolean }) => <td class="key-cell">{hasKey(place) && <>
    <KeyLink of={place} />
    {place.blocksKey && <> <span class="tag dead">blocks this key</span></>}
    {delaysKey && <> <span class="tag hold">delays this key</span></>}
</>}</td>
