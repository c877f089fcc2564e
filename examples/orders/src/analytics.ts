// Stores every event, in batches and in any order.

import pg from "pg";
import { Fatal, once, Subscriber } from "queen-jobs";
import { pool, queue, url } from "./database.js";

const FOREIGN_KEY_VIOLATION = "23503";

const analytics = new Subscriber({ queue, group: "analytics", ordered: false, concurrency: 2 });

analytics.onBatch(
  { type: "*", size: 100 },
  once(pool, async (events, tx) => {
    const insert = "INSERT INTO fact SELECT * FROM json_populate_recordset(NULL::fact, $1)";
    try {
      await tx.query(insert, [JSON.stringify(events)]);
    } catch (error) {
      // This needs a person. Any other error is retried for an hour.
      const isUnknown = error instanceof pg.DatabaseError && error.code === FOREIGN_KEY_VIOLATION;
      throw isUnknown ? new Fatal("unknown currency") : error;
    }
  }),
);

await analytics.run(url);
await pool.end();
