// Charges each order whose goods are reserved.

import { publish, Subscriber } from "queen-jobs";
import { z } from "zod";
import { pool, queue, transaction, url } from "./database.js";

const payment = new Subscriber({ queue, group: "payment" });

const schema = z.object({ order: z.number(), cents: z.number() });

payment.on({ type: "InventoryReserved", schema }, ({ order, cents }, { id, firstTime, complete }) =>
  transaction(async (client) => {
    await client.query("INSERT INTO handled VALUES ('payment', $1)", [id]);
    if (await firstTime(client)) {
      await client.query("INSERT INTO charge VALUES ($1, $2)", [order, cents]);
      await publish(client, queue, { type: "PaymentAuthorized", order }, { key: order });
    }
    await complete(client);
  }),
);

await payment.run(url);
await pool.end();
