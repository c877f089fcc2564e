// Scenarios for repairs, exports and the filters of dead letters. run.mjs runs them, and passes its tools.
import { readFileSync } from "node:fs"

const { PLANNER_TOKEN, APPROVER_TOKEN, READER_TOKEN } = process.env
const TRACE = 'KeyError: total\n  File "/srv/shop/billing/invoices/render.py", line 41, in render_invoice\n    amount = order["total"]'

export function deadLetterScenarios({ address, assert, call, consume, person }) {
    /** Creates a queue in which each JSON text has failed in the group inventory, and returns its name. */
    async function failedPayloads(payloads, options = {}, failure = () => ({ error: "cents is text" })) {
        const queue = `payouts-${Math.random().toString(36).slice(2, 8)}`
        await call("configure", { queue, options })
        for (const [n, payload] of payloads.entries()) {
            await call("push", `{"items":[{"queue":"${queue}","payload":${payload}}]}`)
            await consume(queue, { status: "dlq", ...failure(n) })
        }
        return queue
    }
    const firstId = async queue => (await call(`dlq/list?queue=${queue}`)).records[0].id
    const texts = async (one, element) => (await one.page.locator(`.difference ${element}`).allTextContents()).map(line => line.replace(/\s+/g, " ").trim()).join("|")

    return {
        async "an approver sees that a replay reaches only the group that has failed"(browser) {
            const queue = await failedPayloads(['{"cents":1}'], { requireApproval: true, replayTo: "group" })
            const ledger = `pop/queue/${queue}?consumerGroup=ledger&subscriptionMode=all&autoAck=true`
            await call(ledger)
            const ada = await person(browser, PLANNER_TOKEN)
            await ada.page.goto(address(`dead-letters?queue=${queue}&show=messages&ids=all&plan=1`))
            await ada.see(`Delivered only to inventory (${queue})`)
            await ada.page.getByLabel("Deliver only to the group that has failed").uncheck()
            await ada.see(`Also delivered to ledger (${queue})`)
            // The planner's choice also overrules a queue that replays to all groups.
            await call("configure", { queue, options: { requireApproval: true, replayTo: "all" } }, APPROVER_TOKEN)
            await ada.page.reload()
            await ada.see(`Also delivered to ledger (${queue})`)
            await ada.page.getByLabel("Why did they fail?").fill("outage")
            await ada.page.getByLabel("What has fixed it?").fill("restart")
            await ada.page.getByLabel("Deliver only to the group that has failed").check()
            await ada.see(`Delivered only to inventory (${queue})`)
            await ada.check("planning-for-one-group")
            await ada.click(ada.button("Plan replay of 1 message"))
            await ada.see("Another person has to approve this.")

            const bob = await person(browser, APPROVER_TOKEN)
            await bob.page.goto(ada.page.url())
            await bob.see(`Delivered only to inventory (${queue})`)
            assert(!(await bob.page.content()).includes("Also delivered"), "the plan reaches other groups")
            await bob.leave()
            await ada.leave()
        },

        async "an approver sees what a repair changes, and one click sends it"(browser) {
            const queue = await failedPayloads(['{"payout":12345678901234567890123,"cents":"12","to":{"name":"Ada","iban":"DE02"}}'], { requireApproval: true, replayTo: "all" })
            const ledger = `pop/queue/${queue}?consumerGroup=ledger&subscriptionMode=all&autoAck=true`
            await call(ledger)
            const ada = await person(browser, PLANNER_TOKEN)
            await ada.page.goto(address(`dead-letter?id=${await firstId(queue)}&repair=1`))
            await ada.page.getByRole("textbox", { name: "Payload" }).fill('{"payout": 12345678901234567890124, "cents": 1200000, "to": {"name": "Ada", "iban": "DE02"}}')
            await ada.page.getByLabel("Reason, for the audit log").fill("cents was text")
            await ada.click(ada.button("Plan this repair"))
            await ada.see("Another person has to approve this.")

            const bob = await person(browser, APPROVER_TOKEN)
            await bob.page.goto(ada.page.url())
            await bob.see('"cents": 1200000')
            const [removed, added] = [await texts(bob, "del"), await texts(bob, "ins")]
            assert(removed === '- "payout": 12345678901234567890123,|- "cents": "12",', removed)
            assert(added === '+ "payout": 12345678901234567890124,|+ "cents": 1200000,', added)
            await bob.see(`Also delivered to ledger (${queue})`)
            await bob.check("repair-approval")
            await bob.click(bob.button("Approve this repair"))
            await bob.see("Send the approved repair")
            await bob.leave()

            await ada.click(ada.button("Send the approved repair"))
            await ada.see("1 message: 1 moved")
            const { messages } = await call(ledger)
            assert(messages.length === 1 && messages[0].data.cents === 1200000, JSON.stringify(messages))
            await ada.leave()
        },

        async "the hidden values of a repair are shown only on request, and not to readers"(browser) {
            const queue = await failedPayloads(['{"cents":1,"iban":"DE02"}'], { requireApproval: true, deadLetterPayload: "redact", redactionAllow: ["$.cents"] })
            const { planId } = await call("dlq/plans", { ids: [await firstId(queue)], reason: "wrong account", remediation: "r", repair: { cents: 1, iban: "FR76" } })
            const [eve, bob] = [await person(browser, READER_TOKEN), await person(browser, APPROVER_TOKEN)]
            for (const one of [eve, bob]) {
                await one.page.goto(address(`replay?id=${planId}`))
                await one.see("Hidden values may change, too.")
                assert(!(await one.page.content()).includes("FR76"), "the page has a hidden value")
            }
            assert(await eve.button("Show hidden values").count() === 0, "a reader is offered hidden values")
            await eve.leave()
            await bob.click(bob.button("Show hidden values"))
            await bob.see('"iban": "FR76"')
            const { events } = await call(`dlq/events?queue=${queue}&action=payload_revealed`)
            assert(events.map(event => event.actor).join() === "ada", JSON.stringify(events))
            await bob.leave()
        },

        async "dead letters are found by job type and error, and exported as listed"(browser) {
            const failures = [{ job: "send_invoice", error: TRACE }, { job: "send_invoice", error: "SMTP Timeout" }, { job: "resize", error: "timeout" }]
            const queue = await failedPayloads(['{"order":1040}', '{"order":12345678901234567890123}', '{"order":3}'], {}, n => failures[n])
            const ada = await person(browser, PLANNER_TOKEN)
            await ada.page.goto(address(`dead-letters?queue=${queue}&show=messages`))
            await ada.see("resize: timeout")
            const ids = await ada.page.locator(".records .title").allInnerTexts()
            assert(new Set(ids).size === 3, ids.join())
            await ada.check("dead-letters-list")
            await ada.click(ada.button("Change"))
            await ada.page.getByLabel("Job type").fill("send_invoice")
            await ada.page.getByLabel("Error contains").fill("timeout")
            await ada.click(ada.button("Apply"))
            await ada.see(/^1 message waits$/)
            const [download] = await Promise.all([ada.page.waitForEvent("download"), ada.click(ada.button("Export as JSON Lines"))])
            const file = readFileSync(await download.path(), "utf8")
            assert(/^\{.*"data":\{"order":12345678901234567890123\}.*\}\n$/.test(file), file)
            await ada.see("Saved 1 dead letter.")
            // A proxy can end a response early without an error.
            await ada.page.route("**/dlq/export?*", route => route.fulfill({ body: file }))
            await ada.click(ada.button("Export as JSON Lines"))
            await ada.see("The export has broken off, so no file was saved.")

            await ada.page.goto(address(`dead-letters?queue=${queue}&payload=${encodeURIComponent("order == 1040")}`))
            await ada.see("must be a JSON path")
            await ada.click(ada.page.getByRole("link", { name: "$.order == 1040" }))
            await ada.see(/^1 message waits$/)
            ada.problems.splice(0, Infinity, ...ada.problems.filter(problem => !problem.includes("400")))
            await ada.click(ada.page.locator(".records .title a"))
            const trace = await ada.page.getByRole("region", { name: "Error" }).innerText()
            assert(trace.trimEnd() === TRACE, trace)
            await ada.check("stack-trace")
            await ada.leave()
        },

        async "a text or a number in the payload filter selects only the payloads that have it"(browser) {
            const queue = await failedPayloads(['{"order":1007}', '{"lines":[{"note":"for 1007"}]}', '{"order":1008,"to":"ACME (Ltd.)"}', '{"order":1009}'])
            const ada = await person(browser, PLANNER_TOKEN)
            const search = async typed => {
                await ada.click(ada.button("Change"))
                await ada.page.getByLabel("Payload matches").fill(typed)
                await ada.click(ada.button("Apply"))
            }
            await ada.page.goto(address(`messages?queue=${queue}`))
            await search("1007")
            await ada.see("2 messages found")
            await ada.see("payload contains “1007”")
            await search('"acme (ltd"')
            await ada.see("1 message found")

            await ada.page.goto(address(`dead-letters?queue=${queue}&show=messages`))
            await ada.see("4 messages wait for a decision")
            await search("1007")
            await ada.see(/^2 messages wait$/)
            await ada.click(ada.button("Export as JSON Lines"))
            await ada.see("Saved 2 dead letters.")
            // The count is the dry run of a discard, whose selection a plan gets, too.
            await ada.see("All 2 that match")
            await ada.leave()
        },

        async "the lists show the cause of an error, also after a long text"(browser) {
            const start = "max attempts (3) exhausted after attempt 3: Error: could not sync the customer"
            const errors = [`${start}\ncaused by: Error: connect ECONNREFUSED`, `${start}\n${"an answer ".repeat(60)}\ncaused by: Error: other side closed`]
            // The overview lists ten failures, so the second must be larger than most that earlier scenarios have left.
            const queue = await failedPayloads(["1", "2", "3", "4", "5", "6"], {}, n => ({ error: errors[Math.min(n, 1)] }))
            const ada = await person(browser, PLANNER_TOKEN)
            for (const path of [`dead-letters?queue=${queue}`, `dead-letters?queue=${queue}&show=messages`]) {
                await ada.page.goto(address(path))
                await ada.see("could not sync the customer")
                const shown = await ada.page.locator("main table").first().innerText()
                assert(shown.includes("caused by: Error: connect ECONNREFUSED") && shown.includes("caused by: Error: other side closed"), shown)
            }
            await ada.check("causes")
            await ada.page.goto(address(""))
            await ada.see("other side closed")
            await ada.leave()
            await call("dlq/discard", { filter: { queue }, cause: "test", note: "later scenarios need short lists" })
        },

        async "a message that was delivered too often shows its last reported failure"(browser) {
            const queue = await failedPayloads(['{"invoice":7}'], { maxDeliveries: 1, retryLimit: 0 },
                () => ({ status: "failed", delay: 0, error: "KeyError: total", job: "invoice", traceback: TRACE }))
            assert(await consume(queue, { status: "completed" }) === 0, "the message is delivered again")
            const ada = await person(browser, PLANNER_TOKEN)
            await ada.page.goto(address(`dead-letter?id=${await firstId(queue)}`))
            await ada.see("never acknowledged")
            const shown = await ada.page.getByRole("region", { name: "Traceback" }).innerText()
            assert(shown === `Last reported failure of invoice: KeyError: total\n\n${TRACE}`, shown)
            await ada.check("last-failure")
            await ada.leave()
            await call("dlq/discard", { filter: { queue }, cause: "test", note: "later scenarios need short lists" })
        },

        async "a filter for a queue that does not exist offers the near one"(browser) {
            const queue = await failedPayloads(["1"])
            const ada = await person(browser, PLANNER_TOKEN)
            for (const typed of [`P${queue.slice(1)}`, `${queue}%20&show=messages`]) {
                await ada.page.goto(address(`dead-letters?queue=${typed}`))
                await ada.see("There is no queue")
                await ada.click(ada.page.getByRole("link", { name: queue, exact: true }))
                await ada.see("waits for a decision")
            }
            await ada.page.goto(address(`dead-letters?queue=${queue}&class=poison`))
            await ada.see("No dead letter matches this filter.")
            await ada.leave()
        },
    }
}
