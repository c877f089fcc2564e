import { useState } from "preact/hooks"
import { type OptionSchema, type QueueOptions, configure, getOptionSchemas } from "../api.ts"
import { configureCommands } from "../commands.ts"
import { count, visible } from "../format.ts"
import { type Reload, useLoaded } from "../load.ts"
import { readOnlyReason } from "../me.ts"
import { trimmed, typedDecimal, typedInteger } from "../typed.ts"
import { Problem, Show } from "./basics.tsx"
import { CopyAs } from "./copy-as.tsx"

const SECTIONS: Record<string, string[]> = {
    People: ["owner", "runbook", "severity", "requireApproval"],
    Retries: ["retryLimit", "retryDelay", "retryBackoff", "retryMaxDelay", "retryJitter", "maxElapsedSeconds", "maxDeliveries", "deadlines"],
    Limits: ["concurrency", "partitionConcurrency", "rateLimit", "ratePeriodSeconds"],
    "Dead letters": ["deadLetterQueue", "dlqAfterMaxRetries", "deadLetterTo", "deadLetterPayload", "redactionAllow", "deadLetterRules", "autoPauseCount", "autoPauseSeconds"],
    Retention: ["retentionEnabled", "retentionSeconds", "completedRetentionSeconds", "maxWaitTimeSeconds"],
}
/** Sentences of the API's description that are only about JSON, and options that exist for clients of Queen MQ. */
const ABOUT_JSON = /\.? ?(A number may be sent as a string|null sets the default)/g
const WITHOUT_EFFECT = /without effect/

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
    const known = Object.keys(schemas).filter(name => name in options && !WITHOUT_EFFECT.test(schemas[name]!.description))
    const sections = Object.entries({ ...SECTIONS, Delivery: known.filter(name => !Object.values(SECTIONS).flat().includes(name)) })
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
        {sections.map(([title, names]) => <fieldset key={title}>
            <legend>{title}</legend>
            {title === "Retries" && <p class="quiet">Workers of the job libraries count attempts and choose pauses themselves, so retryLimit and the delays do not apply to their jobs.</p>}
            {names.filter(name => known.includes(name)).map(name => <OptionField key={name} name={name} schema={schemas[name]!}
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
    const explanation = schema.description.replaceAll(ABOUT_JSON, "")
    const field = { value: text, onInput: (event: { currentTarget: { value: string } }) => change(event.currentTarget.value), "aria-describedby": `about-${name}` }
    const choices = schema.type.includes("boolean") ? ["true", "false"] : schema.enum?.filter(value => value !== null)
    return <label>
        {name}
        {choices ? <select {...field}>{choices.map(choice => <option key={choice}>{choice}</option>)}</select>
            : schema.type.includes("array") ? <textarea class="mono" rows={2} spellcheck={false} {...field} />
            : schema.type.includes("string") ? <input {...field} />
            // A field of the type number would drop the comma of 1,5 and read 604.000 as 604.
            : <input required inputMode="decimal" {...field} />}
        <small id={`about-${name}`}>{explanation}.{schema.default !== undefined && schema.default !== "" && ` Default: ${textOf(schema.default)}.`}</small>
    </label>
}
