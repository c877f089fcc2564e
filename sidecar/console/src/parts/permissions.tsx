import { getGrants } from "../api.ts"
import { groupName, visibleName } from "../format.ts"
import { useLoaded } from "../load.ts"
import { person } from "../people.ts"
import { At, Show } from "./basics.tsx"

/** Shows who may use a queue. */
export function Permissions({ queue }: { queue: string }) {
    const loaded = useLoaded(queue, () => getGrants(queue), 30)
    return <section>
        <h2>Permissions</h2>
        <Show loaded={loaded}>{({ grants }) => grants.length === 0 ? <p>No service has a permission of its own for this queue. <code>queen.grant</code> gives one.</p> : <table>
            <thead><tr><th scope="col">Service</th><th scope="col">May</th><th scope="col">Applies to</th><th scope="col" class="n">Granted</th></tr></thead>
            <tbody>{grants.map(grant => <tr key={JSON.stringify(grant)}>
                <td class="first"><b>{visibleName(grant.role)}</b></td>
                <td class="second">{grant.privilege}{grant.consumerGroup && `${grant.privilege === "manage" ? "" : " as"} ${grant.consumerGroup === "*" ? "any group" : groupName(grant.consumerGroup)}`}</td>
                <td class="first-right">{visibleName(grant.queue)}</td>
                <td class="n second-right"><At at={grant.grantedAt} /> by {person(grant.grantedBy)}</td>
            </tr>)}</tbody>
        </table>}</Show>
        <p class="quiet">Roles such as <code>queen_producer</code> and <code>queen_consumer</code>, and tokens that name no service, apply to every queue.</p>
    </section>
}
