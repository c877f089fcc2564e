// Writes JSON that reads back as the same value. Errors name the place of a value, and never quote it.

import { isStorable } from "../common/input.js";
import { becomesString } from "./decode.js";

export class UnstorableError extends TypeError {
  constructor(
    place: string,
    readonly problem: string,
  ) {
    super(`a job cannot store \`${place}\`: it is ${problem}`);
  }
}

/** Where a check stands. */
interface Walk {
  readonly path: (string | number)[];
  readonly parents: object[];
  /** Whether a number must come back as a number, and not only with all its digits. */
  readonly keepsTypes: boolean;
}

/** Returns JSON that `jsonb` accepts. Members that are `undefined` are left out, as if they were missing. */
export function encode(name: string, value: unknown): string {
  check(value, { path: [name], parents: [], keepsTypes: false });
  return JSON.stringify(value);
}

/** A job without a payload has an empty object, which the workers of other languages can read. */
export function encodePayload(payload: unknown): string {
  if (payload === undefined) return "{}";
  check(payload, { path: ["payload"], parents: [], keepsTypes: true });
  return JSON.stringify(payload);
}

function check(value: unknown, walk: Walk): void {
  const problem = problemOf(value, walk);
  if (problem) throw new UnstorableError(walk.path.join("."), problem);
  if (typeof value !== "object" || value === null) return;
  walk.parents.push(value);
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index++) checkMember(index, value[index], walk);
  } else {
    for (const key of Object.keys(value)) {
      const member = (value as Record<string, unknown>)[key];
      if (member === undefined) continue;
      if (!isStorable(key)) check(key, walk);
      checkMember(key, member, walk);
    }
  }
  walk.parents.pop();
}

function checkMember(key: string | number, member: unknown, walk: Walk): void {
  if (typeof member !== "object" && !problemOf(member, walk)) return;
  walk.path.push(key);
  check(member, walk);
  walk.path.pop();
}

function problemOf(value: unknown, { parents, keepsTypes }: Walk): string | undefined {
  switch (typeof value) {
    case "boolean":
      return undefined;
    case "string":
      return isStorable(value) ? undefined : "a string with NUL or half a surrogate pair";
    case "number":
      if (Math.abs(value) <= Number.MAX_SAFE_INTEGER) return undefined;
      if (!Number.isFinite(value)) return "NaN or infinite, which JSON would turn into null";
      if (!keepsTypes || !becomesString(String(value))) return undefined;
      return "a number beyond Number.MAX_SAFE_INTEGER, which would come back as a string; convert it with String()";
    case "bigint":
      return "a BigInt; convert it with String()";
    case "undefined":
      return "undefined, which JSON would turn into null";
    case "object":
      return value === null ? undefined : problemOfObject(value, parents);
    default:
      return `a ${typeof value}`;
  }
}

function problemOfObject(value: object, parents: object[]): string | undefined {
  if (parents.includes(value)) return "circular";
  if (value instanceof Date) return "a Date, which would come back as a string; convert it with toISOString()";
  if (typeof (value as { toJSON?: unknown }).toJSON === "function") {
    return "an object with toJSON, which would come back as another value; call that method yourself";
  }
  if (Array.isArray(value)) {
    if (Object.values(value).length <= value.length) return undefined;
    return "an array with named fields, which JSON would drop; copy it with [...array], or use an object";
  }
  const prototype = Object.getPrototypeOf(value);
  if (isRoot(prototype) || hasOnlyFields(value)) return undefined;
  return `an instance of ${prototype.constructor?.name || "a class"} with more than data fields; convert it to a plain object or an array`;
}

/** Plain objects of another realm, such as Jest's, have another Object.prototype. */
function isRoot(prototype: object | null): boolean {
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Returns whether JSON keeps all of an instance, as of a DTO. A method or a getter may read state that it would lose. */
function hasOnlyFields(value: object): boolean {
  for (let type = Object.getPrototypeOf(value); !isRoot(type); type = Object.getPrototypeOf(type)) {
    if (Reflect.ownKeys(type).some((key) => key !== "constructor")) return false;
  }
  return Reflect.ownKeys(value).every((key) => {
    const field = Object.getOwnPropertyDescriptor(value, key);
    return typeof key === "string" && field?.enumerable && "value" in field;
  });
}
