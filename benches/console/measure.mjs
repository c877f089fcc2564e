// Measures the routes and pages of the web console with the data of fill.sql, and prints tables in Markdown. run.sh
// starts it. Ends with status 1 if a page shows an error or exceeds a limit.
import { execFileSync } from "node:child_process"
import { createRequire } from "node:module"
import { setTimeout as sleep } from "node:timers/promises"

const { chromium } = createRequire(new URL("../../sidecar/console/package.json", import.meta.url))("playwright-core")
const { QUEEN_URL, PSQL, SCREENSHOTS } = process.env
const MAX_RESPONSE_BYTES = 256 * 1024
const MAX_ELEMENTS = 3000
const WATCH_SECONDS = 20

const output = (program, ...args) => execFileSync(program, args, { encoding: "utf8" }).trim()
const sql = statement => output(PSQL, "-XqAtc", statement)
const row = (...cells) => console.log(`| ${cells.join(" | ")} |`)
const whole = number => Math.round(number).toLocaleString("en")
const kB = bytes => (bytes / 1000).toFixed(1)

function table(...titles) {
    console.log()
    row(...titles)
    row("---", ...titles.slice(1).map(() => "---:"))
}

function fail(message) {
    console.error(`FAILED ${message}`)
    process.exitCode = 1
}

async function call(path, body) {
    const began = performance.now()
    const response = await fetch(new URL(path, `${QUEEN_URL}/api/v1/`),
        body && { method: "POST", body: JSON.stringify(body), headers: { "Content-Type": "application/json" } })
    const text = await response.text()
    if (!response.ok) fail(`${path}: ${response.status} ${text}`)
    return { milliseconds: performance.now() - began, bytes: Buffer.byteLength(text), json: JSON.parse(text) }
}

const { json: counted } = await call("dlq/failures?queue=orders")
const [huge, large, small] = counted.failures
const filterOf = ({ fingerprint }) => ({ queue: "orders", consumerGroup: "inventory", fingerprint })
const planOf = failure => ({ filter: filterOf(failure), reason: "orders without sku", remediation: "release 4712", maxRecords: 1_000_000 })
const partitionId = name => sql(`SELECT partition_id FROM queen.partition WHERE name = '${name}'`)
// The plan never starts, so that each run has the same dead letters.
const planId = sql("SELECT plan_id FROM queen.replay_plan WHERE expires_at > now() + '1 hour' LIMIT 1")
    || (await call("dlq/plans", planOf(large))).json.planId
const browser = await chromium.launch({ executablePath: output("sh", "-c", "command -v chromium"), args: ["--disable-gpu"] })

/** Opens a page of the console. `loaded` waits until the page has all its responses, and returns the time of the last one. */
async function open(path) {
    const page = await browser.newPage({ viewport: { width: 1380, height: 900 }, locale: "en-GB", reducedMotion: "reduce" })
    const pending = new Set()
    let lastResponseAt = performance.now()
    // The long poll for new messages does not end while there are none.
    page.on("request", request => request.url().includes("wait=") || pending.add(request))
    for (const event of ["requestfinished", "requestfailed"]) page.on(event, request => {
        if (pending.delete(request)) lastResponseAt = performance.now()
    })
    page.on("pageerror", error => fail(`${path}: ${error.message}`))
    const began = performance.now()
    await page.goto(`${QUEEN_URL}/console/${path}`)
    async function loaded() {
        do await sleep(200); while (pending.size || performance.now() - lastResponseAt < 500)
        return lastResponseAt - began
    }
    return { page, loaded }
}

