// The key of a job or an event, which names its partition.

import { text } from "../common/input.js";

export const DEFAULT_PARTITION = "Default";

/** The key of a job or an event. An integer is the same key as its digits. */
export type Key = string | number | bigint;

/**
 * `Key` in a call, where `K` has its default. In a type from `Parameters`, `K` is unknown. Programs both read a string
 * from such a key and give it an integer.
 */
// biome-ignore lint/suspicious/noExplicitAny: no other type allows both.
export type KeyParameter<K> = unknown extends K ? any : Key;

/** Options whose `key` may also be an integer. */
export type WithKey<Options, Given = Key> = Omit<Options, "key"> & { key?: Given | undefined };

export function keyText(name: string, value: unknown): string {
  if (Number.isSafeInteger(value) || typeof value === "bigint") return String(value);
  if (typeof value === "string") return text(name, value);
  throw new TypeError(`\`${name}\` must be a string, a safe integer or a BigInt`);
}
