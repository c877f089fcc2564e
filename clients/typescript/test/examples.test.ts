// Installs the packed package outside of the checkout, and runs examples/typescript and the README's examples with it.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { after, before, test } from "node:test";
import { column, PACKAGE, pool, until } from "./support.js";

const folder = mkdtempSync(`${tmpdir()}/queen-typescript-`);
after(() => rmSync(folder, { recursive: true }));

// With this variable, a nested `node --test` would run no tests.
const { NODE_TEST_CONTEXT: _, ...env } = process.env;

function run(program: string, ...words: string[]): string {
  try {
    return execFileSync(program, words, { cwd: folder, env, encoding: "utf8", stdio: "pipe" });
  } catch (error) {
    throw new Error(`${error}\n${(error as { stdout: string }).stdout}`);
  }
}

/** Runs a program, and sends it SIGTERM after each of these outputs. Returns all of its output. */
async function runAndStop(program: string, ...outputs: string[]): Promise<string> {
  const child = spawn(process.execPath, [program], { cwd: folder, env });
  const closed = once(child, "close");
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (data) => (output += data));
  try {
    for (const expected of outputs) {
      await until(expected, () => output.includes(expected) || child.exitCode !== null);
      child.kill("SIGTERM");
    }
    await until("the exit", () => child.exitCode !== null || child.signalCode);
    assert.deepEqual(await closed, [0, null], output);
    return output;
  } finally {
    child.kill("SIGKILL");
  }
}

before(() => {
  cpSync(`${PACKAGE}/../../examples/typescript`, folder, {
    recursive: true,
    filter: (path) => !path.endsWith("node_modules"),
  });
  // The package is compiled already, and other tests read it.
  const tarball = run("npm", "pack", "--ignore-scripts", "--silent", PACKAGE).trim();
  // With these versions, npm finds everything in its cache.
  cpSync(`${PACKAGE}/package-lock.json`, `${folder}/package-lock.json`);
  run("npm", "install", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund", `./${tarball}`);
  const blocks = readFileSync(`${PACKAGE}/README.md`, "utf8").matchAll(/^```ts\n(.*?)^```/gms);
  writeFileSync(`${folder}/src/readme.ts`, Array.from(blocks, ([, code]) => code).join("\n"));
  run("npm", "run", "build");
});

test("the example signs a customer up once, and its worker welcomes her", async () => {
  run("npm", "run", "migrate");
  run("npm", "run", "sign-up", "ada@example.com");
  assert.throws(() => run("npm", "run", "sign-up", "ada@example.com"), /duplicate key/);
  await runAndStop("dist/worker.js", "welcome, ada@example.com");
  assert.deepEqual(await column("SELECT count(*)::int FROM queen.messages('emails')"), [1]);
  assert.deepEqual(await column("SELECT name FROM queen.schedules"), ["count_customers"]);
  assert.match(run("npm", "test"), /pass 1\b/);
});

test("the examples of the README work", async () => {
  await pool.query("CREATE TABLE ledger (cents int)");
  const output = await runAndStop("dist/readme.js", "welcome, ada@example.com", "booked 500");
  for (const line of ["scheduled cancelled", "welcome, test@example.com", "welcome, again@example.com"]) {
    assert.ok(output.includes(line), output);
  }
  assert.deepEqual(await column("SELECT cents FROM ledger"), [500]);
});
