import { sealFlow } from "queen-jobs";
import { db } from "./database.js";
import { sendNews, sumUpNews } from "./jobs.js";

// A flow: one job for each customer, and a last one when all of them have ended.
const id = await db.transaction().execute(async (tx) => {
  const customers = await tx.selectFrom("customer").select("email as to").execute();
  const flow = await sumUpNews.openFlow(tx, undefined, { stopOnFailure: false });
  await sendNews.enqueueMany(tx, customers, { flow });
  await sealFlow(tx, flow);
  return flow;
});

const { value } = await sumUpNews.wait(db, id, { timeout: "2m" });
console.log(`the newsletter has reached ${value.sent} of ${value.total} customers`);
await db.destroy();
