import { visible } from "../format.ts"

/** Shows a stack trace line by line. A long line wraps behind its own indentation, so that frames stay apart on a phone. */
export function Traceback({ text }: { text: string }) {
    return <pre class="payload traceback" tabIndex={0} role="region" aria-label="Traceback">
        {text.trimEnd().split(/\r?\n/).map((line, index) => {
            const shown = visible(line).replace(/^\t+/, tabs => "    ".repeat(tabs.length))
            const indent = Math.min(8, shown.length - shown.trimStart().length)
            return <span key={index} style={{ "--indent": `${indent + 2}ch` }}>{shown}{"\n"}</span>
        })}
    </pre>
}
