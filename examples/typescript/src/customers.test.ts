import assert from "node:assert/strict";
import { after, test } from "node:test";
import { capture } from "queen-jobs/testing";
import { signUp } from "./customers.js";
import { db } from "./database.js";
import { welcome } from "./jobs.js";

after(() => db.destroy());

test("a new customer is welcomed", async () => {
  const tx = await db.startTransaction().execute();
  try {
    const jobs = await capture(() => signUp(tx, "test@example.com"));
    assert.deepEqual(jobs.of(welcome)[0].payload, { to: "test@example.com" });
    await jobs.runIn(tx);
    const credits = await tx.selectFrom("credit").select("cents").where("email", "=", "test@example.com").execute();
    assert.deepEqual(credits, [{ cents: 500 }]);
  } finally {
    await tx.rollback().execute();
  }
});
