// Old and new code side by side, the probe, and the end of a worker.

import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { after, describe, test } from "node:test";
import { job, Worker, type WorkerOptions } from "queen-jobs";
import { z } from "zod";
import { BRIEF_WAIT, column, newQueue, pool, settled, until, url, withLogin, withWorker } from "./support.js";

const folder = mkdtempSync(`${tmpdir()}/queen-health-`);
after(() => rmSync(folder, { recursive: true }));

const forEver = () => new Promise<never>(() => {});
const codes = (queue: string) => column("SELECT error_code FROM queen.dlq($1) ORDER BY 1", queue);
const logged = (lines: string[], pattern: RegExp, times = 1) =>
  until(String(pattern), () => lines.filter((line) => pattern.test(line)).length >= times);

function gate(): { open: () => void; opened: Promise<void> } {
  const { promise: opened, resolve: open } = Promise.withResolvers<void>();
  return { open, opened };
}

/** Runs `action` beside a worker that knows the job `export`, but whose only slot is taken until `action` ends. */
async function besideBusyNewCode(queue: string, action: (id: string) => Promise<unknown>): Promise<number[]> {
  const [{ open, opened }, attempts] = [gate(), [] as number[]];
  const exporting = job({ queue, name: "export" }, (_, { attempt }) => attempts.push(attempt) && opened);
  await exporting.enqueue(pool);
  await withWorker({ jobs: [exporting], concurrency: 1 }, async () => {
    const known = async () => (await column("SELECT queen.has_handler($1, NULL, 'export', 'test')", queue))[0];
    await until("the new worker", async () => attempts.length > 0 && (await known()));
    await action(await exporting.enqueue(pool)).finally(open);
    await settled(queue);
  });
  return attempts;
}

