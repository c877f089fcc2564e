import type { PlanStatus } from "../api.ts"
import { groupName, number, visibleName } from "../format.ts"

/** Warns that a replay also reaches groups whose dead letters these are not. */
export function OtherGroups({ of }: { of: PlanStatus["otherGroups"] }) {
    if (!of?.count) return null
    const names = of.sample.map(({ queue, consumerGroup }) => `${groupName(consumerGroup)} (${visibleName(queue)})`).join(", ")
    return <p class="hold">
        Also delivered to <b>{names}</b>{of.count > of.sample.length && ` and ${number(of.count - of.sample.length)} more`},
        even if already processed there. A consumer can skip it with <code>process_once</code>.
    </p>
}
