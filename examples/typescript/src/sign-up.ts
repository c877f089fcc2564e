import { signUp } from "./customers.js";
import { db } from "./database.js";

await db.transaction().execute((tx) => signUp(tx, process.argv[2]));
await db.destroy();
