// Runs examples/orders, which checks itself.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { env, folder, installWithDependencies, run } from "./project.js";
import { PACKAGE } from "./support.js";

test("four services share a queue through a kill, a poison event and a replay", () => {
  installWithDependencies(`${PACKAGE}/../../examples/orders`);
  run("npm", "run", "build");
  const others = process.env.QUEEN_LONG === "1" ? ["inventory", "payment", "notification"] : [];
  for (const first of ["analytics", ...others]) {
    const python = `${PACKAGE}/../../target/python/bin/python`;
    const story = spawnSync(python, ["story.py", "--first", first], { cwd: folder, env, encoding: "utf8" });
    assert.equal(story.status, 0, story.stdout + story.stderr);
    assert.match(story.stdout, /charges and their orders: \[1000, 1000]/);
  }
});