const parts = {
    async routes() {
        const preview = "redacted=true&payloadChars=300&limit=100"
        const messages = `messages?from=2000-01-01T00:00:00Z&queue=orders&${preview}`
        const discard = filter => ({ filter, cause: "test", note: "dry run", dryRun: true })
        table("request", "first, ms", "repeated, ms", "kB")
        for (const [name, path, body] of [
            ["", "status/now"],
            ["100 queues", "status/queues?order=behind&limit=100"],
            ["1 hour", "analytics/history?seconds=3600"],
            ["30 days of a queue", "analytics/history?seconds=2592000&queue=orders"],
            ["", "resources/queues/orders/partitions"],
            ["by name", "resources/queues/orders/partitions?order=name&after=customer-5"],
            ["", "resources/find?prefix=customer-77"],
            ...["scheduled", "running", "retrying"].map(state => [state, `jobs?state=${state}&limit=50&redacted=true`]),
            ["scheduled in one queue", "jobs?state=scheduled&queue=reminders&limit=50&redacted=true"],
            ["", "jobs/counts"],
            ["", "jobs/find?text=timeout"],
            ["", "dlq/failures"],
            ["since a time", "dlq/failures?from=2000-01-01T00:00:00Z"],
            ["", `dlq/list?queue=orders&${preview}`],
            ["by payload", `dlq/list?queue=orders&payload=$.amount==9&${preview}`],
            ["", messages],
            ["waiting", `${messages}&status=pending`],
            ["by payload", `${messages}&where=$.order==9`],
            ["", `messages/life?partitionId=${partitionId("customer-9")}&offset=3&redacted=true`],
            ["", "messages/find?id=order-1199999"],
            ["", `messages/tail?queue=orders&${preview}`],
            ...[small, large, huge].map(failure => [`dry run of ${whole(failure.pending)}`, "dlq/plans", { ...planOf(failure), dryRun: true }]),
            [`dry run of ${whole(small.pending)}`, "dlq/discard", discard(filterOf(small))],
            [`dry run of ${whole(counted.messages)}`, "dlq/discard", discard({ queue: "orders" })],
            ["dry run", "consumer-groups/billing/queues/orders/seek", { timestamp: "2000-01-01T00:00:00Z", dryRun: true }],
            ["", `dlq/plans/${planId}/records`],
            ["", "dlq/notes", { queue: "orders", group: "inventory", fingerprint: small.fingerprint, note: "looking into it" }],
            ["", "dlq/events?newestFirst=true&records=false&limit=100"],
            ["", "/auth/me"],
        ]) {
            const first = await call(path, body)
            const repeated = []
            while (repeated.length < 3) repeated.push((await call(path, body)).milliseconds)
            const route = `\`${body ? "POST " : ""}${path.split("?")[0].replace(planId, "…")}\``
            row(name ? `${route}, ${name}` : route, whole(first.milliseconds), whole(repeated.sort((a, b) => a - b)[1]), kB(first.bytes))
        }
    },

    async pages() {
        const chosen = failure => `dead-letters?${new URLSearchParams({ row: JSON.stringify([failure.fingerprint, "orders", "inventory"]) })}`
        const scan = sql(`SELECT id FROM queen.dead_letter_record WHERE partition_id = '${partitionId("scanner-100")}'`)
        table("page", "loaded, ms", "largest response, kB", "elements", "after paging")
        for (const [name, path] of [
            ["overview", ""],
            ["queues", "queues"],
            ["queue", "queue?name=orders&range=30+d"],
            ["partitions by name", "queue?name=orders&order=name"],
            ["messages", "messages?queue=orders"],
            ["waiting messages", "messages?queue=orders&status=pending"],
            ["new messages", "messages?queue=orders&tail=1"],
            ["message", `message?partition=${partitionId("customer-9")}&offset=3`],
            ...["scheduled", "running", "retrying"].map(state => [`${state} jobs`, `jobs?show=${state}`]),
            ["scheduled job", `job?queue=reminders&id=${sql("SELECT message_id FROM queen.timers WHERE queue = 'reminders' LIMIT 1")}`],
            ["cron", "jobs?show=cron"],
            ["workers", "jobs?show=workers"],
            ["failures", "dead-letters"],
            ["small failure", chosen(small)],
            ["largest failure", chosen(huge)],
            ["plan for the largest failure", `${chosen(huge)}&plan=1`],
            ["dead letters", "dead-letters?queue=orders&show=messages"],
            ["dead letters by payload", "dead-letters?queue=orders&payload=$.amount==9"],
            ["dead letter", `dead-letter?id=${small.newestId}`],
            ["replays", "replays"],
            ["replay", `replay?id=${planId}`],
            ["audit", "audit"],
            ["server", "server"],
            ["messages with 60 MiB", "messages?queue=scans"],
            ["message of 60 MiB", `message?partition=${partitionId("scanner-100")}&offset=0`],
            ["failure with 60 MiB", "dead-letters?queue=scans"],
            ["dead letters with 60 MiB", "dead-letters?queue=scans&show=messages"],
            ["dead letter of 60 MiB", `dead-letter?id=${scan}`],
        ]) {
            const { page, loaded } = await open(path)
            const milliseconds = await loaded()
            await page.screenshot({ path: `${SCREENSHOTS}/${name.replaceAll(" ", "-")}.png`, fullPage: true })
            const elements = [await page.locator("*").count()]
            const more = page.locator("button:enabled", { hasText: "Next page" })
            while (elements.length <= 2 && await more.count()) {
                await more.click()
                await loaded()
                elements.push(await page.locator("*").count())
            }
            const bytes = await page.evaluate(() => Math.max(...performance.getEntriesByType("resource")
                .filter(entry => entry.initiatorType === "fetch").map(entry => entry.decodedBodySize)))
            row(name, whole(milliseconds), kB(bytes), whole(elements[0]), elements.length > 1 ? whole(Math.max(...elements)) : "")
            for (const problem of await page.locator(".problem").allTextContents()) fail(`${name}: ${problem}`)
            if (bytes > MAX_RESPONSE_BYTES || Math.max(...elements) > MAX_ELEMENTS) fail(`${name} is too large`)
            await page.close()
        }
    },

    /** Repeats each request of one real console 49 times, because 50 browsers would leave no processor to PostgreSQL. */
    async consoles() {
        const repeat = async request => (await fetch(request.url(), { headers: request.headers() })).arrayBuffer()
        table(`page, open for ${WATCH_SECONDS} s`, "consoles", "statements", "time in PostgreSQL, ms")
        for (const path of ["", "queue?name=orders", "messages?queue=orders"]) for (const consoles of [1, 50]) {
            const { page, loaded } = await open(path)
            await loaded()
            const copies = []
            page.on("request", request => {
                for (let copy = 1; copy < consoles; copy++) copies.push(sleep(copy * 40).then(() => repeat(request)))
            })
            sql("SELECT pg_stat_statements_reset()")
            await sleep(WATCH_SECONDS * 1000)
            await page.close()
            await Promise.all(copies)
            const figures = sql(`SELECT sum(calls), sum(total_exec_time) FROM pg_stat_statements
                                  WHERE userid = 'queen_http'::regrole AND query ~ 'queen\\.' AND query !~ '^CALL|record_counts'`)
            row(path.split("?")[0] || "overview", consoles, ...figures.split("|").map(whole))
        }
    },

    async outage() {
        sql("ALTER ROLE queen_http NOLOGIN")
        let page
        const problem = () => page.getByText(/database/i).first()
        try {
            sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'queen_http'")
            page = (await open("")).page
            await problem().waitFor({ timeout: 60_000 })
            // After a minute of errors, the console has reached its longest pause between two requests.
            await sleep(60_000)
            await page.screenshot({ path: `${SCREENSHOTS}/outage.png` })
        } finally {
            sql("ALTER ROLE queen_http LOGIN")
        }
        const began = performance.now()
        await problem().waitFor({ state: "hidden", timeout: 90_000 })
        await page.getByText("How far behind").waitFor()
        console.log(`\nThe overview has recovered ${whole((performance.now() - began) / 1000)} s after the database.`)
    },
}

const history = sql("SELECT round(pg_total_relation_size('queen.count_history') / 1e6, 1)")
console.log(`orders has ${whole(counted.messages)} dead letters of ${counted.total} failures. The history takes ${history} MB.`)
for (const [name, run] of Object.entries(parts)) if (process.argv.length === 2 || process.argv.includes(name)) await run()
await browser.close()
