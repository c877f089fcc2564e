import { visible } from "../format.ts"

/** Shows a stack trace line by line. A long line wraps behind its own indentation, so that frames stay apart on a phone. */
export function Traceback({ text, name = "Traceback" }: { text: string; name?: string }) {
    // biome-ignore lint/a11y/useSemanticElements lint/a11y/noNoninteractiveTabindex: the keyboard must reach a text that scrolls
    return <pre class="payload traceback" tabIndex={0} role="region" aria-label={name}>
        {text.split(/\r?\n/).map((line, index) => {
            const indent = Math.min(8, line.replaceAll("\t", "    ").search(/[^ ]|$/))
            return [index > 0 && "\n", <span key={index} style={{ "--indent": `${indent + 2}ch` }}>{visible(line)}</span>]
        })}
    </pre>
}
