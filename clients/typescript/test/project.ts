// A project outside of the checkout, in which the packed package is installed.

import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { after } from "node:test";
import { PACKAGE } from "./support.js";

export const folder = mkdtempSync(`${tmpdir()}/queen-typescript-`);
after(() => rmSync(folder, { recursive: true }));

// With this variable, a nested `node --test` would run no tests.
export const env = { ...process.env, NODE_TEST_CONTEXT: undefined };

/** Runs a program to its end. One that hangs is named, which the time limit of the whole file would not do. */
export function run(program: string, ...words: string[]): string {
  try {
    return execFileSync(program, words, { cwd: folder, env, encoding: "utf8", stdio: "pipe", timeout: 180_000 });
  } catch (error) {
    throw new Error(`${program} ${words.join(" ")}: ${error}\n${(error as { stdout: string }).stdout}`, { cause: error });
  }
}

/** Copies a project into the folder, perhaps with another package.json, and installs the package. */
export function install(project: string, manifest?: object): void {
  cpSync(project, folder, { recursive: true, filter: (path) => !path.endsWith("node_modules") });
  if (manifest) writeFileSync(`${folder}/package.json`, JSON.stringify(manifest));
  // The package is compiled already, and other tests read it.
  const tarball = run("npm", "pack", "--ignore-scripts", "--silent", PACKAGE).trim();
  // With these versions, npm finds everything in its cache.
  cpSync(`${PACKAGE}/package-lock.json`, `${folder}/package-lock.json`);
  // By default, npm repeats a request that gets no answer only after five minutes.
  const network = ["--prefer-offline", "--fetch-timeout=30000", "--no-audit", "--no-fund"];
  // On a busy machine, npm sometimes hangs after its downloads. Only that is repeated, not a failure.
  for (let attempt = 1; ; attempt++) {
    try {
      run("npm", "install", "--ignore-scripts", ...network, `./${tarball}`);
      return;
    } catch (error) {
      if (attempt === 3 || ((error as Error).cause as { code?: string }).code !== "ETIMEDOUT") throw error;
    }
  }
}
