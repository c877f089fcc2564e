// Stands between a pool and the tests' database, and sees the statements that push.

import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import type { TestContext } from "node:test";
import pg from "pg";
import { socketToServer, url } from "./support.js";

export interface Wire {
  /** All its connections are open. */
  pool: pg.Pool;
  /** The number of items in each statement. */
  sizes: number[];
  roundTrips: number;
  /** Whether to close a connection instead of passing on that it has committed. */
  losesAnswers: boolean;
  /** The same, but it passes on the answers before that of COMMIT. */
  losesCommit?: boolean;
  /** Whether to close the next connection that answers a BEGIN. */
  losesBegin?: boolean;
  /** The next connection with this text in an answer passes no more answers. */
  silenceAt?: string;
  /** Returns whether to close a connection instead of passing on the statement that was just counted. */
  cuts?: () => boolean;
}

const BIND = "B".charCodeAt(0);
const READY_FOR_QUERY = Buffer.from("Z\0\0\0\x05I");

export async function wired(t: TestContext, options: pg.PoolConfig = {}, Pool = pg.Pool): Promise<Wire> {
  const host = mkdtempSync(`${tmpdir()}/queen-wire-`);
  const { user, database } = new pg.Client(url);
  const pool = new Pool({ host, port: 5432, user, database, max: 4, idleTimeoutMillis: 0, ...options });
  const wire: Wire = { pool, sizes: [], roundTrips: 0, losesAnswers: false };
  const listener = createServer((client) => {
    const server = socketToServer().on("error", () => client.destroy());
    client.on("error", () => {}).on("close", () => server.destroy());
    // The first message has no type, so it gets one here.
    let unread = Buffer.from(" ");
    let isAnswered = true;
    client.on("data", (data: Buffer) => {
      if (isAnswered) wire.roundTrips++;
      isAnswered = false;
      unread = Buffer.concat([unread, data]);
      while (unread.length > 4 && unread.length > unread.readUInt32BE(1)) {
        const end = 1 + unread.readUInt32BE(1);
        const items = unread[0] === BIND && unread.toString("utf8", 0, end).match(/"job_type"/g);
        if (items) wire.sizes.push(items.length);
        if (items && wire.cuts?.()) return void client.destroy();
        unread = unread.subarray(end);
      }
      server.write(data);
    });
    server.on("data", (data: Buffer) => {
      isAnswered = true;
      if (wire.silenceAt && data.includes(wire.silenceAt)) {
        wire.silenceAt = undefined;
        server.pause();
      } else if (wire.losesBegin && data.includes("BEGIN\0")) {
        wire.losesBegin = false;
        client.destroy();
      } else if (wire.losesCommit && data.includes("COMMIT\0")) client.destroy();
      else if (!wire.losesAnswers) client.write(data);
      else if (data.includes(READY_FOR_QUERY)) client.destroy();
    });
  }).listen(`${host}/.s.PGSQL.5432`);
  t.after(async () => {
    await pool.end();
    listener.close();
    rmSync(host, { recursive: true, force: true });
  });
  await once(listener, "listening");
  await Promise.all(Array.from({ length: pool.options.max }, () => pool.query("SELECT")));
  return wire;
}
