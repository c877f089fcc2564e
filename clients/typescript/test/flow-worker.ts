// The worker for "A flow" in tests/workers/README.md.

import { existsSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import pg from "pg";
import { Deferred, Fatal, flowMembers, type JobContext, job, sealFlow, Worker } from "queen-jobs";

const settings: { database: string; folder: string; lease: number; next: string } = JSON.parse(
  process.env.WORKER_SETTINGS ?? "",
);

const PAUSE_MS = 500;
const PAUSE = `${PAUSE_MS}ms` as const;
const common = { keepResult: true, retry: { attempts: 100, firstPause: PAUSE, maxPause: PAUSE } } as const;

const pool = new pg.Pool({ connectionString: settings.database });
pool.on("error", () => {});
pool.on("connect", (client) => client.on("error", () => {}));

type Member = { kind: string; n: number; answer?: string };

const answerIn = (language: string) =>
  job<{ n: number }, [string, number]>({ ...common, queue: `answers.${language}`, name: "answer" });
const ask = answerIn(settings.next);
const member = job({ ...common, queue: "members.typescript", name: "member" }, perform);
const report = job({ ...common, queue: "reports", name: "report" }, (_, { flowCounts }) => flowCounts);

async function spawn(n: number, { flowId: flow, complete }: JobContext): Promise<void> {
  const client = await pool.connect();
  try {
    await client.query("BEGIN");
    const answer = await ask.enqueue(client, { n }, { flow });
    await member.enqueueMany(client, Array(3).fill({ kind: "read", n, answer }), { flow });
    await complete(client, n);
    await client.query("COMMIT");
    client.release();
  } catch (error) {
    client.release(true);
    throw error;
  }
}

async function perform({ kind, n, answer = "" }: Member, context: JobContext): Promise<number> {
  if (kind === "die") throw new Fatal("it dies");
  if (kind === "rest") throw new Deferred("it rests", { delay: "1d" });
  if (kind === "spawn") await spawn(n, context);
  if (kind === "gate") {
    writeFileSync(`${settings.folder}/typescript`, "");
    while (!existsSync(`${settings.folder}/gate`)) await sleep(PAUSE_MS);
  }
  if (kind === "read") {
    const result = await ask.result(pool, answer);
    if (result.state === "waiting" || result.state === "running") throw new Deferred("no answer yet", { delay: PAUSE });
    if (!result.hasValue || !isDeepStrictEqual(result.value, [`${settings.next} €`, n])) {
      throw new Fatal(`a wrong answer: ${JSON.stringify(result)}`);
    }
  }
  return n;
}

function dieOnce(name: string): void {
  if (existsSync(`${settings.folder}/${name}`)) return;
  writeFileSync(`${settings.folder}/${name}`, "");
  throw new Fatal(name);
}

const steps = { queue: "steps", keepResult: true } as const;
const square = job({ ...steps, name: "square" }, ({ n }: { n: number }) => {
  if (n === 2) dieOnce("square");
  return n * n;
});
const total = job({ ...steps, name: "total" }, async (_: object, { id }) => {
  dieOnce("total");
  return (await flowMembers<number>(pool, id)).reduce((sum, { value }) => sum + value, 0);
});
const step = job({ ...steps, name: "step" }, async ({ name }: { name: string }, { id, flowCounts }) => {
  dieOnce(name);
  const before = flowCounts ? await flowMembers<string>(pool, id) : [];
  return [...before.map(({ value }) => value), name].join(" ");
});
const begin = job({ ...steps, name: "begin" }, async ({ is_chain: isChain }: { is_chain: boolean }) => {
  const then = { stopOnFailure: true };
  const flow = await (isChain ? step.openFlow(pool, { name: "mail" }, then) : total.openFlow(pool, {}, then));
  if (isChain) {
    const ship = await step.openFlow(pool, { name: "ship" }, { ...then, flow });
    await step.enqueue(pool, { name: "charge" }, { flow: ship });
    await sealFlow(pool, ship);
  } else {
    await square.enqueueMany(pool, [{ n: 1 }, { n: 2 }, { n: 3 }], { flow });
  }
  await sealFlow(pool, flow);
  return flow;
});

const jobs = [
  member,
  report,
  square,
  total,
  step,
  begin,
  answerIn("typescript").handle(({ n }) => ["typescript €", n]),
];
await new Worker({ jobs, lease: `${settings.lease}s` }).run(settings.database);
await pool.end();
