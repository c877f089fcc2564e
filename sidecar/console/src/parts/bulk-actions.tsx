import { useState } from "preact/hooks"
import { bulkCommands } from "../commands.ts"
import { count, exactTime, groupName, visibleName } from "../format.ts"
import { type BulkAction, type JobFilter, changeJobs } from "../job-api.ts"
import { GIVE_UP_EFFECT, leftText } from "../job-texts.ts"
import { useLoaded } from "../load.ts"
import { readOnlyReason } from "../me.ts"
import { Facts, Show } from "./basics.tsx"
import { Confirm } from "./confirm.tsx"
import { CopyAs } from "./copy-as.tsx"

interface BulkProps {
    filter: JobFilter
    /** Reports what was changed, and loads the list again. */
    say: (text: string) => Promise<unknown>
}

/** The buttons that act on all jobs of the filter, also those on other pages. */
export function BulkActions({ filter, say, isEmpty }: BulkProps & { isEmpty: boolean }) {
    const [action, setAction] = useState<BulkAction | null>(null)
    const disabled = !!readOnlyReason() || !filter.queue
    return <>
        {!isEmpty && <p class="actions">
            {filter.state !== "waiting" && filter.state !== "running" && <button type="button" disabled={disabled} onClick={() => setAction("run")}>Run all now…</button>}
            {filter.state !== "scheduled" && filter.state !== "running" && <button type="button" disabled={disabled} onClick={() => setAction("fail")}>Give up all…</button>}
            <button type="button" disabled={disabled} onClick={() => setAction("cancel")}>Cancel all…</button>
            {!filter.queue && <small>Choose a queue to act on all jobs that match.</small>}
        </p>}
        {action && <ConfirmAll action={action} filter={filter} say={say} close={() => setAction(null)} />}
    </>
}

const DONE = { run: "due now", fail: "given up", cancel: "cancelled" }
const EFFECTS = { run: "", fail: GIVE_UP_EFFECT, cancel: "A cancel cannot be undone, and leaves no dead letter." }

function ConfirmAll({ action, filter, say, close }: BulkProps & { action: BulkAction; close: () => void }) {
    const dryRun = useLoaded(action, () => changeJobs(action, filter, { dryRun: true }))
    const [reason, setReason] = useState("")
    const command = (jobs: string) => ({ run: `Run ${jobs} now`, fail: `Give up ${jobs}`, cancel: `Cancel ${jobs}` })[action]
    const apply = async () => {
        const done = await changeJobs(action, filter, { reason: reason || undefined })
        await say(`${count(done.changed, "job")} ${done.changed === 1 ? "is" : "are"} ${DONE[action]}.${leftText(done)}`)
    }
    const { from, to } = dryRun.data?.timeSpan ?? {}
    const name = (text?: string) => text && visibleName(text)
    return <Confirm title={command(`all matching jobs of ${name(filter.queue)}`)} button={command(dryRun.data ? count(dryRun.data.changed, "job") : "jobs")}
        disabled={!dryRun.data?.changed} action={apply} close={close}>
        <Show loaded={dryRun}>{found => <p><b>The filter matches {count(found.matched, "job")}.</b>{leftText(found)}</p>}</Show>
        <Facts of={[
            ["State", filter.state ?? "any"], ["Job type", name(filter.job) ?? "any"], ["Text", name(filter.text)],
            ["Group", filter.consumerGroup ? groupName(filter.consumerGroup) : "all"], ["Partition", name(filter.partition)], ["Flow", name(filter.flowId)],
            ["From", from && exactTime(from)], ["To", to && exactTime(to)],
        ]} />
        <p>Jobs that begin to match before you confirm are included. {EFFECTS[action]}</p>
        <label>Reason, for the audit log<input value={reason} autocomplete="off" onInput={event => setReason(event.currentTarget.value)} /></label>
        <CopyAs commands={bulkCommands(action, filter, reason)} />
    </Confirm>
}
