// Finds the fields of a payload that its schema drops.
//
// A Standard Schema does not list its fields, and its output can lack one that a transform has renamed or folded into
// another. So a field that does not arrive as it is counts only as a suspect, and further runs of the schema decide.
// In doubt, a field counts as used, because a false refusal would stop a healthy job.

import { isObject } from "../common/input.js";

export type Path = readonly (string | number)[];

/** Yields payloads, and gets the schema's output for each, or `undefined` if the schema refuses it. */
export type Trials = Generator<unknown, Path | undefined, { readonly value: unknown } | undefined>;

/** Each costs up to two runs of the schema, and a payload can have any number of fields. */
const MAX_REPLACED_FIELDS = 8;

/** No type of JSON accepts it. */
const FOREIGN = Symbol("no JSON");

/**
 * Returns the fields down to `depth` that the output lacks, or has with another value, each before those inside it.
 * Null counts as absent.
 */
export function suspectsOf(
  given: unknown,
  output: unknown,
  depth: number,
  path: Path = [],
  found: Path[] = [],
): Path[] {
  if (given === output) return found;
  if (Array.isArray(given)) {
    const counterparts = Array.isArray(output) && output.length === given.length ? output : [];
    for (let index = 0; depth > 1 && index < given.length; index++) {
      if (typeof given[index] === "object")
        suspectsOf(given[index], counterparts[index], depth - 1, [...path, index], found);
    }
  } else if (isObject(given) && !mayHideFields(output)) {
    for (const name of Object.keys(given)) {
      const value = given[name];
      if (value === null || value === undefined) continue;
      const arrived = isObject(output) && Object.hasOwn(output, name) ? output[name] : undefined;
      if (arrived === value) continue;
      if (typeof value !== "object" || arrived === undefined) found.push([...path, name]);
      if (typeof value === "object" && depth > 1) suspectsOf(value, arrived, depth - 1, [...path, name], found);
    }
  }
  return found;
}

/** A closure or a private field can keep the whole input, and read it later. */
function mayHideFields(output: unknown): boolean {
  if (!isObject(output)) return typeof output === "function";
  const isOpen = isPlain(output) || output instanceof Date || output instanceof Map || output instanceof Set;
  return !isOpen && Object.keys(output).length === 0;
}

function isPlain(value: object): boolean {
  const prototype = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Returns the first suspect that the schema drops. `copy` returns a new copy of the payload, whose `output` is known. */
export function* findDropped(suspects: readonly Path[], copy: () => unknown, output: unknown): Trials {
  const payload = copy();
  const names = new Set(isObject(payload) ? Object.keys(payload) : []);
  const unread = new Set(suspects);
  // From the inside out, so that the way to a field reads no other suspect.
  for (const path of suspects.toReversed()) watch(payload, path, () => unread.delete(path));
  const result = yield payload;
  if (!result) return undefined;
  // An object that the schema has only passed on is still in the output, perhaps in another place.
  const parts = unread.size > 0 ? [...partsOf(result.value, new Set())] : [];
  const mayHideInnerFields = parts.some(mayHideFields);
  for (const path of unread) if (path.length === 1 || !mayHideInnerFields) return path;
  // A new field may come from a comparison, which no other value would show.
  if (!isObject(output) || !isPlain(output) || !Object.keys(output).every((name) => names.has(name))) return undefined;
  const missing = suspects.filter(([name, inner]) => inner === undefined && !Object.hasOwn(output, name as string));
  return yield* findIgnored(missing.slice(0, MAX_REPLACED_FIELDS), copy, output);
}

function watch(payload: unknown, path: Path, onRead: () => void): void {
  const holder = Object(path.slice(0, -1).reduce((value, step) => Object(value)[step], payload));
  const name = path.at(-1) as string;
  let value = holder[name];
  Object.defineProperty(holder, name, {
    enumerable: true,
    configurable: true,
    get() {
      onRead();
      return value;
    },
    set(other) {
      value = other;
    },
  });
}

/** Reads all that a value has, and adds the objects and functions in it to `parts`. */
function partsOf(value: unknown, parts: Set<unknown>): Set<unknown> {
  if (Object(value) !== value || parts.has(value) || ArrayBuffer.isView(value)) return parts;
  parts.add(value);
  for (const part of value instanceof Map || value instanceof Set ? value : Object.values(value as object))
    partsOf(part, parts);
  return parts;
}

/**
 * Finds an argument that the schema reads, and drops all the same, as a union does if only a refused branch has it. The
 * output is then the same with any value, and with none.
 */
function* findIgnored(missing: readonly Path[], copy: () => unknown, output: object): Trials {
  for (const [name = ""] of missing) {
    if (!isSame((yield { ...(copy() as object), [name]: FOREIGN })?.value, output)) continue;
    const { [name]: _, ...others } = copy() as Record<string, unknown>;
    if (isSame((yield others)?.value, output)) return [name];
  }
  return undefined;
}

function isSame(one: unknown, other: unknown): boolean {
  if (typeof one !== "object" || typeof other !== "object" || !one || !other) return one === other;
  if (one instanceof Date && other instanceof Date) return one.getTime() === other.getTime();
  if (![one, other].every((value) => Array.isArray(value) || isPlain(value))) return false;
  const members = Object.entries(one);
  return (
    members.length === Object.keys(other).length && members.every(([name, value]) => isSame(value, Object(other)[name]))
  );
}
