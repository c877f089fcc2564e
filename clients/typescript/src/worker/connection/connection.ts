// The connections that a worker opens for itself.
//
// Nothing is set for a pooler's session, so PgBouncer works in transaction mode, and its other clients inherit nothing.

import { once } from "node:events";
import { connect } from "node:net";
import pg from "pg";
import { after, now, within } from "../../common/waiting.js";
import { ownStatements } from "../../hooks.js";
import { SET_KEEPALIVES, SET_USER_TIMEOUT } from "../statements.js";
import { isEncrypted, refusalOfCertificate } from "./encryption.js";
import type { Servers } from "./servers.js";

/** The time for a statement is a third of the lease, within these limits in seconds. */
const MIN_DEADLINE = 5;
const MAX_DEADLINE = 60;

/** A statement that has missed its deadline gets twice the time when it is repeated, so that a slow one ends at last. */
const MAX_DOUBLINGS = 4;

/** The seconds for the login at one host, unless the connection string has `connect_timeout`. */
const MAX_HOST_TIMEOUT = 10;

/** The classes of SQLSTATE that are about the server or the connection, not about a message. */
const PASSING_CLASSES = /^(08|0A|25|40|53|55|57|58)/;

/** A connection that fails after so many seconds without an answer was silent. */
const MIN_SILENCE = 4;

export const FULL_POOLER =
  "The pooler may be full: give the worker's connections a pool of their own, and the handlers as many server " +
  "connections as they have worker slots";

const CANCEL_REQUEST_CODE = 80_877_102;

const SESSION = `SELECT pg_is_in_recovery(), pg_backend_pid(),
  current_setting('transaction_isolation') = 'read committed' AND current_setting('transaction_read_only') = 'off'`;

/** The program's own parsers for `pg` do not apply. */
const AS_TEXT = { getTypeParser: () => (text: string) => text } as pg.CustomTypesConfig;

export type Row = string[];
export type Value = string | number | boolean | readonly string[] | null;
type Client = pg.Client & { processID: number; secretKey: number };

/** The database has not answered in time, or is a standby. Both can pass. */
export class UnavailableError extends Error {}

const loginErrors = new WeakSet<object>();

export function sqlState(error: unknown): string | undefined {
  return error instanceof pg.DatabaseError ? error.code : undefined;
}

/** Returns whether the broker has refused a statement for what it asks, so that other statements may work. */
export function isLasting(error: unknown): boolean {
  const state = sqlState(error);
  return state !== undefined && !PASSING_CLASSES.test(state) && !loginErrors.has(error as object);
}

export function isLocked(error: unknown): boolean {
  return sqlState(error) === "55P03";
}

/** Returns whether a login may succeed with other encryption. PgBouncer demands TLS with 08P01. */
function mayBeAboutEncryption(error: unknown, config: pg.ClientConfig): boolean {
  const state = sqlState(error);
  if (state !== undefined) return state === "28000" || state === "08P01";
  const isOfNetwork =
    error instanceof UnavailableError || error instanceof AggregateError || "syscall" in Object(error);
  return isEncrypted(config) && !isOfNetwork;
}

/**
 * A connection whose statements have a deadline, and which is opened again after a failure.
 *
 * Its transactions are READ COMMITTED and may write, whatever the session's defaults are.
 */
export class Connection {
  /** Connections to the same server. If this one misses a deadline, they are probably dead, too. */
  siblings: Connection[] = [];
  readonly #servers: Servers;
  readonly #lockTimeout: string;
  readonly #raisedDeadlines = new Map<string, number>();
  readonly #statementNames = new Map<string, string>();
  #deadline: number;
  #longestDeadline: number;
  #client: Client | undefined;
  #server: pg.ClientConfig | undefined;
  #running: { timer: NodeJS.Timeout; endsAt: number; miss: () => void } | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #canPrepare = false;
  #needsBegin = false;
  #isClosed = false;

  constructor(servers: Servers, lease: number, { renewsLeases = false } = {}) {
    this.#servers = servers;
    // After a missed deadline, or after waiting for a lock, there is still time to renew the leases.
    this.#deadline = Math.min(Math.max(MIN_DEADLINE, lease / 3), MAX_DEADLINE);
    this.#longestDeadline = this.#deadline * 2 ** MAX_DOUBLINGS;
    this.#lockTimeout = `${Math.round(Math.min(this.#deadline * 0.8, renewsLeases ? lease / 4 : Infinity) * 1000)}ms`;
  }

  /** Whether a statement waits for its answer. */
  get isBusy(): boolean {
    return this.#running !== undefined;
  }

