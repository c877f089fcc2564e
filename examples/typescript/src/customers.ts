import type { Transaction } from "kysely";
import type { Tables } from "./database.js";
import { grantCredit, welcome } from "./jobs.js";

/** If the address is taken, the transaction rolls back, and there is no job. */
export async function signUp(tx: Transaction<Tables>, email: string): Promise<void> {
  await welcome.enqueue(tx, { to: email });
  await grantCredit.enqueue(tx, { email, cents: 500 });
  await tx.insertInto("customer").values({ email }).execute();
}
