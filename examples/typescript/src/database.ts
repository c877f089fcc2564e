import { type Generated, Kysely, PostgresDialect } from "kysely";
import pg from "pg";

export interface Tables {
  customer: { id: Generated<number>; email: string };
}

export const url = process.env.DATABASE_URL ?? "";
if (!url) throw new Error("set DATABASE_URL");

export const db = new Kysely<Tables>({
  dialect: new PostgresDialect({ pool: new pg.Pool({ connectionString: url }) }),
});
