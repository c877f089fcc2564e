// Saves pictures of the console in both themes. Arguments: the sidecar's URL, and the folder for the pictures. JWT_SECRET is
// the sidecar's secret.
import { execFileSync } from "node:child_process"
import { createHmac } from "node:crypto"
import { mkdirSync, writeFileSync } from "node:fs"
import { createRequire } from "node:module"

const { chromium } = createRequire(new URL("../../sidecar/console/package.json", import.meta.url))("playwright-core")
const [server, folder] = process.argv.slice(2)
const TIMEOUT = 180_000

const part = value => Buffer.from(JSON.stringify(value)).toString("base64url")
const claims = `${part({ alg: "HS256", typ: "JWT" })}.${part({ sub: "ada", role: "read-write" })}`
const token = `${claims}.${createHmac("sha256", process.env.JWT_SECRET).update(claims).digest("base64url")}`

const executablePath = execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim()
const browser = await chromium.launch({ executablePath, timeout: TIMEOUT })
const context = await browser.newContext({ deviceScaleFactor: 1.5, locale: "en-GB", reducedMotion: "reduce" })
context.setDefaultTimeout(TIMEOUT)
await context.addInitScript(value => sessionStorage.setItem("token", value), token)
const page = await context.newPage()
const converter = await browser.newPage()

async function save(name, height) {
    await page.setViewportSize({ width: 1180, height })
    for (const colorScheme of ["light", "dark"]) {
        await page.emulateMedia({ colorScheme })
        const png = (await page.screenshot()).toString("base64")
        // Chromium converts the picture, because WebP needs half the space of PNG.
        const webp = await converter.evaluate(async png => {
            const image = await createImageBitmap(await (await fetch(`data:image/png;base64,${png}`)).blob())
            const canvas = Object.assign(document.createElement("canvas"), { width: image.width, height: image.height })
            canvas.getContext("2d").drawImage(image, 0, 0)
            return canvas.toDataURL("image/webp", 0.9).split(",")[1]
        }, png)
        writeFileSync(`${folder}/${name}-${colorScheme}.webp`, Buffer.from(webp, "base64"))
    }
}

mkdirSync(folder, { recursive: true })
await page.goto(`${server}/console/`)
// The first rates need two samples.
await page.getByText("falling behind").waitFor()
await save("overview", 776)

await page.getByRole("link", { name: "Jobs", exact: true }).click()
await page.getByText("Traceback").first().click()
await page.getByRole("link", { name: "Retrying 3" }).waitFor()
await page.mouse.move(0, 0)
await save("jobs", 600)

await page.getByRole("link", { name: "Dead letters" }).click()
await page.getByRole("link", { name: "has no address" }).click()
await page.getByText("Newest message").waitFor()
await page.getByText("after newer ones of the same partition").waitFor()
await page.mouse.move(0, 0)
await save("dead-letters", 540)

await page.getByRole("link", { name: "Replays" }).click()
await page.getByRole("link", { name: "refunds after the outage" }).click()
await page.getByLabel("Note for the audit log").fill("I have tried a refund")
await page.getByRole("button", { name: "Approve replay" }).click()
await page.getByRole("button", { name: "Replay the first 10" }).click()
for (const text of ["First 10: 10 settled", "Replayed so far: 10 settled"]) await page.getByText(text).waitFor()
await page.getByRole("button", { name: "Replay the other 14" }).waitFor()
await page.mouse.move(0, 0)
await save("replay", 540)

await page.getByRole("row", { name: "processed" }).first().getByRole("link", { name: "refund-" }).click()
await page.getByRole("link", { name: "offset" }).click()
await page.getByText("then processed").first().waitFor()
await page.mouse.move(0, 0)
await save("message", 600)
await browser.close()
