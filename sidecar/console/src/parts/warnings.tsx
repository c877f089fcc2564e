import { useEffect, useRef } from "preact/hooks"
import { warningsOfChanges } from "../api.ts"
import { sentence } from "../format.ts"

/** What consumer groups will repeat, skip or lack, as a dry run has found. */
export const Warnings = ({ of }: { of?: string[] }) =>
    <>{of?.map(warning => <p key={warning} class="notice" role="status">{sentence(warning)}</p>)}</>

/** The same for the changes that were made. Their forms are closed by now, so this stays on all pages until it is dismissed. */
export function WarningsOfChanges() {
    const warnings = warningsOfChanges.value
    const box = useRef<HTMLDivElement>(null)
    useEffect(() => { box.current?.scrollIntoView({ block: "nearest" }) }, [warnings])
    return warnings.length === 0 ? null : <div ref={box} class="notice" role="alert">
        <div><b>Warnings about your changes</b>{warnings.map(warning => <div key={warning}>{sentence(warning)}</div>)}</div>
        <button type="button" onClick={() => { warningsOfChanges.value = [] }}>Dismiss</button>
    </div>
}
