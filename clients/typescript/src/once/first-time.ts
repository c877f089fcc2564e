// Runs `firstTime` for a worker's functions.

import { fetchText } from "../drivers/database.js";
import type { Query } from "../drivers/driver.js";
import { JobError } from "../errors.js";
import type { Marks } from "../worker/message.js";
import { ASSIGN_ID } from "./statements.js";

/** Records nothing unless it shares its transaction with an earlier statement. That test works with any driver or pool. */
const COUNT_NEW = `SELECT CASE WHEN pg_current_xact_id_if_assigned()::text = $4::text THEN (
    SELECT (count(*) FILTER (WHERE queen.process_once($1::text, id::uuid, consumer_group => $3::text)))::text
    FROM unnest(string_to_array($2::text, ',')) id
  ) ELSE 'none' END AS result`;

export async function isFirstTime(query: Query, { consumer, ids }: Marks, group: string): Promise<boolean> {
  const transaction = await fetchText(query, ASSIGN_ID, []);
  const answer = await fetchText(query, COUNT_NEW, [consumer, ids.join(), group, transaction]);
  if (answer === "none") {
    throw new TypeError(
      "`firstTime` needs an open transaction, or a retry would skip the job's work. Pass the transaction of your " +
        "changes, and not a pool, or use `once`",
    );
  }
  const count = Number(answer);
  // The events then come again one by one.
  if (count > 0 && count < ids.length) throw new JobError("some events of the batch were handled before");
  return count > 0;
}
