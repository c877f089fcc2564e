// Each system starts three groups, and returns the function that publishes in a transaction.

import { setTimeout as sleep } from "node:timers/promises";
import { AckPolicy, jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import pg from "pg";
import { publish, Subscriber } from "../../clients/typescript/dist/index.js";

export type Event = { type: string; n: number; at: number; text: string };
type Handle = (group: string, event: Event) => void;
type Publish = (client: pg.PoolClient, key: number, event: Event) => Promise<unknown>;

export const GROUPS = ["a", "b", "c"];
export const url = `${process.env.POSTGRES_URL}/events`;
export const pool = new pg.Pool({ connectionString: url, max: 30 });

export function subscriber(group: string, options: { untilEmpty?: true; concurrency?: number } = {}): Subscriber {
  const fail = (text: string) => {
    console.error(text);
    process.exit(1);
  };
  return new Subscriber({ queue: "shop", group, logger: { info() {}, warn: fail, error: fail }, ...options });
}

export async function queen(mode: string, handle: Handle): Promise<Publish> {
  for (const group of GROUPS) {
    const one = subscriber(group, mode === "paced" ? { concurrency: 1 } : {});
    const handleAll = async (events: Event[]) => {
      for (const event of events) handle(group, event);
      if (mode === "paced") await sleep(20);
    };
    if (mode === "single") one.on<Event>("own", (event) => handle(group, event));
    else one.onBatch<Event>({ type: "own", size: 100 }, handleAll);
    await one.declare(url);
    void one.run(url);
  }
  await sleep(300);
  return (client, key, event) => publish(client, "shop", event, { key });
}

export function none(handle: Handle): Publish {
  return async (_client, _key, event) => GROUPS.map((group) => handle(group, event));
}

export async function outbox(port: number, handle: Handle): Promise<Publish> {
  await pool.query("CREATE TABLE outbox (id bigserial PRIMARY KEY, key int, payload text)");
  const connection = await connect({ servers: `127.0.0.1:${port}` });
  const [stream, manager] = [jetstream(connection, { timeout: 60_000 }), await jetstreamManager(connection)];
  for await (const name of manager.streams.names()) await manager.streams.delete(name);
  await manager.streams.add({ name: "shop", subjects: ["shop.*"] });
  for (const group of GROUPS) {
    await manager.consumers.add("shop", { durable_name: group, ack_policy: AckPolicy.Explicit });
    const consumer = await stream.consumers.get("shop", group);
    await consumer.consume({
      callback(message) {
        handle(group, message.json());
        message.ack();
      },
    });
  }
  const relay = async (client: pg.PoolClient) => {
    for (;;) {
      const { rows } = await client.query("SELECT * FROM outbox ORDER BY id LIMIT 500");
      await Promise.all(rows.map(({ id, key, payload }) => stream.publish(`shop.${key}`, payload, { msgID: id })));
      if (rows.length === 0) await sleep(10);
      else await client.query("DELETE FROM outbox WHERE id = ANY ($1)", [rows.map(({ id }) => id)]);
    }
  };
  void relay(await pool.connect());
  return (client, key, event) =>
    client.query("INSERT INTO outbox (key, payload) VALUES ($1, $2)", [key, JSON.stringify(event)]);
}
