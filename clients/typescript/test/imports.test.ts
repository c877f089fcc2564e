// The modules of the package form no circle, not even by their types.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";

const SOURCE = new URL("../src/", import.meta.url);

function importsOf(file: string): string[] {
  const source = readFileSync(new URL(file, SOURCE), "utf8");
  const imports = source.matchAll(/\b(?:from |import[ (])"(\..+?)\.js"/g);
  return Array.from(imports, ([, name]) => join(dirname(file), `${name}.ts`));
}

test("no module imports itself through others", () => {
  const checked = new Set<string>();
  function visit(file: string, path: string[]): void {
    assert.ok(!path.includes(file), `a circle of imports: ${[...path.slice(path.indexOf(file)), file].join(" -> ")}`);
    if (checked.has(file)) return;
    for (const imported of importsOf(file)) visit(imported, [...path, file]);
    checked.add(file);
  }
  for (const file of readdirSync(SOURCE, { recursive: true, encoding: "utf8" })) if (file.endsWith(".ts")) visit(file, []);
  assert.ok(importsOf("index.ts").includes("worker.ts"), "the test does not recognize imports");
});
