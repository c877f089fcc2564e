import assert from "node:assert/strict";
import { test } from "node:test";
import * as Sentry from "@sentry/node";
import { job, once } from "queen-jobs";
import { enableSentry } from "queen-jobs/sentry";
import { BRIEF_WAIT, inTransaction, newQueue, pool, settled, until, withWorker } from "./support.js";

const events: Sentry.Event[] = [];
Sentry.init({
  dsn: "http://key@127.0.0.1/1",
  transport: () => ({
    async send([, items]) {
      for (const [{ type }, item] of items) if (type === "event") events.push(item as Sentry.Event);
      return {};
    },
    flush: async () => true,
  }),
});
enableSentry(Sentry);

test("each final failure is one event, which has nothing of another job", async () => {
  const queue = newQueue();
  let started = 0;
  const charge = job(
    { queue, name: "charge", retry: { attempts: 2, firstPause: "1ms" } },
    async ({ customer }: { customer: string; card: string }) => {
      Sentry.setUser({ id: customer });
      Sentry.setTag(customer, "yes");
      Sentry.addBreadcrumb({ category: "shop", message: customer });
      started++;
      await until("all jobs to run at once", () => started >= 3);
      if (customer !== "eve") throw new Error(`declined for ${customer}`);
    },
  );
  const customers = ["ada", "bob", "eve"];
  // An event has the lines of source around each frame, so the secret must not be in them.
  const card = newQueue();
  const ids = await charge.enqueueMany(
    pool,
    customers.map((customer) => ({ customer, card })),
  );
  Sentry.addBreadcrumb({ category: "shop", message: "before the jobs" });
  await withWorker({ jobs: [charge], unknownJobsWait: BRIEF_WAIT }, async () => {
    await settled(queue);
    ids.push(await job<string>({ queue, name: "fax" }).enqueue(pool, card));
    await settled(queue);
  });
  await Sentry.flush();

  const found = events.map(({ exception, user, tags, contexts, breadcrumbs = [] }) => ({
    error: exception?.values?.[0]?.value ?? "",
    ...{ user: user?.id, tags, job: contexts?.queen },
    breadcrumbs: breadcrumbs.filter(({ category }) => category === "shop").map(({ message }) => message),
  }));
  assert.deepEqual(
    found.sort((a, b) => a.error.localeCompare(b.error)),
    [
      ...["ada", "bob"].map((customer, index) => ({
        error: `declined for ${customer}`,
        user: customer,
        tags: { "queen.job": "charge", "queen.queue": queue, [customer]: "yes" },
        job: { id: ids[index], attempt: 2 },
        breadcrumbs: [customer],
      })),
      {
        error: "no handler for job type `fax`",
        user: undefined,
        tags: { "queen.job": "fax", "queen.queue": queue },
        job: { id: ids[3], attempt: 1 },
        breadcrumbs: [],
      },
    ],
  );
  assert.equal(new Set(events.map(({ contexts }) => contexts?.trace?.trace_id)).size, 3);
  assert.ok(!JSON.stringify(events).includes(card));
  assert.equal(Sentry.getIsolationScope().getUser()?.id, undefined);
});

test("an error after the commit is an event, but one after a rollback is a retry", async () => {
  events.length = 0;
  const queue = newQueue();
  const named = (name: string) => ({ queue, name, retry: { firstPause: "1ms" } }) as const;
  const fail = () => Promise.reject(new Error("no email"));
  const jobs = [
    job(named("complete"), (_, { complete }) => inTransaction("COMMIT", complete).then(fail)),
    job(named("source"), once((run) => inTransaction("COMMIT", run).then(fail), () => {})),
    job(named("wrapper"), (_, context) => once(pool, () => {})(undefined, context).then(fail)),
    job(named("undone"), (_, { complete, attempt }) => attempt > 1 || inTransaction("ROLLBACK", complete).then(fail)),
  ];
  for (const task of jobs) await task.enqueue(pool);
  await withWorker({ jobs }, () => settled(queue));
  await Sentry.flush();
  assert.deepEqual(events.map(({ tags }) => tags?.["queen.job"]).sort(), ["complete", "source", "wrapper"]);
});

test("what is not the SDK is a TypeError", () => {
  for (const wrong of [undefined, {}]) assert.throws(() => enableSentry(wrong as never), /needs the SDK/);
});
