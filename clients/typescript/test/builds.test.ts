// The package in CommonJS projects, beside its other build, and in a bundle for a runtime that is not Node.js.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { before, test } from "node:test";
import { runInNewContext } from "node:vm";
import { build } from "esbuild";
import * as esm from "queen-jobs";
import { capture } from "queen-jobs/testing";
import { folder, install, run } from "./project.js";
import { column, newQueue, PACKAGE, pool, settled, withWorker } from "./support.js";

const PROJECT = `${PACKAGE}/test/commonjs`;
const cjs: typeof esm = createRequire(import.meta.url)("queen-jobs");

// The project gets no types but the package's own. Its tools stay where `make typescript-packages` has installed them.
before(() => install(PROJECT));

function compile(options: string): void {
  const common = "--strict --target es2022 --lib es2022,dom --skipDefaultLibCheck";
  run("node", `${PROJECT}/node_modules/typescript/bin/tsc`, ...`${common} ${options}`.split(" "));
}

test("a CommonJS project compiles, and its tests pass in Jest", () => {
  compile("--module commonjs --outDir dist src/jobs.ts");
  const report = run(
    "node",
    `${PROJECT}/node_modules/jest/bin/jest.js`,
    "--json",
    "--runInBand",
    "--config",
    '{"transform": {}}',
  );
  assert.equal(JSON.parse(report).numPassedTests, 2);
});

test("TypeScript finds the types with `node16` and `bundler`", () => {
  compile("--module node16 --noEmit src/jobs.ts src/mixed.mts");
  compile("--module esnext --moduleResolution bundler --noEmit src/jobs.ts");
});

test("the two builds share their errors, but not with subclasses or each other's", () => {
  assert.notEqual(cjs.Fatal, esm.Fatal);
  class Declined extends esm.Fatal {}
  assert.ok(new cjs.Fatal("") instanceof esm.Fatal && new Declined("") instanceof cjs.Fatal);
  assert.ok(new Declined("") instanceof Declined && new cjs.PayloadError("", []) instanceof esm.PayloadError);
  assert.ok(
    new cjs.NoResultError() instanceof esm.NoResultError && new cjs.WaitTimeoutError() instanceof esm.WaitTimeoutError,
  );
  for (const other of [new cjs.JobError(""), new Error(""), null, "text"])
    assert.ok(!((other as object) instanceof esm.Fatal));
  assert.ok(!(new esm.Fatal("") instanceof Declined));
});

test("the jobs, schedules and hooks of one build work with capture and the worker of the other", async (t) => {
  const seen: string[] = [];
  t.after(esm.beforeEnqueue(({ name }) => void seen.push(name)));
  t.after(cjs.afterAttempt(({ outcome }) => seen.push(outcome)));
  const task = cjs.job({ queue: newQueue(), name: "task" }, (_, { deferrals }) => {
    throw deferrals === 0 ? new cjs.Deferred("not yet", { delay: "1ms" }) : new cjs.Fatal("never");
  });
  assert.equal((await capture(() => task.enqueue(pool))).of(task).length, 1);
  await task.enqueue(pool);
  await withWorker({ jobs: [task], cron: [task.cron("0 0 29 2 *")] }, () => settled(task.queue));
  assert.deepEqual(seen, ["task", "task", "deferred", "dead"]);
  assert.deepEqual(await column("SELECT error_code FROM queen.dlq($1)", task.queue), ["fatal"]);
});

for (const platform of ["neutral", "browser"] as const) {
  test(`a producer that is bundled for the platform ${platform} needs nothing of Node.js`, async () => {
    const contents = 'export * from "queen-jobs/producer"; export * from "queen-jobs/opentelemetry";';
    const { outputFiles } = await build({
      ...{ stdin: { contents, resolveDir: folder }, nodePaths: [`${PACKAGE}/node_modules`], mainFields: ["module"] },
      ...{ platform, bundle: true, minify: true, write: false, format: "iife", globalName: "producer" },
    });
    const producer: typeof esm = runInNewContext(`${outputFiles[0]?.text}; producer`, {
      TextEncoder,
      performance,
      setTimeout,
    });
    const task = producer.job<object>({ queue: newQueue(), name: "task" });
    await task.enqueue(pool, { n: 1 }, { delay: "1h", key: "ada", uniquePerJob: "long".repeat(200) });
    assert.deepEqual(await column("SELECT left(timer_key, 7) FROM queen.timers WHERE queue = $1", task.queue), [
      "sha256:",
    ]);
    const flow = await task.openFlow(pool, {});
    await assert.rejects(task.wait(pool, flow, { timeout: "20ms" }), esm.WaitTimeoutError);
    assert.equal(await producer.sealFlow(pool, flow), true);
  });
}

test("no lock file names a registry", () => {
  for (const project of [PACKAGE, PROJECT])
    assert.doesNotMatch(readFileSync(`${project}/package-lock.json`, "utf8"), /"resolved"/);
});
