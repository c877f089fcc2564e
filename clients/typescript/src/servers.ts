// Reads where a worker connects to. `pg` reads neither several hosts nor libpq's pairs.

import { hostname } from "node:os";
import type { ClientConfig } from "pg";
import { parse, toClientConfig } from "pg-connection-string";
import { isObject } from "./input.js";

/** A URL, or pairs such as `host=db1,db2 dbname=shop`, or the options of a `pg.Client`, such as `pool.options`. */
export type ConnectionOptions = string | { connectionString?: string | undefined; host?: string | undefined };

const URL_PARTS = /^(postgres(?:ql)?:\/\/(?:[^/?]*@)?)([^/?]*)(.*)$/s;
const PAIR = /\s*(\w+)\s*=\s*(?:'((?:[^'\\]|\\.)*)'|((?:[^\s'\\]|\\.)*))\s*/gsy;

/** The servers to try. The connections of a worker share them, so that only one has to find out which is silent. */
export class Servers {
  #configs: ClientConfig[];

  constructor(database: ConnectionOptions) {
    if (typeof database !== "string" && (!isObject(database) || "query" in database)) {
      throw new TypeError(
        "a worker opens its own connections: pass a connection string, or the options of a pg.Client",
      );
    }
    const { connectionString, ...given }: ClientConfig =
      typeof database === "string" ? { connectionString: database } : database;
    // A pool hides the password from copies.
    const { password } = typeof database === "string" ? given : (database as ClientConfig);
    this.#configs = (connectionString === undefined ? [{}] : read(connectionString)).map((config) => ({
      // PostgreSQL keeps 63 bytes.
      fallback_application_name: `queen-jobs ${hostname().slice(0, 40)} ${process.pid}`,
      keepAlive: true,
      keepAliveInitialDelayMillis: 30_000,
      ...{ ...given, password },
      ...Object.fromEntries(Object.entries(config).filter(([, value]) => value !== "")),
    }));
  }

  inOrder(): ClientConfig[] {
    return this.#configs;
  }

  /** Tries a server after all others from now on. */
  avoid(config: ClientConfig): void {
    this.#configs = [...this.#configs.filter((other) => other !== config), config];
  }
}

function read(text: string): ClientConfig[] {
  try {
    return urlsOf(text).map((url) => {
      const options = parse(url);
      const timeout = Number(options.connect_timeout) * 1000;
      return { ...toClientConfig(options), ...(timeout > 0 && { connectionTimeoutMillis: timeout }) };
    });
  } catch (error) {
    // A missing certificate file is worth naming. Other errors can quote the password.
    if (error instanceof Error && "syscall" in error) throw error;
    throw new TypeError(
      "cannot read the connection string; expected postgresql://USER:PASSWORD@HOST:PORT/DATABASE, or pairs such as " +
        "host=HOST dbname=DATABASE",
    );
  }
}

/** Returns a URL for each host. */
function urlsOf(text: string): string[] {
  const [, start, hosts, rest] = URL_PARTS.exec(text) ?? [];
  if (hosts !== undefined) return hosts.split(",").map((host) => `${start}${host}${rest}`);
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
