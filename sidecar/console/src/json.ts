// Payloads are handled as JSON text. JSON.parse would round numbers beyond 2^53, reorder keys and drop duplicate ones.

const endOfString = (text: string, start: number) => {
    let i = start + 1
    while (i < text.length && text[i] !== '"') i += text[i] === "\\" ? 2 : 1
    return i + 1
}

const endOfValue = (text: string, start: number) => {
    let depth = 0
    for (let i = start; i < text.length;) {
        const c = text[i]!
        if (c === '"') {
            i = endOfString(text, i)
            if (depth === 0) return i
            continue
        }
        if (depth === 0 && /[\s,}\]]/.test(c)) return i
        if (c === "{" || c === "[") depth++
        i++
        if ((c === "}" || c === "]") && --depth === 0) return i
    }
    return text.length
}

/** Parses JSON, but returns each value of the keys `kept` as its source text. */
export function parseKeeping(text: string, ...kept: string[]): unknown {
    let result = ""
    let copied = 0
    for (let i = text.indexOf('"'); i >= 0; i = text.indexOf('"', i)) {
        const end = endOfString(text, i)
        const colon = kept.includes(text.slice(i + 1, end - 1)) ? /^\s*:\s*/.exec(text.slice(end, end + 20)) : null
        i = end
        if (colon) {
            const start = end + colon[0].length
            i = endOfValue(text, start)
            result += text.slice(copied, start) + JSON.stringify(text.slice(start, i))
            copied = i
        }
    }
    return JSON.parse(result + text.slice(copied))
}

/** Returns the type of the job whose payload begins with this text. Null if it is no job, or if the text ends before the type. */
export function jobTypeOf(text: string): string | null {
    const member = /\s*[{,]\s*("(?:[^"\\]|\\.)*")\s*:\s*/y
    for (let found = member.exec(text); found; found = member.exec(text)) {
        const start = member.lastIndex
        member.lastIndex = endOfValue(text, start)
        if (found[1] !== '"job_type"') continue
        const name = text[start] === '"' && member.lastIndex <= text.length ? JSON.parse(text.slice(start, member.lastIndex)) : null
        return name === "[REDACTED]" ? null : name
    }
    return null
}

/** Returns the arguments in the beginning of a job's payload, without the envelope. Any other payload stays as it is. */
export function argumentsOf(text: string): string {
    const key = /"payload"\s*:\s*(?=\S)/.exec(text)
    if (!key || jobTypeOf(text) === null) return text
    const start = key.index + key[0].length
    return text.slice(start, endOfValue(text, start))
}

/** Indents JSON text. Every string and number stays as it is. */
export function pretty(source: string): string {
    let result = ""
    let depth = 0
    let opened = false
    const line = () => "\n" + "  ".repeat(Math.min(depth, 40))
    for (let i = 0; i < source.length;) {
        const c = source[i]!
        const end = c === '"' ? endOfString(source, i) : i + 1
        const token = source.slice(i, end)
        i = end
        if (/^\s$/.test(token)) continue
        const closes = token === "}" || token === "]"
        if (closes) depth--
        if (closes !== opened) result += line()
        opened = token === "{" || token === "["
        if (opened) depth++
        result += token === ":" ? ": " : token
        if (token === ",") result += line()
    }
    return result
}

/** Returns the JSON object `rest` with one more key, whose value is a JSON text that stays as it is. */
export const withJson = (rest: object, key: string, json: string) => `{"${key}":${json},${JSON.stringify(rest).slice(1)}`

/** Returns the request body that pushes a message. */
export function pushBody({ payload, headers, ...names }: { queue: string; payload: string; headers?: string }): string {
    const item = withJson(names, "payload", payload)
    return `{"items":[${headers ? `${item.slice(0, -1)},"headers":${headers}}` : item}]}`
}

/** Returns why a text cannot be sent as a payload, or "". */
export function payloadProblem(text: string): string {
    if (text.includes("[REDACTED]")) return "Replace [REDACTED] with the value from its source."
    try {
        JSON.parse(text)
        return ""
    } catch (error) {
        return `This is not JSON: ${(error as Error).message}`
    }
}
