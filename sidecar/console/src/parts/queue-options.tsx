import { useState } from "preact/hooks"
import { type OptionSchema, type QueueOptions, configure, getOptionSchemas } from "../api.ts"
import { configureCommands } from "../commands.ts"
import { count, visible } from "../format.ts"
import { type Reload, useLoaded } from "../load.ts"
import { readOnlyReason } from "../me.ts"
import { trimmed, typedDecimal, typedInteger } from "../typed.ts"
import { Problem, Show } from "./basics.tsx"
import { CopyAs } from "./copy-as.tsx"

/** The sections that come first. The schemas name the section of each option. */
const FIRST_SECTIONS = ["People", "Retries", "Limits", "Dead letters", "Storage"]

/** Returns the value of an option as text in its field. */
const textOf = (value: unknown) => (typeof value === "string" ? value : JSON.stringify(value) ?? "")

/** Returns the value that the text of a field means. The server refuses other texts, and says why. */
function parsed(text: string, { type }: OptionSchema): unknown {
    if (type.includes("integer")) return typedInteger(text)
    if (type.includes("number")) return typedDecimal(text)
    if (type.includes("string")) return trimmed(text)
    try {
        return JSON.parse(text)
    } catch {
        return text
    }
}

/** Changes options of a queue. The fields and their explanations come from the server's description of its API. */
export function OptionsForm({ queue, options, reload, close }: { queue: string; options: QueueOptions; reload: Reload; close: () => void }) {
    const loaded = useLoaded("options", getOptionSchemas)
    return <Show loaded={loaded}>{schemas => <Fields {...{ queue, options, reload, close, schemas }} />}</Show>
}

function Fields({ queue, options, reload, close, schemas }: Parameters<typeof OptionsForm>[0] & { schemas: Record<string, OptionSchema> }) {
    const [changed, setChanged] = useState<Record<string, string>>({})
    const [refused, setRefused] = useState("")
    const [busy, setBusy] = useState(false)
    const known = Object.keys(schemas).filter(name => name in options && !schemas[name]!["x-without-effect"])
    const sectionOf = (name: string) => schemas[name]!["x-section"]
    const sections = [...new Set([...FIRST_SECTIONS, ...known.map(sectionOf)])]
    const changes = Object.entries(changed).filter(([name, text]) => text !== textOf(options[name]))
    const values = () => Object.fromEntries(changes.map(([name, text]) => [name, parsed(text, schemas[name]!)]))
    const save = async (event: SubmitEvent) => {
        event.preventDefault()
        setBusy(true)
        try {
            await configure(queue, values())
            await reload()
            close()
        } catch (failure) {
            setRefused((failure as Error).message)
            setBusy(false)
        }
    }
    return <form class="options" onSubmit={save}>
        {sections.map(title => <fieldset key={title}>
            <legend>{title}</legend>
            {title === "Retries" && <p class="quiet">Workers of the job libraries count attempts and choose pauses themselves, so retryLimit and the delays do not apply to their jobs.</p>}
            {known.filter(name => sectionOf(name) === title).map(name => <OptionField key={name} name={name} schema={schemas[name]!}
                text={changed[name] ?? textOf(options[name])} change={text => setChanged({ ...changed, [name]: text })} />)}
        </fieldset>)}
        <div class="save">
            {changes.length > 0 && <ul>{changes.map(([name, text]) =>
                <li key={name}><b>{name}</b> {visible(textOf(options[name])) || "empty"} → {visible(text) || "empty"}</li>)}</ul>}
            {refused && <Problem text={refused} />}
            <p class="actions">
                <button class="primary" disabled={busy || !changes.length || !!readOnlyReason()}>{changes.length ? `Save ${count(changes.length, "change")}` : "Nothing changed"}</button>
                <button type="button" data-key="Escape" onClick={close}>Back</button>
                {changes.length > 0 && <CopyAs commands={configureCommands(queue, values())} />}
                {readOnlyReason() && <small>{readOnlyReason()}</small>}
            </p>
        </div>
    </form>
}

function OptionField({ name, schema, text, change }: { name: string; schema: OptionSchema; text: string; change: (text: string) => void }) {
    const field = { value: text, onInput: (event: { currentTarget: { value: string } }) => change(event.currentTarget.value), "aria-describedby": `about-${name}` }
    const choices = schema.type.includes("boolean") ? ["true", "false"] : schema.enum?.filter(value => value !== null)
    return <label>
        {name}
        {choices ? <select {...field}>{choices.map(choice => <option key={choice}>{choice}</option>)}</select>
            : schema.type.includes("array") ? <textarea class="mono" rows={2} spellcheck={false} {...field} />
            : schema.type.includes("string") ? <input {...field} />
            // A field of the type number would drop the comma of 1,5 and read 604.000 as 604.
            : <input required inputMode="decimal" {...field} />}
        <small id={`about-${name}`}>{schema.description}.{schema["x-default"] !== undefined && schema["x-default"] !== "" && ` Default: ${textOf(schema["x-default"])}.`}</small>
    </label>
}
