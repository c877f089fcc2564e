// Reads where a worker connects to. `pg` reads neither several hosts nor libpq's pairs.

import { hostname } from "node:os";
import type { ClientConfig } from "pg";
import { parse, toClientConfig } from "pg-connection-string";
import { isObject } from "../../common/input.js";
import type { Logger } from "../../common/log.js";
import type { ConnectionOptions } from "../settings.js";
import { otherWays, type Parameters, unusedVariables, weaknessOf } from "./encryption.js";
import { ignoredOptions } from "./ignored-options.js";

const URL_PARTS = /^(postgres(?:ql)?:\/\/(?:[^/?]*@)?)([^/?]*)(.*)$/s;
const PAIR = /\s*(\w+)\s*=\s*(?:'((?:[^'\\]|\\.)*)'|((?:[^\s'\\]|\\.)*))\s*/gsy;

/** The servers to try. The connections of a worker share them, so that only one has to find out which is silent. */
export class Servers {
  /** When one of the connections was last given up as silent. */
  silentAt = -Infinity;
  /** What the last login has shown. */
  isBehindPooler = false;
  /** Is present if the last logins were all refused for their credentials. */
  refusedLogin: { since: number; at: number; error: unknown } | undefined;
  #configs: ClientConfig[];
  readonly #parameters: Parameters;
  /** Whether the program has chosen the encryption in the options of `pg`. */
  readonly #hasOwnTls: boolean;
  readonly #warned = new Set<string>();

  constructor(
    database: ConnectionOptions,
    private readonly logger?: Logger,
  ) {
    if (typeof database !== "string" && (!isObject(database) || "query" in database)) {
      throw new TypeError(
        "a worker opens its own connections: pass a connection string, or the options of a pg.Client",
      );
    }
    const { connectionString, ...given }: ClientConfig =
      typeof database === "string" ? { connectionString: database } : database;
    // A pool hides the password from copies.
    const { password } = typeof database === "string" ? given : (database as ClientConfig);
    const { configs, parameters } =
      connectionString === undefined ? { configs: [{}], parameters: {} } : read(connectionString);
    this.#parameters = parameters;
    this.#hasOwnTls = given.ssl !== undefined;
    this.#configs = configs.map((config) => ({
      // PostgreSQL keeps 63 bytes.
      fallback_application_name: `queen-jobs ${hostname().slice(0, 40)} ${process.pid}`,
      keepAlive: true,
      keepAliveInitialDelayMillis: 30_000,
      ...{ ...given, password },
      ...Object.fromEntries(Object.entries(config).filter(([, value]) => value !== "")),
    }));
  }

  /** The same for all workers that name the same servers and database. The login and its options choose the tenant. */
  get identity(): string {
    const places = this.#configs.map((one) => [one.host, one.port, one.database, one.user, one.options].join(" "));
    return JSON.stringify(places.sort());
  }

  inOrder(): ClientConfig[] {
    return this.#configs;
  }

  /** Tries a server after all others from now on. */
  avoid(config: ClientConfig): void {
    this.#configs = [...this.#configs.filter((other) => other !== config), config];
  }

  /** Returns what to try if a server's encryption does not fit what `pg` has chosen. */
  otherWaysTo(server: ClientConfig): ClientConfig[] {
    return this.#hasOwnTls ? [] : otherWays(server, this.#parameters).map((ssl) => ({ ...server, ssl }));
  }

  warnOfIgnoredOptions(): void {
    this.#warn(ignoredOptions(this.#parameters));
  }

  /** Is called after a login that has needed no other way. */
  warnOfUnusedVariables(server: ClientConfig): void {
    if (!this.#hasOwnTls) this.#warn(unusedVariables(server, this.#parameters));
  }

  /** Is called after a login in another way, if the server's certificate was refused before. */
  warnOfWeakerCheck(way: ClientConfig, refusal: string): void {
    const weakness = weaknessOf(way);
    if (!weakness) return;
    this.#warnOnce(
      `TLS with a checked certificate has failed (${refusal}), so the worker has connected ${weakness}, as its sslmode ` +
        "allows; to forbid that, write sslmode=verify-full, and name the authority in sslrootcert",
    );
  }

  #warn(names: string[]): void {
    if (names.length) this.#warnOnce(`the worker connects with the driver pg, and does not obey: ${names.join(", ")}`);
  }

  #warnOnce(text: string): void {
    if (this.#warned.has(text)) return;
    this.#warned.add(text);
    this.logger?.warn(text);
  }
}

function read(text: string): { configs: ClientConfig[]; parameters: Parameters } {
  try {
    const urls = urlsOf(text);
    const parameters: Parameters = Object.fromEntries(new URLSearchParams(/\?(.*)/s.exec(urls[0] ?? "")?.[1]));
    const configs = urls.map((url) => {
      const options = parse(withoutNeedlessFiles(url, parameters));
      const timeout = Number(options.connect_timeout) * 1000;
      return { ...toClientConfig(options), ...(timeout > 0 && { connectionTimeoutMillis: timeout }) };
    });
    return { configs, parameters };
  } catch (error) {
    // A missing certificate file is worth naming. Other errors can quote the password.
    if (error instanceof Error && "syscall" in error) throw error;
    throw new TypeError(
      "cannot read the connection string; expected postgresql://USER:PASSWORD@HOST:PORT/DATABASE, or pairs such as " +
        "host=HOST dbname=DATABASE",
    );
  }
}

/** `pg` reads every file that is named, and takes `system` for one. The last value of an option counts. */
function withoutNeedlessFiles(url: string, { sslmode, sslrootcert }: Parameters): string {
  if (sslmode === "disable") return `${url}&sslrootcert=&sslcert=&sslkey=`;
  return sslrootcert === "system" ? `${url}&sslrootcert=&sslmode=verify-full` : url;
}

/** Returns a URL for each host. */
function urlsOf(text: string): string[] {
  const [, start, hosts, rest = ""] = URL_PARTS.exec(text) ?? [];
  if (hosts !== undefined) {
    return hosts.split(",").map((host) => {
      // `pg` cannot read a port without a host, which is usual beside the folder of a socket.
      if (!/^:\d+$/.test(host)) return `${start}${host}${rest}`;
      const [, path, query] = /^\/?([^?]*)\??(.*)$/s.exec(rest) ?? [];
      return `${start}/${path}?port=${host.slice(1)}&${query}`;
    });
  }
  const pairs = [...text.matchAll(PAIR)];
  if (pairs.length === 0 || pairs.map(([whole]) => whole).join("") !== text) throw new SyntaxError();
  const values = pairs.map(([, name, quoted, bare]) => [name, (quoted ?? bare ?? "").replace(/\\(.)/gs, "$1")]);
  const { host = "", port = "", dbname = "", ...others }: Record<string, string> = Object.fromEntries(values);
  const ports = port.split(",");
  return host.split(",").map((one, index) => {
    const parameters = new URLSearchParams({ ...others, host: one, port: ports[index] ?? ports[0] ?? "" });
    return `postgresql:///${encodeURI(dbname)}?${parameters}`;
  });
}
