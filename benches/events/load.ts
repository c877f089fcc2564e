// One measurement: SYSTEM EVENTS LOAD. It prints a line when it begins, and its figures at the end.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { type Event, GROUPS, none, outbox, pool, queen, subscriber, url } from "./systems.ts";

const KEYS = 1000;
const PRODUCERS = 20;
const [name, count, load] = process.argv.slice(2);
const events = Number(count);

await pool.query("CREATE EXTENSION queen; CREATE TABLE orders (id int PRIMARY KEY)");
console.log(JSON.stringify(load === "own" || load === "foreign" ? await backlog() : await stream()));
process.stdin.on("end", () => process.exit()).resume();

async function stream(): Promise<object> {
  const latencies: number[] = [];
  const last = new Map<string, number>();
  const handle = (group: string, { n, at }: Event) => {
    const key = `${group} ${n % KEYS}`;
    assert.equal(n, (last.get(key) ?? (n % KEYS) - KEYS) + KEYS, "an event is lost, repeated or out of order");
    last.set(key, n);
    latencies.push(performance.now() - at);
  };
  const port = Number(process.env.NATS_PORT);
  const publish = await (name === "nats" ? outbox(port, handle) : name === "none" ? none(handle) : queen(name, handle));
  const clients = await Promise.all(Array.from({ length: PRODUCERS }, () => pool.connect()));
  console.log("ready");
  const began = performance.now();
  const producers = clients.map(async (client, first) => {
    for (let n = first; n < events; n += PRODUCERS) {
      const at = load === "full" ? performance.now() : began + (n * 1000) / Number(load);
      if (at > performance.now()) await sleep(at - performance.now());
      await client.query("BEGIN");
      await client.query("INSERT INTO orders VALUES ($1)", [n]);
      await publish(client, n % KEYS, { type: "own", n, at, text: "x".repeat(150) });
      await client.query("COMMIT");
    }
  });
  await Promise.all(producers);
  while (latencies.length < events * GROUPS.length) await sleep(2);
  const rate = (events * 1000) / (performance.now() - began);
  return { rate, p99: latencies.sort((a, b) => a - b)[Math.floor(latencies.length * 0.99)] };
}

/** Each event has a segment of its own, as if it had its own transaction. */
async function backlog(): Promise<object> {
  const push = `SELECT count(queen.push('shop', jsonb_build_object('type', $1::text, 'text', repeat('x', 150)), n::text))
    FROM generate_series(1, ${KEYS}) n`;
  for (let n = 0; n < events; n += KEYS) await pool.query(push, [load]);
  console.log("ready");
  let handled = 0;
  await subscriber("a", { untilEmpty: true })
    .on("own", () => handled++)
    .run(url);
  assert.equal(handled, load === "own" ? events : 0);
  return {};
}
