import { trackPosition } from "../format.ts"
import { LATE_SECONDS } from "../job-texts.ts"

const TICKS: [number, string][] = [[86400, "1 d"], [3600, "1 h"], [600, "10 min"], [60, "1 min"], [10, "10 s"], [1, "1 s"], [0, "now"]]
const place = (seconds: number) => ({ "--lag": String(trackPosition(seconds)) })

/** The labels of the time axis, for the head of the table. */
export const TrackScale = () =>
    <span class="track scale">{TICKS.map(([seconds, name]) => <span key={name} style={place(seconds)}>{name}</span>)}</span>

/**
 * Shows on a logarithmic time axis how far behind a group is: the dot is now, the ring is ten minutes ago. Only the time for
 * which a message has been `due` makes it red, because a job that runs or waits for its retry is healthy.
 */
export function Track({ seconds, due, before, paused }: { seconds: number; due: number; before: number | null; paused: boolean }) {
    const kind = paused ? "hold" : due > LATE_SECONDS ? "dead" : ""
    return <span class={`track ${kind}`} aria-hidden="true">
        <i class="line" style={place(seconds)} />
        {before !== null && <i class="ring" style={place(before)} />}
        <i class="dot" style={place(seconds)} />
    </span>
}

/** Twelve bars of five minutes each. */
export function LastHour({ counts }: { counts: number[] }) {
    const bars = Array.from({ length: 12 }, (_, bar) => counts.slice(bar * 5, bar * 5 + 5).reduce((sum, n) => sum + n, 0))
    const most = Math.max(...bars, 1)
    const total = bars.reduce((sum, n) => sum + n, 0)
    return <svg class="bars" viewBox="0 0 72 24" width="72" height="24" role="img" aria-label={`${total} in the last hour`}>
        {bars.map((n, bar) => {
            const height = n ? Math.max(2, (22 * n) / most) : 1
            return <rect key={bar} class={n ? "some" : ""} x={bar * 6} y={24 - height} width="4.5" height={height} />
        })}
    </svg>
}
