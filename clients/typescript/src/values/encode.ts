// Writes JSON that reads back as the same value. Errors name the place of a value, and never quote it.

import { isStorable } from "../common/input.js";

export class UnstorableError extends TypeError {
  constructor(
    place: string,
    readonly problem: string,
  ) {
    super(`a job cannot store \`${place}\`: it is ${problem}`);
  }
}

/** Returns JSON that `jsonb` accepts. Members that are `undefined` are left out, as if they were missing. */
export function encode(name: string, value: unknown): string {
  check(value, [name], []);
  return JSON.stringify(value);
}

function check(value: unknown, path: (string | number)[], parents: object[]): void {
  const problem = problemOf(value, parents);
  if (problem) throw new UnstorableError(path.join("."), problem);
  if (typeof value !== "object" || value === null) return;
  parents.push(value);
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index++) checkMember(index, value[index], path, parents);
  } else {
    for (const key of Object.keys(value)) {
      const member = (value as Record<string, unknown>)[key];
      if (member === undefined) continue;
      if (!isStorable(key)) check(key, path, parents);
      checkMember(key, member, path, parents);
    }
  }
  parents.pop();
}

function checkMember(key: string | number, member: unknown, path: (string | number)[], parents: object[]): void {
  if (typeof member !== "object" && !problemOf(member, parents)) return;
  path.push(key);
  check(member, path, parents);
  path.pop();
}

function problemOf(value: unknown, parents: object[]): string | undefined {
  switch (typeof value) {
    case "boolean":
      return undefined;
    case "string":
      return isStorable(value) ? undefined : "a string with NUL or half a surrogate pair";
    case "number":
      return Number.isFinite(value) ? undefined : "NaN or infinite, which JSON would turn into null";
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
  if (Array.isArray(value)) return undefined;
  const prototype = Object.getPrototypeOf(value);
  if (isRoot(prototype) || hasOnlyFields(value)) return undefined;
  if (value instanceof Date) return "a Date, which would come back as a string; convert it with toISOString()";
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
