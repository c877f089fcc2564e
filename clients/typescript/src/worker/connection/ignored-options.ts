// Finds the options of a connection that libpq obeys or refuses, but `pg` ignores.

import type { Parameters } from "./encryption.js";

const OBEYED = new Set([
  ...[
    "host",
    "port",
    "user",
    "password",
    "options",
    "application_name",
    "fallback_application_name",
    "connect_timeout",
  ],
  ...["sslmode", "sslcert", "sslkey", "sslrootcert", "sslnegotiation", "sslaccept", "uselibpqcompat"],
  ...["statement_timeout", "lock_timeout", "idle_in_transaction_session_timeout", "enableChannelBinding", "keepAlive"],
]);

/** These are for other programs that read the same string, such as Prisma, or change nothing for a worker. */
const WITHOUT_MEANING = new Set([
  ...["schema", "pgbouncer", "connection_limit", "pool_timeout", "socket_timeout", "statement_cache_size"],
  ...["client_encoding", "sslcompression", "krbsrvname", "query_timeout"],
]);

/** The values that ask for nothing but what a worker does anyway. It always takes the primary. */
const MET: Record<string, string[]> = {
  ssl: ["true", "1", "0"],
  channel_binding: ["disable", "prefer"],
  gssencmode: ["disable", "prefer"],
  keepalives: ["1"],
  load_balance_hosts: ["disable"],
  requiressl: ["0"],
  sslsni: ["1"],
  target_session_attrs: ["any", "primary", "read-write"],
};

const VARIABLES = {
  PGCHANNELBINDING: "channel_binding",
  PGGSSENCMODE: "gssencmode",
  PGHOSTADDR: "hostaddr",
  PGLOADBALANCEHOSTS: "load_balance_hosts",
  PGREQUIREAUTH: "require_auth",
  PGREQUIREPEER: "requirepeer",
  PGREQUIRESSL: "requiressl",
  PGSERVICE: "service",
  PGSSLCERTMODE: "sslcertmode",
  PGSSLCRL: "sslcrl",
  PGSSLCRLDIR: "sslcrldir",
  PGSSLMAXPROTOCOLVERSION: "ssl_max_protocol_version",
  PGSSLMINPROTOCOLVERSION: "ssl_min_protocol_version",
  PGSSLSNI: "sslsni",
  PGTARGETSESSIONATTRS: "target_session_attrs",
};

function isIgnored(name: string, value: string | undefined): boolean {
  if (!value || OBEYED.has(name) || WITHOUT_MEANING.has(name)) return false;
  return !(Object.hasOwn(MET, name) && MET[name]?.includes(value));
}

/** Returns names only, because a value can be secret. So can a strange name, if a password was not encoded. */
export function ignoredOptions(parameters: Parameters): string[] {
  const options = Object.keys(parameters).filter((name) => isIgnored(name, parameters[name]));
  const variables = Object.entries(VARIABLES).filter(
    ([variable, name]) => parameters[name] === undefined && isIgnored(name, process.env[variable]),
  );
  return [
    ...options.map((name) => (/^\w+$/.test(name) ? name : "a malformed option")),
    ...variables.map(([name]) => name),
  ];
}
