// Checks the console of a router whose shard 0 is down. CONSOLE_URL is the address of a sidecar without authentication.
// DATABASE is the router's name, and QUEUE a queue of another shard whose key `blocked` is blocked.
import { execFileSync } from "node:child_process"
import { createRequire } from "node:module"

const require = createRequire(new URL("../../sidecar/console/package.json", import.meta.url))
const { chromium } = require("playwright-core")
const timeout = 180_000
const executablePath = execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim()
const args = ["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--disable-sync", "--no-first-run"]
const browser = await chromium.launch({ executablePath, timeout, args })
try {
    const page = await browser.newPage()
    page.setDefaultTimeout(timeout)
    await page.goto(`${process.env.CONSOLE_URL}/console/`)
    await page.getByText("Shard 0 cannot be reached").first().waitFor()
    await page.getByRole("banner").getByText(process.env.DATABASE, { exact: true }).waitFor()
    await page.waitForFunction(title => document.title === title, `Overview · ${process.env.DATABASE} · queen`)

    const refusal = page.waitForResponse(response => response.url().includes("dlq/failures") && response.status() === 400)
    await page.goto(`${process.env.CONSOLE_URL}/console/key?queue=${process.env.QUEUE}&partition=blocked`)
    await page.getByText("This key is blocked").waitFor()
    await (await refusal).finished()
    await page.evaluate(() => new Promise(resolve => setTimeout(resolve, 200)))
    if (await page.getByText("cannot run through a router").count()) throw new Error("the page of a key shows the router's refusal")

    await page.route("**/dlq/failures*", route => route.fulfill({ status: 400, json: { error: "another refusal" } }))
    await page.reload()
    await page.getByText("another refusal").waitFor({ timeout: 60_000 })

    await page.getByRole("link", { name: "Audit", exact: true }).click()
    await page.getByRole("button", { name: "Download" }).click()
    await page.getByText("The file would lack the entries of a shard").waitFor()
    await page.getByText("they lack the queues of shard 0").waitFor()
} finally {
    await browser.close()
}
