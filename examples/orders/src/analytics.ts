// Stores every event, in batches and in any order.

import { Subscriber } from "queen-jobs";
import { pool, queue, transaction, url } from "./database.js";

const analytics = new Subscriber({ queue, group: "analytics", ordered: false, concurrency: 2 });

analytics.onBatch({ type: "*", size: 100, retry: { attempts: 2 } }, (events, { firstTime, complete }) =>
  transaction(async (client) => {
    const insert = "INSERT INTO fact SELECT * FROM json_populate_recordset(NULL::fact, $1)";
    if (await firstTime(client)) await client.query(insert, [JSON.stringify(events)]);
    await complete(client);
  }),
);

await analytics.run(url);
await pool.end();
