// Sends the items of `queen.push_items`. Concurrent enqueues on a pool share a statement, and so a round trip and a commit.
//
// The first call asks the pool for a connection, as it would alone. Others join it until its statement is sent. Only
// calls for one partition gather, because they need the same locks.

import { isObject } from "../common/input.js";
import { fetchText } from "../drivers/database.js";
import type { Query } from "../drivers/driver.js";
import { isPlainClient, type Pool, type PoolClient, type Request } from "../drivers/pg.js";

/** All ids come in one row, because each row costs a driver time. */
const PUSH = "SELECT coalesce(string_agg(message_id::text, ' '), '') AS result FROM queen.push_items($1::text)";

/** A user's connection plans each statement anew, so an aggregate adds a fifth to the cost of one item. */
const PUSH_ONE = "SELECT message_id::text AS result FROM queen.push_items($1::text)";

/** Takes the JSON of each item, and returns their ids in the same order. */
export async function pushItems(query: Query, items: readonly string[]): Promise<string[]> {
  const ids = await fetchText(query, items.length === 1 ? PUSH_ONE : PUSH, [`[${items.join()}]`]);
  return ids === "" ? [] : ids.split(" ");
}

const MAX_ITEMS = 100;
const MAX_CHARACTERS = 256 * 1024;

/** The classes of data exceptions, exceeded limits, and errors of queen. One item can cause them, and none is stored. */
const ABOUT_AN_ITEM = /^(22|54|QN)/;

/** The calls of a group time out together, so they join it only in this share of `connectionTimeoutMillis`. */
const JOINING_SHARE = 0.02;

/** Edge runtimes have none, and the fake one of a test may never fire. */
const atEndOfTurn = typeof setImmediate === "function" && !isFake(setImmediate) ? setImmediate : undefined;

interface Call {
  item: string;
  /** Without an id, nothing is stored, and the caller sends its item by itself. */
  resolve(id: string | undefined): void;
  reject(error: unknown): void;
}

/** The calls of one statement. */
interface Group {
  calls: Call[];
  characters: number;
  hasConnection: boolean;
  request: Request | undefined;
  /** Until when, in milliseconds, calls can join while the request waits. */
  waitsForCallsUntil: number;
}

/** The statements of a pool for one partition. */
interface Lane {
  /** The group that calls can join. */
  open: Group | undefined;
  unfinished: number;
}

/** What a pool has under way. */
interface Traffic {
  lanes: Map<string, Lane>;
  /** The groups that have no connection yet. */
  waiting: Set<Group>;
}

const trafficOfPools = new WeakMap<object, Traffic>();

/** Stores an item of `queen.push_items` whose result depends on no other, and returns its id. */
export async function pushGathered(pool: Pool, queue: string, partition: string, item: string): Promise<string> {
  const gathering = gather(pool, `${queue}\0${partition}`, item);
  const id = gathering && (await gathering);
  // This runs in the caller's async context, and its error is that of a call alone.
  return id ?? ((await pushItems((text, values) => pool.query(text, values), [item]))[0] as string);
}

function gather(pool: Pool, key: string, item: string): Promise<string | undefined> | undefined {
  if (pool.ending) return undefined;
  const { lanes } = trafficOf(pool);
  const lane = lanes.get(key) ?? { open: undefined, unfinished: 0 };
  const { open } = lane;
  if (open && hasRoom(open, item)) {
    if (open.hasConnection || (!logsIn(pool, open) && performance.now() <= open.waitsForCallsUntil)) {
      return join(open, item);
    }
  }
  if (pool.idleCount === 0 && pool.totalCount < pool.options.max) return undefined;

  const waitsForCallsUntil = performance.now() + JOINING_SHARE * (pool.options.connectionTimeoutMillis || Infinity);
  const group: Group = { calls: [], characters: 0, hasConnection: false, request: undefined, waitsForCallsUntil };
  const id = join(group, item);
  lanes.set(key, lane);
  lane.open = group;
  lane.unfinished++;
  void send(pool, lane, group).then(() => {
    if (--lane.unfinished === 0) lanes.delete(key);
  });
  return id;
}