  get silentAt(): number {
    return this.#servers.silentAt;
  }

  get isBehindPooler(): boolean {
    return this.#servers.isBehindPooler;
  }

  get isClosedForGood(): boolean {
    return this.#isClosed;
  }

  get isOpen(): boolean {
    return this.#client !== undefined;
  }

  /** A full pooler looks like a dead network. */
  withPoolerAdvice(silence: string): string {
    return this.isBehindPooler ? `${silence}. ${FULL_POOLER}` : silence;
  }

  /** Runs a statement in a transaction of its own. Its `$1` is the `lock_timeout`, and the values follow. */
  fetch(sql: string, values: Value[], lockTimeout = this.#lockTimeout): Promise<{ rows: Row[]; sentAt: number }> {
    return this.#inTurn(sql, [lockTimeout, ...values], 0);
  }

  /** Calls a procedure that waits for so many seconds. It commits, so it runs in no transaction block. */
  async callWaiting(sql: string, values: Value[], seconds: number): Promise<Row[]> {
    return (await this.#inTurn(sql, values, Math.max(seconds, 0.001))).rows;
  }

  /** Gives the running statement and all later ones at most this time. */
  shortenDeadline(seconds: number): void {
    this.#deadline = Math.min(this.#deadline, seconds);
    this.#longestDeadline = Math.min(this.#longestDeadline, seconds);
    const running = this.#running;
    if (running && running.endsAt > now() + seconds) {
      clearTimeout(running.timer);
      running.timer = after(seconds, running.miss);
      running.endsAt = now() + seconds;
    }
  }

  /** Asks the server to end the running statement. It would not notice a closed connection. */
  async cancelStatement(): Promise<void> {
    if (!this.#client || !this.isBusy) return;
    const { host, port, processID, secretKey } = this.#client;
    const request = Buffer.alloc(16);
    for (const [index, word] of [16, CANCEL_REQUEST_CODE, processID, secretKey].entries()) {
      request.writeInt32BE(word, 4 * index);
    }
    const socket = host.startsWith("/") ? connect(`${host}/.s.PGSQL.${port}`) : connect(port, host);
    socket.on("error", () => {}).resume();
    socket.write(request);
    // PgBouncer drops the request if its client closes first.
    await within(1, once(socket, "close"));
    socket.destroy();
  }

  /** Closes the connection for good. A running statement fails at once. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const client = this.#client;
    if (client && !this.isBusy) await within(0.2, client.end());
    this.#cut(client);
  }

  #inTurn(sql: string, values: Value[], sleeps: number): Promise<{ rows: Row[]; sentAt: number }> {
    const send = () => this.#run(sql, values, sleeps);
    const run = () => ownStatements.wrap?.(send) ?? send();
    const result = this.#last.then(run, run);
    this.#last = result;
    return result;
  }

  async #run(sql: string, values: Value[], sleeps: number): Promise<{ rows: Row[]; sentAt: number }> {
    const client = this.#client ?? (await this.#connect());
    const deadline = Math.min(this.#raisedDeadlines.get(sql) ?? this.#deadline, this.#longestDeadline);
    this.#raisedDeadlines.delete(sql);
    const sentAt = now();
    try {
      const query = { text: sql, values, name: this.#nameOf(sql) };
      return { rows: await this.#execute(client, query, deadline + sleeps, this.#needsBegin && !sleeps), sentAt };
    } catch (error) {
      if (error instanceof UnavailableError && !sleeps) this.#raisedDeadlines.set(sql, 2 * deadline);
      const state = sqlState(error);
      if (state === undefined && now() >= sentAt + sleeps + MIN_SILENCE) this.#servers.silentAt = now();
      // The server has become a standby, or a pooler has chosen a session with other defaults.
      const hasOtherDefaults = state === "25006" || state === "40001";
      this.#needsBegin ||= hasOtherDefaults;
      const isBroken = state === undefined || /^(08|57P)/.test(state);
      if (hasOtherDefaults || isBroken) this.#cut(client);
      throw error;
    }
  }

  #nameOf(sql: string): string | undefined {
    if (!this.#canPrepare) return undefined;
    if (!this.#statementNames.has(sql)) this.#statementNames.set(sql, `queen_jobs_${this.#statementNames.size}`);
    return this.#statementNames.get(sql);
  }

  async #connect(): Promise<Client> {
    let failure: unknown;
    for (const server of this.#servers.inOrder()) {
      try {
        return await this.#logIn(server);
      } catch (error) {
        if (this.#isClosed) throw error;
        this.#servers.avoid(server);
        if (error instanceof Error) loginErrors.add(error);
        // A server that may come back is worth waiting for, whatever the others say.
        if (!(failure instanceof UnavailableError)) failure = error;
      }
    }
    const since = this.#servers.refusedLogin?.since ?? now();
    this.#servers.refusedLogin = sqlState(failure)?.startsWith("28") ? { since, at: now(), error: failure } : undefined;
    throw failure;
  }

  async #logIn(server: pg.ClientConfig): Promise<Client> {
    let failure: unknown;
    let refusal: string | undefined;
    const ways = [server];
    for (const way of ways) {
      if (this.#isClosed) throw new Error("the worker has stopped");
      try {
        const client = await this.#open(server, way);
        if (way === server) this.#servers.warnOfUnusedVariables(server);
        if (refusal) this.#servers.warnOfWeakerCheck(way, refusal);
        return client;
      } catch (error) {
        refusal ??= refusalOfCertificate(error);
        this.#cut(this.#client);
        if (!mayBeAboutEncryption(error, way)) throw error;
        // The server's own refusal says more than that it has no TLS.
        if (sqlState(failure) === undefined) failure = error;
        if (way === server) ways.push(...this.#servers.otherWaysTo(server));
      }
    }
    throw failure;
  }

  async #open(server: pg.ClientConfig, way: pg.ClientConfig): Promise<Client> {
    const config = { ...way, pipeline: true, types: AS_TEXT, connectionTimeoutMillis: 0, query_timeout: undefined };
    const client = new pg.Client(config) as Client;
    client.on("error", () => this.#cut(client));
    this.#client = client;
    this.#server = server;
    const timeout = (server.connectionTimeoutMillis ?? 0) / 1000 || Math.min(this.#deadline, MAX_HOST_TIMEOUT);
    await this.#withDeadline(client, timeout, client.connect());
    const [[isStandby, pid, hasUsualDefaults] = []] = await this.#execute(client, { text: SESSION }, this.#deadline);
    if (isStandby === "t") throw new UnavailableError("the server is a standby, but a worker needs the primary");
    this.#needsBegin ||= hasUsualDefaults !== "t";
    // A pooler makes up a process id. Behind it, the next transaction may get a session without the statement.
    this.#canPrepare = Number(pid) === client.processID;
    this.#servers.isBehindPooler = !this.#canPrepare;
    this.#servers.refusedLogin = undefined;
    if (this.#canPrepare && way.keepAlive && !client.host.startsWith("/")) await this.#setServerKeepalives(client);
    return client;
  }

  async #setServerKeepalives(client: Client): Promise<void> {
    for (const text of [SET_KEEPALIVES, SET_USER_TIMEOUT]) {
      await this.#execute(client, { text, values: [client.processID] }, this.#deadline).catch((error) => {
        // A refusal must not fail the login.
        if (sqlState(error) === undefined) throw error;
      });
    }
  }

  async #execute(client: Client, query: pg.QueryConfig, deadline: number, inBlock = false): Promise<Row[]> {
    const send = () => client.query<Row>({ ...query, rowMode: "array" });
    if (!inBlock) return (await this.#withDeadline(client, deadline, send())).rows;
    // In one write, so that a connection that goes silent leaves no transaction open. After an error, COMMIT rolls back.
    client.connection.stream.cork();
    const sent = [
      client.query("BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE"),
      send(),
      client.query("COMMIT"),
    ] as const;
    client.connection.stream.uncork();
    await this.#withDeadline(
      client,
      deadline,
      Promise.allSettled(sent).then(() => Promise.all(sent)),
    );
    return (await sent[1]).rows;
  }

  async #withDeadline<T>(client: Client, seconds: number, answer: Promise<T>): Promise<T> {
    let isMissed = false;
    const miss = () => {
      // If a job has blocked the event loop, the answer may be there, but unread. Immediates run after the reading.
      setImmediate(() => {
        if (this.#running !== running) return;
        isMissed = true;
        this.#cut(client);
        if (this.#server) this.#servers.avoid(this.#server);
        for (const sibling of this.siblings) if (!sibling.isBusy) sibling.#cut(sibling.#client);
      });
    };
    const running = { timer: after(seconds, miss), endsAt: now() + seconds, miss };
    this.#running = running;
    try {
      return await answer;
    } catch (error) {
      throw isMissed ? new UnavailableError(this.withPoolerAdvice("the database has not answered in time")) : error;
    } finally {
      clearTimeout(running.timer);
      this.#running = undefined;
    }
  }

  /** Makes the running statement fail, without waiting for the server. */
  #cut(client: Client | undefined): void {
    client?.connection.stream.destroy();
    if (this.#client === client) this.#client = undefined;
  }
}
