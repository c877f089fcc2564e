import { job, once } from "queen-jobs";
import { z } from "zod";
import { db } from "./database.js";

export const welcome = job(
  { queue: "emails", name: "send_welcome", schema: z.object({ to: z.email() }), rate: { limit: 14, per: "1s" } },
  ({ to }) => console.log(`welcome, ${to}`),
);

// The credit commits together with the job's completion, so neither a crash nor a replay grants it twice.
export const grantCredit = job(
  { queue: "credits", name: "grant_credit", schema: z.object({ email: z.email(), cents: z.int() }) },
  once(db, (credit, tx) => tx.insertInto("credit").values(credit).execute()),
);

export const countCustomers = job({ queue: "reports", name: "count_customers" }, async () => {
  const { count } = await db.selectFrom("customer").select(db.fn.countAll().as("count")).executeTakeFirstOrThrow();
  console.log(`${count} customers`);
});

export const sendNews = job({ queue: "news", name: "send_news", schema: z.object({ to: z.email() }) }, ({ to }) =>
  console.log(`news for ${to}`),
);

export const sumUpNews = job({ queue: "reports", name: "sum_up_news", keepResult: true }, (_, { flowCounts }) => ({
  sent: flowCounts?.completed ?? 0,
  total: flowCounts?.total ?? 0,
}));
