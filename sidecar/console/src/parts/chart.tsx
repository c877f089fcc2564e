import { useEffect, useRef, useState } from "preact/hooks"
import type uPlot from "uplot"
import { change, view } from "../address.ts"
import { type Point, getHistory } from "../api.ts"
import { duration, momentName, number, time } from "../format.ts"
import { useLoaded } from "../load.ts"
import { darkSystem, theme } from "../theme.ts"
import { Link, Show } from "./basics.tsx"

const HOUR = 3600
/** The pointer selects a range of time if it moves at least this many pixels while its button is pressed. */
const SHORTEST_DRAG = 10
const RANGES: [name: string, seconds: number][] = [["1 h", HOUR], ["24 h", 24 * HOUR], ["7 d", 7 * 24 * HOUR], ["30 d", 30 * 24 * HOUR]]

/** Charts of one queue, of one group in it, or of all queues. The chosen range is in the address. */
export function History({ queue, group }: { queue?: string; group?: string }) {
    const { range = "1 h", since, until } = view.value.params
    const seconds = new Map(RANGES).get(range) ?? HOUR
    const load = () => getHistory({ queue, group, ...(since ? { from: since, to: until } : { seconds }) })
    const loaded = useLoaded(JSON.stringify([queue, group]), load, since ? 0 : 60, [range, since, until].join())
    return <section class="history">
        <nav class="tabs" aria-label="Time in the charts">
            {RANGES.map(([name]) => <Link key={name} aria-current={!since && name === range ? "true" : undefined}
                to={{ page: view.value.page, params: { ...view.value.params, range: name, since: undefined, until: undefined } }}>{name}</Link>)}
        </nav>
        <Show loaded={loaded}>{({ step, points }) => points.length < 2 ? <p class="quiet">The charts begin when the server has run for two minutes.</p> : <div class={`charts ${queue ? "small" : ""}`}>
            <Chart title="Messages a second" step={step} points={points} lines={[["in", point => point.in], ["out", point => point.out]]} />
            <Chart title="Waiting" step={step} points={points} lines={[["messages", point => point.waiting]]} />
            {queue && <>
                <Chart title="Behind" step={step} points={points} lines={[["", point => point.behind]]} format={duration} />
                <Chart title="Failures" step={step} points={points} lines={[["failed", point => point.failed], ["dead letters", point => point.deadLetters]]} />
            </>}
        </div>}</Show>
    </section>
}

interface ChartProps {
    title: string
    step: number
    points: Point[]
    /** At most two lines. Their names stand beside the newest figures. */
    lines: [name: string, value: (point: Point) => number][]
    format?: (value: number) => string
}

function Chart({ title, step, points, lines, format = number }: ChartProps) {
    const host = useRef<HTMLDivElement>(null)
    const plot = useRef<uPlot>(null)
    const data = dataOf({ step, points, lines })
    /** The place of the moment at which the user points. */
    const [pointed, setPointed] = useState<number | null>(null)
    const latest = useRef(data)
    latest.current = data
    useEffect(() => {
        const element = host.current!
        const figure = element.parentElement!
        const color = (selector: string) => getComputedStyle(figure.querySelector(selector)!).color
        const observer = new ResizeObserver(() => plot.current?.setSize({ width: element.clientWidth, height: element.clientHeight }))
        let removed = false
        // The library is a third of all script, so pages do not wait for it. The canvas would use another typeface if this one were not loaded yet.
        Promise.all([import("uplot"), document.fonts.load('13px "Source Sans 3"')]).then(([{ default: Plot }]) => {
            if (removed) return
            const axis = { stroke: () => color("figcaption"), font: '13px "Source Sans 3"', ticks: { show: false } }
            const grid = { stroke: () => getComputedStyle(figure).borderColor, width: 1 }
            plot.current = new Plot({
                width: element.clientWidth, height: element.clientHeight, legend: { show: false },
                // The same moment, or the range that the user selects, is marked in all charts.
                cursor: { sync: { key: "time" }, drag: { dist: SHORTEST_DRAG }, y: false, points: { size: 6 } },
                scales: { y: { range: (_, _min, max) => [0, Math.max(max * 1.05, 1)] } },
                axes: [{ ...axis, size: 28, grid: { show: false }, values: (_, moments, _axis, _space, increment) => moments.map(moment => momentName(moment, increment)) },
                    { ...axis, grid, size: (_, labels) => Math.max(56, ...(labels ?? []).map(label => 12 + 6 * label.length)), values: (_, values) => values.map(value => (format === duration && value % 1 ? "" : format(value))) }],
                series: [{}, ...lines.map((_, line) => ({ stroke: () => color(`.line-${line}`), width: 1.5, points: { show: false } }))],
                hooks: { setCursor: [({ cursor }) => setPointed(cursor.idx ?? null)], setSelect: [({ cursor, select, posToVal }) => {
                    const moment = (x: number) => new Date(posToVal(x, "x") * 1000).toISOString()
                    // Only the chart under the pointer has a mouse event. The others must not add entries to the browser's history.
                    if (cursor.event && select.width > 0) change({ since: moment(select.left), until: moment(select.left + select.width) })
                }] },
            }, latest.current, element)
            observer.observe(element)
        })
        return () => {
            removed = true
            observer.disconnect()
            plot.current?.destroy()
            plot.current = null
        }
    }, [])
    useEffect(() => plot.current?.setData(data), [points])
    useEffect(() => plot.current?.redraw(false), [theme.value, darkSystem.value])
    const newest = points.at(-1)!
    const moment = pointed === null ? undefined : data[0][pointed]
    const figure = (line: number) => {
        const value = moment === undefined ? lines[line]![1](newest) : data[line + 1]![pointed!]
        return value == null ? "–" : format(value)
    }
    const summary = lines.map(([name, value]) => {
        const values = points.map(value)
        return `${name} ${format(value(newest))} now, between ${format(Math.min(...values))} and ${format(Math.max(...values))}`
    }).join("; ")
    return <figure>
        <figcaption>
            <h2>{title}</h2>
            {moment && <time>{time(new Date(moment * 1000).toISOString())}</time>}
            {lines.map(([name], line) => <span key={name}><b class={`line-${line}`}>{figure(line)}</b> {name}</span>)}
        </figcaption>
        <div ref={host} role="img" aria-label={`${title}: ${summary}`} />
    </figure>
}

/** Returns the columns of the chart. A step without data gets null, so that the line has a gap. */
function dataOf({ step, points, lines }: Pick<ChartProps, "step" | "points" | "lines">): uPlot.AlignedData {
    const rows: [number, ...(number | null)[]][] = []
    for (const point of points) {
        const moment = Date.parse(point.at) / 1000
        const last = rows.at(-1)?.[0]
        if (last !== undefined && moment - last > 1.5 * step) rows.push([last + step, ...lines.map(() => null)])
        rows.push([moment, ...lines.map(([, value]) => value(point))])
    }
    return [rows.map(row => row[0]), ...lines.map((_, line) => rows.map(row => row[line + 1]!))] as uPlot.AlignedData
}
