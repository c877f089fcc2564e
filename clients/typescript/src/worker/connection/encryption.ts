// The ways to encrypt a connection to one server. The first is what `pg` makes of the connection string, so that the
// worker reaches what the program's own pool does. The others follow libpq where that one fails.

import { existsSync, readFileSync } from "node:fs";
import { homedir } from "node:os";
import type { ConnectionOptions as Tls } from "node:tls";
import type { ClientConfig } from "pg";

/** The options of a connection string, as texts. */
export type Parameters = Record<string, string | undefined>;

const PG_ENCRYPTS = ["prefer", "require", "verify-ca", "verify-full", "no-verify"];

/** Returns whether `pg` asks the server for TLS. */
export function isEncrypted({ ssl }: ClientConfig): boolean {
  return ssl === undefined ? PG_ENCRYPTS.includes(process.env.PGSSLMODE ?? "") : Boolean(ssl);
}

export function isSocket({ host }: ClientConfig): boolean {
  return (host || process.env.PGHOST || "").startsWith("/");
}

function modeOf({ sslmode, sslrootcert, sslcert, sslkey, ssl, sslaccept }: Parameters): string {
  if (sslmode === "disable" || sslmode === "verify-ca") return sslmode;
  if (sslrootcert) return "verify-full";
  // As in the sidecar, `require` in the string checks the certificate.
  if (sslmode === "require") return sslaccept === "accept_invalid_certs" ? "require" : "verify-full";
  if (sslmode) return sslmode;
  if (ssl === "0") return "disable";
  if (ssl === "true" || ssl === "1") return "verify-full";
  // With these, `pg` checks the certificate, and no option asks for less.
  return process.env.PGSSLMODE || (sslcert || sslkey ? "verify-full" : "prefer");
}

/** Reads a file at each login, so that a renewed certificate counts. */
function readFile(named: string | undefined, usualName: string): string | undefined {
  const path = named || `${homedir()}/.postgresql/${usualName}`;
  return existsSync(path) ? readFileSync(path, "utf8") : undefined;
}

/** Returns the values of `ssl` to try after the one that `pg` has chosen. */
export function otherWays(config: ClientConfig, parameters: Parameters): (Tls | false)[] {
  const plain = isEncrypted(config) ? [false as const] : [];
  // PostgreSQL never encrypts a Unix socket.
  if (isSocket(config)) return plain;
  const { env } = process;
  const root = parameters.sslrootcert || env.PGSSLROOTCERT;
  const ca = root === "system" ? undefined : readFile(root, "root.crt");
  const cert = readFile(parameters.sslcert || env.PGSSLCERT, "postgresql.crt");
  const login = cert ? { cert, key: readFile(parameters.sslkey || env.PGSSLKEY, "postgresql.key") } : {};
  const anyCertificate = { ...login, rejectUnauthorized: false };
  const anyName = { ...login, ca, checkServerIdentity: () => undefined };
  const fullCheck = ca || cert || !isEncrypted(config) ? [{ ...login, ca }] : [];
  const mode = modeOf(parameters);
  if (mode === "disable") return [];
  // Anybody can get a certificate from a public authority, so only the name tells the server apart.
  if (root === "system") return fullCheck;
  switch (mode) {
    case "allow":
      return [...plain, anyCertificate];
    case "prefer":
      return [anyCertificate, ...plain];
    case "require":
      return ca ? [anyName] : root ? [] : [anyCertificate];
    case "verify-ca":
      return ca ? [anyName] : fullCheck;
    case "verify-full":
      return fullCheck;
    default:
      return [];
  }
}

/** Returns the variables that a connection has not used, if it was made as `pg` chose. */
export function unusedVariables(config: ClientConfig, parameters: Parameters): string[] {
  if (isSocket(config) || modeOf(parameters) === "disable") return [];
  const isUnused = (name: string) => !parameters[name] && process.env[`PG${name.toUpperCase()}`];
  const unused = ["sslrootcert", "sslcert"].filter(isUnused).map((name) => `PG${name.toUpperCase()}`);
  // The first way checks the certificate with the system's authorities.
  return isEncrypted(config) && process.env.PGSSLROOTCERT === "system"
    ? unused.filter((name) => name !== "PGSSLROOTCERT")
    : unused;
}

/** Returns the code with which a handshake has failed. The errors of PostgreSQL and of `pg` itself are no such failure. */
export function refusalOfCertificate(error: unknown): string | undefined {
  const { code, severity } = Object(error) as { code?: unknown; severity?: unknown };
  return typeof code === "string" && severity === undefined ? code : undefined;
}

/** Says what one of the other ways leaves out, if it checks less than `pg` does. */
export function weaknessOf({ ssl }: ClientConfig): string | undefined {
  if (typeof ssl !== "object") return ssl ? undefined : "without TLS";
  if (ssl.rejectUnauthorized === false) return "without checking the certificate";
  return ssl.checkServerIdentity ? "without checking the server's name" : undefined;
}
