// Reads the errors of drivers, which ORMs wrap in their own.

import { isObject } from "../common/input.js";

/** Where Drizzle, Prisma, Sequelize and TypeORM keep the driver's error. */
const WRAPPED = ["cause", "meta", "driverAdapterError", "original", "driverError"];
const MAX_ERRORS = 10;

/** Prisma's own `P2010` and the system's `EPIPE` only look like one. */
const SQLSTATE = /^(?!P[1-9]|E)[\dA-Z]{5}$/;

const LOST_CODE = /^(0800[036]|57P0[125]|ECONNRESET|EPIPE|P1017|(ERR_POSTGRES_)?CONNECTION_(CLOSED|DESTROYED))$/;

/** These errors of `pg` have no code. */
const LOST_TEXT = /^Connection terminated|is not queryable$/;

/** 25006 comes from a former primary. */
const REFUSED_CODE =
  /^(08|28|57P|53300|3D000|25006|P10(0[0-38]|1[01])|P2037|CONNECT_TIMEOUT|ECONN|ETIMEDOUT|ENOTFOUND|EAI_AGAIN|E\w+UNREACH)/;

function nestedErrors(error: unknown): Record<string, unknown>[] {
  const errors = [error].filter(isObject);
  for (const one of errors) if (errors.length < MAX_ERRORS) errors.push(...WRAPPED.map((name) => one[name]).filter(isObject));
  return errors;
}

/** Returns the SQLSTATE of an error, or else the driver's own code. Prisma has it in `originalCode`, and Bun in `errno`. */
export function codeOf(error: unknown): string | undefined {
  const codes = nestedErrors(error)
    .flatMap(({ originalCode, code, errno }) => [originalCode, code, errno])
    .filter((code) => typeof code === "string");
  return codes.find((code) => SQLSTATE.test(code)) ?? codes[0];
}

/** Returns whether a connection that was open has been closed. */
export function isConnectionLost(error: unknown): boolean {
  return (
    LOST_CODE.test(codeOf(error) ?? "") ||
    nestedErrors(error).some(({ message, kind }) => kind === "ConnectionClosed" || LOST_TEXT.test(String(message)))
  );
}

export function isConnectionLostOrRefused(error: unknown): boolean {
  return (
    isConnectionLost(error) ||
    REFUSED_CODE.test(codeOf(error) ?? "") ||
    nestedErrors(error).some(({ syscall }) => syscall === "connect")
  );
}
