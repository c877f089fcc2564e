import { useState } from "preact/hooks"
import { type Selection, discard } from "../api.ts"
import { discardCommands } from "../commands.ts"
import { count, failedSpan } from "../format.ts"
import { type Reload, useLoaded } from "../load.ts"
import { readOnlyReason } from "../me.ts"
import { Confirm } from "./confirm.tsx"
import { CopyAs } from "./copy-as.tsx"

const CAUSES: [string, string][] = [
    ["obsolete", "The business no longer needs its effect"],
    ["superseded", "A later message had the same effect, or reversed it"],
    ["test", "It was sent for a test"],
    ["malformed", "It cannot be read and must not be repaired"],
    ["satisfied", "Your data shows that it has already had its effect"],
    ["unlawful", "It must not be processed for legal reasons"],
]

/** Discards dead letters, after the server has counted them. */
export function DiscardButton({ selection, done }: { selection: Selection; done: Reload }) {
    const [asking, setAsking] = useState(false)
    return <>
        <button type="button" disabled={!!readOnlyReason()} onClick={() => setAsking(true)}>Discard…</button>
        {asking && <DiscardDialog selection={selection} done={done} close={() => setAsking(false)} />}
    </>
}

function DiscardDialog({ selection, done, close }: { selection: Selection; done: Reload; close: () => void }) {
    const [cause, setCause] = useState("")
    const [note, setNote] = useState("")
    const { data, error } = useLoaded(JSON.stringify(selection), () => discard({ ...selection, cause: "test", note: "dry run", dryRun: true }))
    const messages = data ? count(data.matching ?? 0, "message") : "the messages"
    const span = failedSpan(selection.filter)
    return <Confirm title={`Discard ${messages}`} button={`Discard ${messages}`} disabled={!data?.matching} close={close}
        action={async () => {
            await discard({ ...selection, cause, note })
            await done()
        }}>
        <p>They will not be replayed. They stay in the database with your decision.</p>
        {span && <p>{span}</p>}
        {error && <p class="dead">{error.text}</p>}
        <label>Cause
            <select required value={cause} onChange={event => setCause(event.currentTarget.value)}>
                <option value="">Choose a cause</option>
                {CAUSES.map(([name, meaning]) => <option key={name} value={name}>{meaning}</option>)}
            </select>
        </label>
        <label>Explanation for the audit log
            <textarea required rows={2} value={note} onInput={event => setNote(event.currentTarget.value)} />
        </label>
        <CopyAs commands={discardCommands(selection, cause, note)} />
    </Confirm>
}
