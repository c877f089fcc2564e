// Two versions of an application, for "Deployments" in tests/workers/README.md. It uses only what the previous release has.

import { writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { type Context, job, Worker } from "queen-jobs";
import { z } from "zod";

const settings: {
  database: string;
  lease: number | null;
  grace: number | null;
  concurrency: number | null;
  code: 1 | 2;
  unknown_jobs_wait?: number;
  rate?: [limit: number, seconds: number];
  cron?: string;
} = JSON.parse(process.env.WORKER_SETTINGS ?? "");

async function perform({ id, ms }: { id: string; ms?: number }, { attempt, signal }: Context): Promise<void> {
  const report = (event: string) => writeSync(1, `${JSON.stringify({ event, id, attempt, pid: process.pid })}\n`);
  report("start");
  try {
    if (ms !== undefined) await sleep(ms, null, { signal });
  } catch (error) {
    report("interrupted");
    throw error;
  }
  report("done");
}

const { code, cron, unknown_jobs_wait: wait } = settings;
const queue = "shop";
const rate = settings.rate && ({ limit: settings.rate[0], per: `${settings.rate[1]}s` } as const);
const work = z.object({ id: z.string(), ms: z.number() });
const to = code === 1 ? z.string() : z.string().nullish();

const mail = job({ queue, name: "mail", rate, schema: work.extend({ to }) }, perform);
const oldRefund = job({ queue, name: "refund", schema: z.object({ id: z.string() }) }, ({ id }, context) =>
  perform({ id: `${id}: all` }, context),
);
const partial = z.object({ id: z.string(), cents: z.number().nullish() });
const newRefund = job({ queue, name: "refund", schema: partial }, ({ id, cents }, context) =>
  perform({ id: `${id}: ${cents ?? "all"}` }, context),
);
const exporting = job({ queue, name: "export", schema: work }, perform);
const tick = job({ queue, name: "tick", schema: z.object({ code: z.number() }) }, (payload, context) =>
  perform({ id: `tick ${payload.code}` }, context),
);

await new Worker({
  jobs: code === 1 ? [mail, tick, oldRefund] : [mail, tick, newRefund, exporting],
  cron: cron === undefined ? [] : [tick.cron(cron, { code })],
  lease: settings.lease === null ? undefined : `${settings.lease}s`,
  grace: settings.grace === null ? undefined : `${settings.grace}s`,
  concurrency: settings.concurrency ?? undefined,
  unknownJobsWait: wait === undefined ? undefined : `${wait}s`,
}).run(settings.database);
