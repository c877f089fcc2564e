/** Draws a bar for a progress that is a number up to 100, has `percent`, or has `done` and `total`. */
export function ProgressBar({ of: json }: { of: string }) {
    const value = (key: string) => Number(new RegExp(`"${key}": ?([\\d.]+)`).exec(json)?.[1])
    const part = [Number(json) / 100, value("percent") / 100, value("done") / value("total")].find(share => share >= 0 && share <= 1)
    return part === undefined ? null : <span class="shares" role="progressbar" aria-label="Progress" aria-valuenow={Math.round(100 * part)}>
        <i class="completed" style={{ "--part": String(part) }} />
    </span>
}
