// Runs the SQL and the programs of docs/guides/webhooks.md with the guide's logins. All endpoints are one HTTPS server on loopback.
import assert from "node:assert/strict"
import { execFile, execFileSync, spawn } from "node:child_process"
import { createHmac } from "node:crypto"
import { once } from "node:events"
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { createServer } from "node:https"
import { tmpdir } from "node:os"
import { text } from "node:stream/consumers"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"

const { PSQL = "psql" } = process.env
const PYTHON = fileURLToPath(new URL("../../target/python/bin/python", import.meta.url))
const GUIDE = readFileSync(new URL("../../docs/guides/webhooks.md", import.meta.url), "utf8")
const blocks = language => [...GUIDE.matchAll(/^```(\w+)\n(.*?)^```$/gms)].filter(block => block[1] === language).map(block => block[2])

export const GONE_FOR_GOOD = GUIDE.match(/^BEGIN;.*?^COMMIT;/ms)[0]

/** The sender reaches only loopback, and neither a retry nor a timeout comes by itself on a busy machine. */
const CHANGES = [["address.is_global", "address.is_loopback"], ["first_pause=30,", "first_pause=3600,"], ["TIMEOUT_SECONDS = 10", "TIMEOUT_SECONDS = 180"]]

/** Runs each statement in its own transaction. */
export const sql = (...statements) =>
    execFileSync(PSQL, ["-XqAt", "-v", "ON_ERROR_STOP=1", ...statements.flatMap(statement => ["-c", statement])], { encoding: "utf8" }).trim()

function writePrograms(folder) {
    const [notify, sender, button] = blocks("python")
    for (const [original] of CHANGES) assert(sender.includes(original), `the guide lacks ${original}`)
    writeFileSync(`${folder}/app.py`, notify + button)
    writeFileSync(`${folder}/unchanged_sender.py`, sender)
    writeFileSync(`${folder}/sender.py`, CHANGES.reduce((program, change) => program.replace(...change), sender))
}

async function startEndpoints(folder, { answers, accepted, requests }) {
    const certificate = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost -keyout key.pem -out cert.pem"
    execFileSync("openssl", certificate.split(" "), { cwd: folder, stdio: "pipe" })
    const server = createServer({ key: readFileSync(`${folder}/key.pem`), cert: readFileSync(`${folder}/cert.pem`) }, async (request, response) => {
        const customer = request.url.slice(1)
        const body = await text(request).catch(() => "{}")
        const event = JSON.parse(body)
        const { "x-webhook-id": id, "x-webhook-timestamp": time, "x-webhook-signature": signature } = request.headers
        const isSigned = signature === createHmac("sha256", `secret of ${customer}`).update(`${id}.${time}.${body}`).digest("hex")
        const [status, headers] = isSigned ? await answers[customer]?.(event) ?? [200] : [401]
        requests.push({ customer, id })
        if (status === 200) accepted[customer] = [...accepted[customer] ?? [], event.order]
        // No answer ever ends its body.
        if (status) response.writeHead(status, headers).write("…")
    })
    await once(server.listen(0, "127.0.0.1"), "listening")
    return server
}

/** Runs `scenario` with the customers shop-1 to shop-100. `answers` has a function for some, which returns the status and the headers. */
export async function withShop(answers, scenario) {
    const folder = mkdtempSync(`${tmpdir()}/queen-webhooks-`)
    const endpoints = { answers, accepted: {}, requests: [] }
    writePrograms(folder)
    const server = await startEndpoints(folder, endpoints)
    sql(...blocks("sql"), `INSERT INTO webhook_endpoint
        SELECT c, 'https://localhost:${server.address().port}/' || c, 'secret of ' || c FROM generate_series(1, 100) n, concat('shop-', n) c`)
    const as = login => ({ cwd: folder, env: { ...process.env, DATABASE_URL: `user=${login}`, SSL_CERT_FILE: `${folder}/cert.pem` } })
    const python = async (login, program) => (await promisify(execFile)(PYTHON, ["-c", program], as(login))).stdout
    const app = (...lines) => python("webhook_app", ["from app import *\nwith psycopg.connect(user='webhook_app') as tx:", ...lines].join("\n    "))
    const sender = spawn(PYTHON, ["-m", "queen_jobs", "sender"], { ...as("webhook_sender"), stdio: ["ignore", "ignore", "pipe"] })
    const log = text(sender.stderr)
    try {
        return await scenario({ ...endpoints, app, python })
    } catch (error) {
        log.then(console.error)
        throw error
    } finally {
        sender.kill()
        server.close().closeAllConnections()
        await log
        rmSync(folder, { recursive: true })
        // With requireDiscardApproval, open dead letters would prevent the drop.
        sql("SELECT queen.dlq_move_all('webhooks')", "SELECT queen.drop_queue('webhooks')", "DROP TABLE webhook_endpoint",
            "SELECT queen.revoke(privilege, queue, role::text, consumer_group) FROM queen.grants WHERE queue = 'webhooks'", "DROP ROLE webhook_app, webhook_sender")
    }
}
