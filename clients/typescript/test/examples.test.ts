// Runs examples/typescript and the README's examples with the packed package.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { before, test } from "node:test";
import { job } from "queen-jobs";
import { env, folder, installWithDependencies, run } from "./project.js";
import { column, PACKAGE, pool, until } from "./support.js";

const APPLICATION = "example";

/** The README leaves these to other processes. */
const RESULTS_WORKER = "void new Worker({ jobs: [count] }).run(url);";
const FLOWS_WORKER = "void new Worker({ jobs: [report] }).run(url);";

interface Program {
  /** Waits until the program has printed this. */
  prints(text: string): Promise<void>;
  signal(): void;
}

/** Runs a program, which must end without an error after `action`. Returns its output. */
async function withProgram(name: string, action: (program: Program) => Promise<unknown>): Promise<string> {
  const child = spawn(process.execPath, [`dist/${name}.js`], {
    cwd: folder,
    env: { ...env, PGAPPNAME: APPLICATION, PORT: "0" },
  });
  const closed = once(child, "close");
  const hasEnded = () => child.exitCode !== null || child.signalCode;
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (data) => (output += data));
  try {
    await action({
      async prints(text) {
        await until(text, () => output.includes(text) || child.stderr.closed);
        assert.ok(output.includes(text), output);
      },
      signal: () => child.kill("SIGTERM"),
    });
    await until("the exit", hasEnded);
    assert.deepEqual(await closed, [0, null], output);
    return output;
  } finally {
    child.kill("SIGKILL");
  }
}

/** Ends the sessions of the program, as a restart of PostgreSQL does. */
function cutConnections(): Promise<unknown> {
  const sessions = "pg_stat_activity WHERE datname = current_database() AND application_name = $1";
  return column(`SELECT pg_terminate_backend(pid, 60000) FROM ${sessions}`, APPLICATION);
}

before(() => {
  installWithDependencies(`${PACKAGE}/../../examples/typescript`);
  for (const scope of ["@opentelemetry", "@sentry"])
    symlinkSync(`${PACKAGE}/node_modules/${scope}`, `${folder}/node_modules/${scope}`);
  const readme = readFileSync(`${PACKAGE}/README.md`, "utf8");
  const blocks = Array.from(readme.matchAll(/^```ts\n(.*?)^```/gms), ([, code]) => code ?? "");
  assert.equal(blocks.length, 10);
  const [first = "", jobs, exactlyOnce, results, flows, server, hooks, integrations, tests, events] = blocks;
  const definitions = first.slice(0, first.indexOf("await "));
  const programs = {
    first: [first],
    events: [definitions, events],
    jobs: [definitions, jobs, exactlyOnce, tests],
    server: [definitions, hooks, integrations, 'await welcome.enqueue(pool, { to: "web@example.com" });', server],
    results: [
      definitions,
      results?.replace("\nconst id", `\n${RESULTS_WORKER}$&`),
      flows?.replace("\nconst flow", `\n${FLOWS_WORKER}$&`),
      "await pool.end();",
    ],
    forgetful: [
      first.replace("await pool.end();", 'process.once("SIGTERM", () => process.exit());'),
      "setInterval(() => {}, 1000);",
    ],
  };
  for (const [name, parts] of Object.entries(programs))
    writeFileSync(`${folder}/src/readme-${name}.ts`, parts.join("\n"));
  run("npm", "run", "build");
});

test("the example signs a customer up once, and its worker welcomes her and survives a restart", async () => {
  run("npm", "run", "migrate");
  run("npm", "run", "sign-up", "ada@example.com");
  assert.throws(() => run("npm", "run", "sign-up", "ada@example.com"), /duplicate key/);
  await withProgram("worker", async ({ prints, signal }) => {
    const count = () => pool.query("SELECT queen.run_schedule('reports', 'count_customers')");
    await prints("welcome, ada@example.com");
    await count();
    await prints("1 customers");
    await cutConnections();
    await pool.query("INSERT INTO customer (email) VALUES ('bob@example.com')");
    await count();
    await prints("2 customers");
    assert.match(run("npm", "run", "newsletter"), /reached 2 of 2 customers/);
    await until("the credit", async () => (await column("SELECT cents FROM credit")).length);
    signal();
  });
  assert.deepEqual(await column("SELECT count(*)::int FROM queen.messages('emails')"), [1]);
  assert.deepEqual(await column("SELECT name FROM queen.schedules"), ["count_customers"]);
  assert.match(run("npm", "test"), /pass 1\b/);
  assert.deepEqual(await column("SELECT cents FROM credit"), [500]);
});

test("the README's first program survives a restart, and ends with its worker", async () => {
  const output = await withProgram("readme-first", async ({ prints, signal }) => {
    await prints("welcome, ada@example.com");
    await cutConnections();
    await job<object>({ queue: "emails", name: "welcome" }).enqueue(pool, { to: "later@example.com" });
    await prints("welcome, later@example.com");
    signal();
  });
  assert.match(output, /INFO.*the worker stops, and waits up to 25 s.*INFO.*the worker has stopped\n$/s);
});

test("the README's result and flow work", async () => {
  await withProgram("readme-results", async ({ prints, signal }) => {
    for (const text of ["3 words", "2 texts are counted"]) await prints(text);
    signal();
  });
});

test("the README's subscriber works", async () => {
  await withProgram("readme-events", async ({ prints, signal }) => {
    await prints("order 7 is InventoryReserved");
    signal();
  });
});

test("a process that outlives its worker is told so", async () => {
  await withProgram("readme-forgetful", async ({ prints, signal }) => {
    await prints("welcome, ada@example.com");
    signal();
    await prints("has taken SIGTERM and stopped 3 s ago, but the process still runs");
    signal();
  });
});

test("the README's jobs work, also if a restart hits a client that is checked out", async () => {
  await pool.query("CREATE TABLE ledger (cents int)");
  const blocker = await pool.connect();
  await blocker.query("BEGIN; LOCK ledger");
  const output = await withProgram("readme-jobs", async ({ prints, signal }) => {
    const waiting = "SELECT 1 FROM pg_locks WHERE relation = 'ledger'::regclass AND NOT granted";
    await until("the insert", async () => (await column(waiting)).length)
      .then(cutConnections)
      .finally(() => blocker.release(true));
    await prints("booked 500");
    signal();
  });
  for (const line of ["scheduled cancelled", "welcome, test@example.com", "welcome, again@example.com"]) {
    assert.ok(output.includes(line), output);
  }
  assert.deepEqual(await column("SELECT cents FROM ledger"), [500]);
});

test("the README's worker beside a server runs its hooks, and both end at a signal", async () => {
  await withProgram("readme-server", async ({ prints, signal }) => {
    for (const text of ["welcome is from the release 2.1", "welcome, web@example.com", "welcome: done in"])
      await prints(text);
    signal();
  });
});