function connect(pool: Pool, group: Group): Promise<PoolClient> {
  const { waiting } = trafficOf(pool);
  waiting.add(group);
  return new Promise((resolve, reject) => {
    // With a promise, the group would learn of its connection only after further releases.
    pool.connect((error, client) => {
      waiting.delete(group);
      group.hasConnection = !error;
      if (error) reject(error);
      else resolve(client);
    });
    group.request = pool._pendingQueue.at(-1);
  });
}

function trafficOf(pool: Pool): Traffic {
  const known = trafficOfPools.get(pool.options);
  if (known) return known;
  const traffic: Traffic = { lanes: new Map(), waiting: new Set() };
  trafficOfPools.set(pool.options, traffic);
  // A login can be slow or hang, so no call waits for that of another once a connection is free.
  pool.on("release", function (this: Pool) {
    for (const group of traffic.waiting) if (logsIn(this, group)) handBack(group.calls.splice(1));
  });
  return traffic;
}

/** Returns whether a group without a connection has to wait for a new one. */
function logsIn(pool: Pool, { request }: Group): boolean {
  return !request || !pool._pendingQueue.includes(request);
}

function hasRoom({ calls, characters }: Group, item: string): boolean {
  return calls.length < MAX_ITEMS && characters + item.length <= MAX_CHARACTERS;
}

function join(group: Group, item: string): Promise<string | undefined> {
  group.characters += item.length;
  return new Promise((resolve, reject) => group.calls.push({ item, resolve, reject }));
}

/** Answers all calls of a group, and never rejects. */
async function send(pool: Pool, lane: Lane, group: Group): Promise<void> {
  const { calls } = group;
  const close = () => {
    if (lane.open === group) lane.open = undefined;
  };
  let client: PoolClient;
  try {
    client = await connect(pool, group);
  } catch (error) {
    close();
    // A failed login is only that of the first call.
    for (const call of calls.splice(0, group.request?.timedOut ? calls.length : 1)) call.reject(error);
    return handBack(calls);
  }
  // A lost connection also fails the statement, but without a listener it would end the process.
  client.on("error", ignore);
  const isPlain = isPlainClient(pool, client);
  // The answers to other statements may be there already. Without this, their callers would never meet these.
  if (isPlain && lane.unfinished > 1 && atEndOfTurn) await new Promise((resolve) => atEndOfTurn(resolve));
  close();
  if (!isPlain) handBack(calls.splice(1));
  const failure = await run(client, calls);
  client.off("error", ignore);
  // Like `pool.query`, this closes the connection after an error.
  client.release(failure);
}

/** Answers the calls, and returns an error that one of them got. */
async function run(client: PoolClient, calls: Call[]): Promise<unknown> {
  const items = calls.map(({ item }) => item);
  try {
    const ids = await pushItems((text, values) => client.query(text, values), items);
    for (const [index, call] of calls.entries()) call.resolve(ids[index]);
    return undefined;
  } catch (error) {
    if (calls.length > 1 && isAboutAnItem(error)) {
      await runEach(client, calls);
    } else {
      // Each call would have got any other error alone, too. After a lost connection, the items may be stored.
      for (const call of calls) call.reject(error);
    }
    return error;
  }
}

/** The calls stay on this connection while it works, because a pool that is ending gives out no other. */
async function runEach(client: PoolClient, calls: Call[]): Promise<void> {
  for (const [index, call] of calls.entries()) {
    const error = await run(client, [call]);
    if (error && !isAboutAnItem(error)) return handBack(calls.slice(index + 1));
  }
}

function handBack(calls: Call[]): void {
  for (const call of calls) call.resolve(undefined);
}

function isAboutAnItem(error: unknown): boolean {
  return isObject(error) && "severity" in error && ABOUT_AN_ITEM.test(String(error.code));
}

/** That of Sinon, Jest and Vitest has a `clock`. That of `node:test` has no form with promises. */
function isFake(timer: object): boolean {
  return "clock" in timer || !(Symbol.for("nodejs.util.promisify.custom") in timer);
}

function ignore(): void {}
