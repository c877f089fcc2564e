import { view } from "../address.ts"
import { findNames } from "../api.ts"
import { visibleName } from "../format.ts"
import { useLoaded } from "../load.ts"
import { trimmed } from "../typed.ts"
import { Link } from "./basics.tsx"

const plain = (name: string) => trimmed(name).normalize().toLowerCase()

/** Returns null if a queue exists, and else the queues that may be meant. */
async function similarQueues(name: string): Promise<string[] | null> {
    const beginning = async (prefix: string) => (prefix ? (await findNames(prefix)).queues : [])
    const [exact, near, far] = await Promise.all([beginning(name), beginning(plain(name)), beginning([...plain(name)].slice(0, 3).join(""))])
    if ([...exact, ...near].includes(name)) return null
    const same = [...near, ...far].filter(queue => plain(queue) === plain(name))
    return [...new Set(same.length ? same : near.length ? near : far)]
}

/** Checks the queue of a filter that has found nothing. Returns null unless there is no such queue. */
export function useUnknownQueue(name: string | undefined, isEmpty: boolean) {
    const { data, fresh } = useLoaded(name && isEmpty ? `queues like ${name}` : null, () => similarQueues(name ?? ""))
    return name && isEmpty && fresh && data ? { headline: `There is no queue “${visibleName(name)}”`, similar: data } : null
}

export function SimilarQueues({ names }: { names: string[] }) {
    const { page, params } = view.value
    return <p class="empty">
        {names.length > 0 && <>Did you mean {names.map((queue, index) =>
            <span key={queue}>{index > 0 && " or "}<Link to={{ page, params: { ...params, queue } }}>{visibleName(queue)}</Link></span>)}? </>}
        See <Link to={{ page: "queues", params: {} }}>all queues</Link>.
    </p>
}