describe("a worker", { concurrency: 4 }, () => {
  test("leaves a job of an unknown type to a live worker that knows it", async () => {
    const mail = job({ queue: newQueue(), name: "mail" }, () => {});
    const attempts = await besideBusyNewCode(mail.queue, () =>
      withWorker({ jobs: [mail], unknownJobsWait: BRIEF_WAIT }, (lines) =>
        logged(lines, /given back for 1.0 s: it waits for other code: no handler/),
      ),
    );
    assert.deepEqual([attempts, await codes(mail.queue)], [[1, 1], []]);
  });

  test("makes that job a dead letter if its wait is 0", async () => {
    const mail = job({ queue: newQueue(), name: "mail" }, () => {});
    await besideBusyNewCode(mail.queue, (id) =>
      withWorker({ jobs: [mail], unknownJobsWait: "0s" }, () =>
        until("the end", async () => (await mail.state(pool, id)) === "dead"),
      ),
    );
    assert.deepEqual(await codes(mail.queue), ["no_handler"]);
  });

  test("lets jobs wait that it does not know or cannot decode, also after a backlog", async () => {
    const mail = job({ queue: newQueue(), name: "mail", schema: z.object({ to: z.string() }) }, () => {});
    for (const type of ["mail", "export"]) {
      for (const more of [{}, { enqueued_at_ms: 1 }]) {
        await pool.query("SELECT queen.push($1, $2)", [mail.queue, { job_type: type, payload: {}, ...more }]);
      }
    }
    const log = await withWorker({ jobs: [mail], unknownJobsWait: "1h" }, (lines) => logged(lines, /^job /, 4));
    for (const reason of ["no handler", "decode error"])
      assert.match(log, new RegExp(`given back for 10.0 s: .*${reason}`));
    assert.deepEqual(await codes(mail.queue), []);
    await pool.query("SELECT queen.run_jobs_now($1)", [{ queue: mail.queue }]);
    await withWorker({ jobs: [mail], unknownJobsWait: "1ms" }, () => settled(mail.queue));
    assert.deepEqual(await codes(mail.queue), ["decode_error", "decode_error", "no_handler", "no_handler"]);
  });

  test("leaves a job with a further argument to the code that has it, and logs no value", async () => {
    const [queue, seen] = [newQueue(), [] as unknown[]];
    const version = (schema: z.ZodType) => job({ queue, name: "mail", schema }, (all) => seen.push(all));
    const [older, newer] = [version(z.object({ to: z.string() })), version(z.object({ to: z.string(), cc: z.string() }))];
    await newer.enqueue(pool, { to: "a", cc: "sesame" });
    const log = await withWorker({ jobs: [older] }, (lines) =>
      until("its turn", () => seen.length || /waits for other code/.test(lines.join())),
    );
    assert.deepEqual(seen, []);
    assert.match(log, /^(?!.*sesame).*it waits for other code: decode error: unknown field `cc`/s);
    await pool.query("SELECT queen.run_jobs_now($1)", [{ queue }]);
    await withWorker({ jobs: [newer] }, () => settled(queue));
    assert.deepEqual([seen, await codes(queue)], [[{ to: "a", cc: "sesame" }], []]);
  });

  test("leaves it to the server to judge a schedule", async () => {
    const report = job({ queue: newQueue(), name: "report" }, () => {});
    const expressions = ["0 22-2 * * *", "0 9 * * FRI-MON", "0 9 * * * UTC+2", "CRON_TZ=Europe/Berlin 0 9 * * *"];
    const cron = expressions.map((expression) => report.cron(expression, undefined, { name: expression }));
    const stored = () => column("SELECT 1 FROM queen.schedules WHERE queue = $1", report.queue);
    await withWorker({ cron }, () => until("the schedules", async () => (await stored()).length === cron.length));
    await assert.rejects(new Worker({ cron: [report.cron("61 * * * *")] }).declare(url), /invalid cron expression/);
  });

  test("yields its schedule and its rate to newer code, and gets them back after a rollback", async () => {
    const queue = newQueue();
    const version = (limit: number): WorkerOptions => {
      const report = job({ queue, name: "report", rate: { limit, per: "1s" } }, () => {});
      return { cron: [report.cron(`${limit} 3 29 2 *`)] };
    };
    const stored = `SELECT left(cron, 1) || (options ->> 'rateLimit') FROM queen.schedules JOIN queen.queues USING (queue) WHERE queue = $1`;
    const holds = (limit: number) =>
      until(`version ${limit}`, async () => (await column(stored, queue))[0] === `${limit}${limit}`);
    await withWorker(version(1), async (lines) => {
      await holds(1);
      await withWorker(version(2), async () => {
        await logged(lines, /another worker has declared the (schedule `report`|rate of the queue .*) differently/, 2);
        await holds(2);
      });
      await logged(lines, /holds again/, 2);
      await holds(1);
    });
  });

  test("runs until its queues are empty, also of retries and follow-ups, but leaves jobs for later", async () => {
    const seen: string[] = [];
    const second = job({ queue: newQueue(), name: "second" }, () => seen.push("second"));
    const first = job({ queue: newQueue(), name: "first", retry: { firstPause: "600ms" } }, async (_, { attempt }) => {
      seen.push("first");
      if (attempt === 1) throw new Error("once more");
      await second.enqueue(pool);
    });
    await first.enqueue(pool);
    await second.enqueue(pool, undefined, { delay: "1h" });
    const log = await withWorker({ jobs: [first, second], untilEmpty: true }, forEver);
    assert.deepEqual(seen, ["first", "first", "second"]);
    assert.match(log, /the worker stops, and waits up to 25 s for 0 jobs\nthe worker has stopped$/);
  });

  test("does not take a queue that it cannot read for empty", async () => {
    const task = job({ queue: newQueue(), name: "task" }, () => {});
    await withLogin([], async (login) => {
      const log = await withWorker(
        { jobs: [task], untilEmpty: true },
        (lines) => logged(lines, /cannot read/, 2),
        login,
      );
      assert.match(log, /cannot read.*cannot read/s);
    });
  });

  test("stops touching its health file while all places are stuck", async () => {
    const [{ open, opened }, healthFile] = [gate(), `${folder}/stuck`];
    let isRunning = false;
    const task = job({ queue: newQueue(), name: "task" }, () => {
      isRunning = true;
      return opened;
    });
    // The file of a healthy worker is the clock.
    const clock = { jobs: [job({ queue: newQueue(), name: "idle" }, () => {})], healthFile: `${folder}/clock` };
    const id = await task.enqueue(pool);
    const log = await withWorker({ jobs: [task], concurrency: 1, lease: "15s", healthFile }, async (lines) => {
      await until("the start", () => isRunning);
      await task.cancel(pool, id);
      await logged(lines, /all 1 places are stuck/);
      rmSync(healthFile);
      await withWorker(clock, async () => {
        await until("the clock", () => existsSync(clock.healthFile));
        for (const _ of [1, 2]) {
          const before = statSync(clock.healthFile).mtimeMs;
          await until("a touch", () => statSync(clock.healthFile).mtimeMs > before);
        }
      });
      const hasHandler = async () =>
        (await column("SELECT queen.has_handler($1, NULL, 'task', 'test')", task.queue))[0];
      await until("the report", async () => !(await hasHandler()));
      assert.ok(!existsSync(healthFile));
      open();
      await until("the file", () => existsSync(healthFile));
    });
    assert.deepEqual([log.match(/are stuck/g)?.length, existsSync(healthFile)], [1, false]);
  });

  test("removes an old health file, and creates none while it waits for the database", async (t) => {
    const [task, healthFile] = [job({ queue: newQueue(), name: "task" }, () => {}), `${folder}/waiting`];
    const silent = createServer((socket) => socket.on("error", () => {}).resume()).listen(0, "127.0.0.1");
    t.after(() => silent.close());
    await once(silent, "listening");
    writeFileSync(healthFile, "");
    const staysAway = async () => {
      await once(silent, "connection");
      assert.ok(!existsSync(healthFile));
    };
    const login = `host=127.0.0.1 port=${(silent.address() as AddressInfo).port} user=nobody`;
    assert.match(await withWorker({ jobs: [task], healthFile }, staysAway, login), /the worker has stopped$/);
    assert.ok(!existsSync(healthFile));
  });

  test("does not start with a health file that it cannot write", async () => {
    const task = job({ queue: newQueue(), name: "task" }, () => {});
    for (const healthFile of [`${folder}/missing/file`, folder]) {
      await assert.rejects(
        new Worker({ jobs: [task], healthFile }).run(url),
        /cannot write `healthFile`.*queen-health/,
      );
    }
  });
});
