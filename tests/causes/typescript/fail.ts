// Jobs in TypeScript that fail. Prints what the library reports after the last attempt of each.

import { randomUUID } from "node:crypto";
import { readFile, rename } from "node:fs/promises";
import { resolve } from "node:path";
import { PrismaPg } from "@prisma/adapter-pg";
import { PrismaClient } from "@prisma/client";
import axios from "axios";
import { inArray } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { integer, pgTable, text, uuid } from "drizzle-orm/pg-core";
import { Kysely, PostgresDialect } from "kysely";
import pg from "pg";
import { z } from "zod";
import { Fatal } from "../../../clients/typescript/src/errors.js";
import { Retry } from "../../../clients/typescript/src/retry.js";
import { acknowledgment, afterError } from "../../../clients/typescript/src/worker/settlement.js";

const COLUMNS = ["id", "uuid", "snowflake", "email", "name", "cents", "sku", "file", "count", "reference", "day"] as const;
type Values = Record<(typeof COLUMNS)[number], string>;

const port = (name: string) => Number(process.env[`${name}_PORT`]);
/** One of three replicas that are down. */
const refusingPort = (v: Values) => port("REFUSING") + (Number(v.id) % 3);
const times = <T>(v: Values, make: (n: number) => T) => Array.from({ length: Number(v.count) }, (_, n) => make(n));

const login = { host: "127.0.0.1", port: port("DATABASE"), database: "shop", user: "shop", password: "shop" };
const pool = new pg.Pool(login);
const orm = drizzle(pool);
const kysely = new Kysely<Record<string, Record<string, unknown>>>({ dialect: new PostgresDialect({ pool }) });
const prisma = new PrismaClient({ adapter: new PrismaPg(login) });

const lines = pgTable("order_lines", { order_id: uuid(), sku: text(), quantity: integer() });
const shipments = pgTable("shipments", { order_id: uuid() });

const Cart = z.object({
  email: z.email(),
  lines: z.array(z.object({ sku: z.string(), quantity: z.number() })).optional(),
});

function url(v: Values, at = port("HTTP"), scheme = "http"): string {
  return `${scheme}://127.0.0.1:${at}/v1/users/${v.snowflake}/files/${encodeURIComponent(v.file)}`;
}

async function withFetch(address: string, fault = "200", timeout = 30_000): Promise<unknown> {
  const response = await fetch(address, { headers: { "X-Fault": fault }, signal: AbortSignal.timeout(timeout) });
  if (!response.ok) throw new Error(`HTTP ${response.status} from ${address}: ${await response.text()}`);
  return response.json();
}

function withAxios(address: string, fault = "200", timeout = 30_000): Promise<unknown> {
  return axios.get(address, { headers: { "X-Fault": fault }, timeout });
}

async function sendInvoice(v: Values, step: () => Promise<unknown>): Promise<void> {
  try {
    await step();
  } catch (cause) {
    throw new Error(`cannot send the invoice to ${v.email}`, { cause });
  }
}

