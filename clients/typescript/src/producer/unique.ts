// The keys of unique jobs. All libraries make the same ones: see crates/queen-jobs/vectors/README.md.

import { isStorable } from "../common/input.js";
import { sha256 } from "../common/sha256.js";
import { DEFAULT_PARTITION } from "../values/keys.js";

const MAX_TIMER_KEY_BYTES = 512;
const MAX_TRANSACTION_ID_BYTES = 65_535;

const utf8 = (text: string) => new TextEncoder().encode(text);

export function keyPerJob(job: string, text: unknown): string {
  if (typeof text === "string" && isStorable(text)) return `job:${JSON.stringify([job, text])}`;
  throw new TypeError("`uniquePerJob` must be a string that has neither NUL nor half a surrogate pair");
}

/** Returns the name of a scheduled unique job. Timers are unique in a queue, but jobs in a partition. */
export function timerKey(partition: string, unique: string): string {
  if (partition === DEFAULT_PARTITION) return unique;
  const key = JSON.stringify([partition, unique]);
  const bytes = utf8(key);
  return bytes.length <= MAX_TIMER_KEY_BYTES ? key : `sha256:${sha256(bytes)}`;
}

export function isTransactionId(key: string): boolean {
  return !/\p{Cc}/u.test(key) && utf8(key).length <= MAX_TRANSACTION_ID_BYTES;
}
