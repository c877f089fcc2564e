// Writes results and progress as JSON that the broker accepts.

import { encode, UnstorableError } from "./encode.js";

/** The broker's limit for the JSON text of a result or a progress. */
const MAX_BYTES = 65_536;

/** What a function has returned, as a member of its acknowledgment. */
export type Returned = { jobResult: unknown } | { jobResultError: string };

export function encodeWithinLimit(name: string, value: unknown): string {
  const json = encode(name, value);
  const bytes = new TextEncoder().encode(json).length;
  if (bytes <= MAX_BYTES) return json;
  throw new UnstorableError(name, `too large: its JSON has ${bytes} bytes, but at most ${MAX_BYTES} are allowed`);
}

/** Copies a result. It never throws, because the job is done all the same. */
export function returnedOf(value: unknown): Returned {
  try {
    return { jobResult: JSON.parse(encodeWithinLimit("result", value ?? null)) };
  } catch (error) {
    // The place is left out, because keys can be data, and this text is logged.
    const problem = error instanceof UnstorableError ? error.problem : "nested too deeply, or has a getter that throws";
    return { jobResultError: `the result or a part of it is ${problem}` };
  }
}
