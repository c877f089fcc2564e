// Checks the arguments of the library's user. An error of the database would abort the user's transaction.

/** A length of time, such as `"500ms"`, `"30s"`, `"5m"`, `"1.5h"` or `"7d"`. A bare number would leave the unit open. */
export type Duration = `${number}${"ms" | "s" | "m" | "h" | "d"}`;

const SECONDS_OF_UNIT: Record<string, number> = { ms: 0.001, s: 1, m: 60, h: 3600, d: 86_400 };

/** The longest pause that the broker accepts: ten years. */
export const MAX_SECONDS = 315_360_000;

/** Returns a duration in seconds. */
export function seconds(name: string, value: unknown): number {
  const match = typeof value === "string" ? /^(\d*\.?\d+(?:e[+-]?\d+)?)(ms|s|m|h|d)$/.exec(value) : null;
  const result = Number(match?.[1]) * (SECONDS_OF_UNIT[match?.[2] ?? ""] ?? Number.NaN);
  if (result <= MAX_SECONDS) return result;
  throw new TypeError(
    `\`${name}\` must be a duration of at most ten years, such as "500ms", "30s", "5m", "2h" or "7d"`,
  );
}

/** Returns a duration that the broker counts in whole seconds, rounded up. */
export function wholeSeconds(name: string, value: unknown, most = MAX_SECONDS): number {
  const result = seconds(name, value);
  if (result < 1 || result > most) throw new TypeError(`\`${name}\` must be from 1 to ${most} seconds`);
  return Math.ceil(result);
}

export function count(name: string, value: unknown): number {
  if (typeof value === "number" && Number.isInteger(value) && value >= 1 && value < 2 ** 31) return value;
  throw new TypeError(`\`${name}\` must be a whole number from 1 to ${2 ** 31 - 1}`);
}

export function isStorable(value: string): boolean {
  return !value.includes("\0") && value.isWellFormed();
}

export function text(name: string, value: unknown): string {
  if (typeof value === "string" && value !== "" && isStorable(value)) return value;
  throw new TypeError(`\`${name}\` must be a string that is not empty, and has neither NUL nor half a surrogate pair`);
}

/** The call of a generator would run none of its code. */
export function isPlainFunction(value: unknown): boolean {
  return typeof value === "function" && !Object.prototype.toString.call(value).endsWith("GeneratorFunction]");
}

/** Returns a time as PostgreSQL reads it. */
export function time(name: string, value: unknown): string {
  const year = value instanceof Date ? value.getUTCFullYear() : Number.NaN;
  if (value instanceof Date && year >= 1 && year <= 9999) return value.toISOString();
  throw new TypeError(`\`${name}\` must be a valid Date`);
}

export function oneOf<const T>(name: string, value: unknown, choices: readonly T[]): T {
  if (choices.includes(value as T)) return value as T;
  throw new TypeError(`\`${name}\` must be one of ${choices.map((choice) => JSON.stringify(choice)).join(", ")}`);
}

export function isUuid(value: unknown): value is string {
  return typeof value === "string" && /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i.test(value);
}

export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as PromiseLike<unknown> | undefined)?.then === "function";
}

/** Checks a value that may be left out. */
export function optional<T>(name: string, value: unknown, check: (name: string, value: unknown) => T): T | undefined {
  return value === undefined ? undefined : check(name, value);
}

/** Refuses options with other names, so that a misspelled one is not ignored. */
export function knownOptions<T extends object>(
  what: string,
  options: T,
  names: readonly (keyof T & string)[],
  example?: string,
): void {
  if (!isObject(options) || options instanceof Date) {
    const form = example ? `such as ${example}` : `with any of ${names.join(", ")}`;
    throw new TypeError(`the options of ${what} must be an object ${form}`);
  }
  for (const name of Object.keys(options)) {
    if (!(names as readonly string[]).includes(name)) {
      throw new TypeError(`${what} has no option \`${name}\`; there are ${names.join(", ")}`);
    }
  }
}
