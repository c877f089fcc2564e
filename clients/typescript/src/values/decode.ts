// Reads the JSON that other programs have stored. It also looks into the text, which must be valid JSON, for what
// `JSON.parse` loses: the digits of numbers.

import { escaping, STDERR, Warnings } from "../common/log.js";

interface Token {
  readonly text: string;
  readonly start: number;
  /** The names and indexes that lead to it. A bracket has the path of its container. Later tokens change the array. */
  readonly path: readonly (string | number)[];
}

/** No shorter integer is rounded. */
const LONG_NUMBER = /(?<![\d".])\d{16}/;

/** Yields the brackets and the scalar values. */
function* tokensOf(json: string): Generator<Token> {
  const pattern = /[[\]{},"]|[\w.+-]+/g;
  const path: (string | number)[] = [];
  let isName = false;
  for (let match = pattern.exec(json); match; match = pattern.exec(json)) {
    const start = match.index;
    if (match[0] === '"') pattern.lastIndex = endOfString(json, start);
    const text = json.slice(start, pattern.lastIndex);
    if (text === ",") {
      const step = path.at(-1);
      if (typeof step === "number") path[path.length - 1] = step + 1;
      else isName = true;
    } else if (isName && text !== "}") {
      path[path.length - 1] = JSON.parse(text);
      isName = false;
    } else {
      if (text === "]" || text === "}") path.pop();
      yield { text, start, path };
      isName = text === "{";
      if (text === "[" || text === "{") path.push(isName ? "" : 0);
    }
  }
}

/** A regular expression would run out of stack in a long string. */
function endOfString(json: string, start: number): number {
  let index = start + 1;
  while (index < json.length && json[index] !== '"') index += json[index] === "\\" ? 2 : 1;
  return index + 1;
}

/** Yields the integers that a `number` may round. */
function* bigIntegersOf(json: string): Generator<Token> {
  for (const token of tokensOf(json)) {
    if (becomesString(token.text)) yield token;
  }
}

/** Returns whether the reader makes a string of the number with this JSON. */
export function becomesString(json: string): boolean {
  return /^-?\d+$/.test(json) && !Number.isSafeInteger(Number(json)) && !isWholeDouble(json);
}

/**
 * `jsonb` writes 6.02e23 with all its zeros. Some ids and times in nanoseconds are also the text of a double, and must
 * keep the type of their neighbours. So where integers are common, only a round number counts.
 */
function isWholeDouble(integer: string): boolean {
  const digits = integer.replace("-", "");
  const value = Number(digits);
  if (value < 1e21) return /^\d{3}0+$/.test(digits);
  const shortest = value.toExponential().replace(/\.|e.*/g, "");
  return shortest.padEnd(digits.length, "0") === digits;
}

/** Returns the text of each member of an object, or of each element of an array. */
export function partsOf(json: string): Map<string | number | undefined, string> {
  const parts = new Map<string | number | undefined, string>();
  let partStart = 0;
  for (const { text, start, path } of tokensOf(json)) {
    if (path.length !== 1) continue;
    if (text !== "]" && text !== "}") partStart = start;
    parts.set(path[0], json.slice(partStart, start + text.length));
  }
  return parts;
}

/** Producers choose the names in a path. */
const MAX_PATH_LENGTH = 200;

/** Parses JSON, and makes a string of each integer that is too large for a number. */
export class JsonReader {
  constructor(private readonly warnings?: Warnings) {}

  /** `name` begins the paths in warnings. */
  parse(json: string, name?: string): unknown {
    const value = JSON.parse(json);
    // This saves most jobs a generator.
    if (!LONG_NUMBER.test(json)) return value;
    let quoted = "";
    let end = 0;
    for (const { text, start, path } of bigIntegersOf(json)) {
      const place = (name ? [name, ...path] : path).join(".").slice(0, MAX_PATH_LENGTH);
      const warning = `the integer at \`${place}\` is too large for a number, so it has become a string`;
      // The elements of an array share one warning.
      this.warnings?.once(warning, warning.replace(/\.\d+/g, ".*"));
      quoted += `${json.slice(end, start)}"${text}"`;
      end = start + text.length;
    }
    return end === 0 ? value : JSON.parse(quoted + json.slice(end));
  }
}

/** For results and for tests, which have no `logger`. */
export const readerWithoutWorker = new JsonReader(new Warnings(escaping(STDERR)));
