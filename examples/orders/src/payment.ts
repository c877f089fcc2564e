// Charges each order whose goods are reserved.

import { once, publish, Subscriber } from "queen-jobs";
import { z } from "zod";
import { pool, queue, url } from "./database.js";

const payment = new Subscriber({ queue, group: "payment" });

const schema = z.object({ order: z.number(), cents: z.number() });

payment.on(
  { type: "InventoryReserved", schema },
  once(pool, async ({ order, cents }, tx, { id }) => {
    await tx.query("INSERT INTO handled VALUES ('payment', $1)", [id]);
    await tx.query("INSERT INTO charge VALUES ($1, $2)", [order, cents]);
    await publish(tx, queue, { type: "PaymentAuthorized", order }, { key: order });
  }),
);

await payment.run(url);
await pool.end();
