import { sql } from "kysely";
import { db } from "./database.js";

// Tests with `capture` also run on a PostgreSQL without queen.
if (process.env.TEST_WITHOUT_QUEEN !== "1") await sql`CREATE EXTENSION IF NOT EXISTS queen`.execute(db);
await sql`CREATE TABLE IF NOT EXISTS customer (id serial PRIMARY KEY, email text NOT NULL UNIQUE)`.execute(db);
await sql`CREATE TABLE IF NOT EXISTS credit (email text REFERENCES customer (email), cents int NOT NULL)`.execute(db);
await db.destroy();
