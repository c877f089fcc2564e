import { useState } from "preact/hooks"
import { type DeadLetterFilter, exportDeadLetters } from "../dead-letter-api.ts"
import { count } from "../format.ts"

/** Saves the dead letters of a filter as a file. */
export function ExportButton({ filter }: { filter: DeadLetterFilter }) {
    const [state, setState] = useState({ isBusy: false, saved: "", problem: "" })
    const save = async () => {
        setState({ isBusy: true, saved: "", problem: "" })
        try {
            const { file, records } = await exportDeadLetters(filter)
            const link = Object.assign(document.createElement("a"), { href: URL.createObjectURL(file), download: "dead-letters.jsonl" })
            link.click()
            URL.revokeObjectURL(link.href)
            setState({ isBusy: false, saved: `Saved ${count(records, "dead letter")}.`, problem: "" })
        } catch (failure) {
            setState({ isBusy: false, saved: "", problem: (failure as Error).message })
        }
    }
    return <p class="export">
        {state.problem && <span class="dead" role="alert">{state.problem}</span>}
        <span class="quiet" role="status">{state.isBusy ? "Exporting…" : state.saved}</span>
        <button type="button" disabled={state.isBusy} onClick={save}>Export as JSON Lines</button>
    </p>
}