const causes: Record<string, (v: Values) => unknown> = {
  "pg/duplicate-email": (v) => pool.query("INSERT INTO customers VALUES ($1, $2, $3)", [v.snowflake, v.email, v.name]),
  "pg/duplicate-customer-id": (v) => pool.query("INSERT INTO customers VALUES ($1, $2, $3)", [v.id, v.uuid, v.name]),
  "pg/reference-as-uuid": (v) => pool.query("SELECT FROM orders WHERE id = $1", [v.reference]),
  "pg/snowflake-as-integer": (v) => pool.query("UPDATE orders SET cents = $1 WHERE id = $2", [v.snowflake, v.uuid]),
  "pg/database-down": (v) => new pg.Client({ ...login, port: refusingPort(v) }).connect(),

  "drizzle/unknown-order": (v) => {
    const order = randomUUID();
    return orm.insert(lines).values(times(v, (n) => ({ order_id: order, sku: `${v.sku}-${n}`, quantity: 1 })));
  },
  "drizzle/zero-quantity": (v) => orm.insert(lines).values({ order_id: v.uuid, sku: `${v.sku}-B`, quantity: 0 }),
  "drizzle/missing-table": (v) => orm.select().from(shipments).where(inArray(shipments.order_id, times(v, () => randomUUID()))),

  "kysely/missing-column-phone": (v) => kysely.selectFrom("customers").select("phone").where("id", "=", v.id).execute(),
  "kysely/missing-column-locale": (v) => kysely.selectFrom("customers").select("locale").where("id", "=", v.id).execute(),
  "kysely/unknown-state": (v) => kysely.updateTable("orders").set({ state: "refunded" }).where("id", "=", v.uuid).execute(),

  "prisma/duplicate-email": (v) => prisma.customers.create({ data: { id: BigInt(v.snowflake), email: v.email, name: v.name } }),
  "prisma/customer-missing": (v) => prisma.customers.update({ where: { id: BigInt(v.snowflake) }, data: { name: v.name } }),
  "prisma/name-missing": (v) => prisma.customers.create({ data: { id: BigInt(v.snowflake), email: v.email } }),

  "fetch/service-down": (v) => withFetch(url(v, refusingPort(v))),
  "fetch/connection-reset": (v) => withFetch(url(v), "reset"),
  "fetch/self-signed-certificate": (v) => withFetch(url(v, port("TLS"), "https")),
  "fetch/redirect-loop": (v) => withFetch(url(v), "loop"),
  "fetch/slow-service": (v) => withFetch(url(v), "slow", 100),
  "fetch/html-instead-of-json": (v) => withFetch(url(v), "html"),
  "fetch/forbidden": (v) => withFetch(url(v), "403"),
  "fetch/base-url-unset": (v) => withFetch(`${process.env.SHOP_BILLING_URL}/v1/orders/${v.uuid}`),

  "axios/not-found": (v) => withAxios(url(v), "404"),
  "axios/unavailable": (v) => withAxios(url(v), "503"),
  "axios/slow-service": (v) => withAxios(url(v), "slow", 100),

  "zod/email-missing": (v) => Cart.parse({ name: v.name }),
  "zod/quantities-as-text": (v) => Cart.parse({ email: v.email, lines: times(v, (n) => ({ sku: v.sku, quantity: `${n}` })) }),

  "fs/upload-missing": (v) => readFile(resolve("uploads", v.uuid, v.file)),
  "fs/archive-is-a-file": (v) => rename("ready", resolve("values.tsv", v.day, v.file)),

  "builtin/address-undefined": (v) => JSON.parse(JSON.stringify(v)).address.city,
  "builtin/plan-undefined": (v) => JSON.parse(JSON.stringify(v)).plan.price,
  "builtin/decimal-as-bigint": (v) => BigInt((Number(v.cents) + 0.5) / 100),

  "wrapped/service-down": (v) => sendInvoice(v, () => withFetch(url(v, refusingPort(v)))),
  "wrapped/template-missing": (v) => sendInvoice(v, () => readFile(resolve("templates/invoice.html"))),
  "wrapped/rate-limit": (v) => sendInvoice(v, () => withAxios(url(v), "429")),

  "own/channel-missing": (v) => Promise.reject(new Error(`channel ${v.snowflake} not found`)),
  "own/out-of-stock": (v) => Promise.reject(new Fatal(`out of stock: ${times(v, (n) => (n ? `${v.sku}-${n}` : v.sku)).join(", ")}`)),
  "own/user-unavailable": (v) => Promise.reject(new Error(`GET https://id.example/users/${v.email.split("@")[0]} returned 503`)),

  "json-answer/rate-limit": (v) => Promise.reject(new Error(JSON.stringify({ error: "ratelimited", channel: v.reference }))),
  "json-answer/invalid-auth": (v) => Promise.reject(new Error(JSON.stringify({ error: "invalid_auth", channel: v.reference }))),
  "wrapped/number-as-cause": (v) => Promise.reject(new Error(`could not sync customer ${v.id}`, { cause: new RangeError("7") })),
};

const rows = (await readFile("values.tsv", "utf8"))
  .trimEnd()
  .split("\n")
  .map((line) => Object.fromEntries(line.split("\t").map((value, n) => [COLUMNS[n], value])) as Values);
const retry = new Retry({ attempts: 5 });
let next = 0;
for (const [label, job] of Object.entries(causes)) {
  for (let n = 0; n < 8; n++) {
    try {
      await job(rows[next++ % rows.length]);
    } catch (thrown) {
      const { error } = acknowledgment(afterError(thrown, retry.attempts, retry), { message: {}, envelope: undefined });
      console.log(JSON.stringify({ cause: `typescript/${label}`, error }));
      continue;
    }
    throw new Error(`${label} has not failed`);
  }
}
await Promise.all([pool.end(), prisma.$disconnect()]);
