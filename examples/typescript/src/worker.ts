import { Worker } from "queen-jobs";
import { db, url } from "./database.js";
import { countCustomers, grantCredit, sendNews, sumUpNews, welcome } from "./jobs.js";

await new Worker({
  jobs: [welcome, grantCredit, sendNews, sumUpNews],
  cron: [countCustomers.cron("0 7 * * 1 Europe/Berlin", undefined, { skipIfUnfinished: true })],
}).run(url);
await db.destroy();
