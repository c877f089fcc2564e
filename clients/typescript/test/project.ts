// A project outside of the checkout, in which the packed package is installed.

import { execFileSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname } from "node:path";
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

/** Copies a project into the folder, and unpacks the package there. `make test-install` installs it with npm. */
export function install(project: string): void {
  cpSync(project, folder, { recursive: true, filter: (path) => !path.endsWith("node_modules") });
  writeFileSync(`${folder}/package.json`, '{"private": true}');
  // The package is compiled already, and other tests read it.
  const tarball = run("npm", "pack", "--ignore-scripts", "--silent", PACKAGE).trim();
  const installed = `${folder}/node_modules/queen-jobs`;
  mkdirSync(installed, { recursive: true });
  run("tar", "-xzf", tarball, "--strip-components=1", "-C", installed);
  const { version, dependencies } = JSON.parse(readFileSync(`${installed}/package.json`, "utf8"));
  writeFileSync(`${folder}/package.json`, JSON.stringify({ private: true, dependencies: { "queen-jobs": version } }));
  copyPackages(dependencies);
}

/** Copies packages of the checkout, with those that they need. A link would also lead to the packages of the tests. */
function copyPackages(versions: Record<string, string> = {}): void {
  for (const name of Object.keys(versions)) {
    const path = `${folder}/node_modules/${name}`;
    if (existsSync(path)) continue;
    cpSync(`${PACKAGE}/node_modules/${name}`, path, { recursive: true });
    const { dependencies, optionalDependencies } = JSON.parse(readFileSync(`${path}/package.json`, "utf8"));
    copyPackages({ ...dependencies, ...optionalDependencies });
  }
}

/**
 * Like `install`, with the project's own package.json. Its dependencies are links to those of the checkout, because
 * writing their thousands of files can take minutes while other tests keep the disk busy.
 */
export function installWithDependencies(project: string): void {
  install(project);
  const manifest = JSON.parse(readFileSync(`${project}/package.json`, "utf8"));
  Object.assign(manifest.dependencies, JSON.parse(readFileSync(`${folder}/package.json`, "utf8")).dependencies);
  writeFileSync(`${folder}/package.json`, JSON.stringify(manifest));
  for (const name of [...Object.keys({ ...manifest.dependencies, ...manifest.devDependencies }), ".bin/tsc"]) {
    const path = `${folder}/node_modules/${name}`;
    mkdirSync(dirname(path), { recursive: true });
    if (!existsSync(path)) symlinkSync(`${PACKAGE}/node_modules/${name}`, path);
  }
  // This fails unless the versions are those that the project asks for.
  run("npm", "ls", "--depth=0");
}
