// Finds the cause that follows the text of a stored error. `vectors/causes.json` holds all libraries to one rule.

import { beforeStatement, hasParameters, withoutParameters } from "../drivers/drizzle.js";
import { withoutArguments } from "../drivers/prisma.js";

/** A line of its own, so that the broker's masks neither reach into the cause nor take it for the value of a name. */
const CAUSED_BY = "\ncaused by: ";

const MAX_DEPTH = 32;
const MAX_CAUSES = 3;

/** The most characters of a cause that the worker sends. The broker keeps fewer. */
const MAX_CAUSE_LENGTH = 16_384;

const STARTS_IN_WORD = /^[\p{L}\p{N}_]/u;
const ENDS_IN_WORD = /[\p{L}\p{N}_]$/u;

export interface Cause {
  name: string;
  message: string;
}

/** Removes the parts of the payload that ORMs quote. */
export function masked(text: string): string {
  return withoutArguments(withoutParameters(text));
}

/** Returns the innermost causes of a thrown value that its `text` lacks. */
export function missingCauses(text: string, thrown: unknown): Cause[] {
  const causes: Cause[] = [];
  try {
    let known = text;
    for (const error of innermost(thrown as Error, new Set([thrown]), MAX_DEPTH)) {
      if (error === thrown) continue;
      const cause = { name: String(error.name), message: masked(messageOf(error)).trim().slice(0, MAX_CAUSE_LENGTH) };
      const isRepeated = causes.some((other) => lineOf(other) === lineOf(cause));
      if (isRepeated || hasWords(known, cause.message || cause.name)) continue;
      known += lineOf(cause);
      if (causes.push(cause) === MAX_CAUSES) break;
    }
  } catch {
    // A getter of the user has failed, which must not change the result of the attempt.
  }
  return causes;
}

/** Returns whether a text has a cause as whole words. One without a letter, such as an id, can be there by chance. */
function hasWords(text: string, cause: string): boolean {
  if (!/\p{L}/u.test(cause)) return false;
  const [opensWord, closesWord] = [STARTS_IN_WORD.test(cause), ENDS_IN_WORD.test(cause)];
  for (let start = text.indexOf(cause); start >= 0; start = text.indexOf(cause, start + 1)) {
    const end = start + cause.length;
    // A letter can take two code units.
    const [before, after] = [text.slice(Math.max(0, start - 2), start), text.slice(end, end + 2)];
    if (!(opensWord && ENDS_IN_WORD.test(before)) && !(closesWord && STARTS_IN_WORD.test(after))) return true;
  }
  return false;
}

/** Returns the error that the broker stores. It masks all that follows Drizzle's parameters, so there the causes come first. */
export function withCauses(text: string, causes: readonly Cause[] = []): string {
  if (!hasParameters(text)) return text + causes.map(lineOf).join("");
  return causes.reduce((whole, { name, message }) => beforeStatement(whole, message || name), text);
}

function lineOf({ name, message }: Cause): string {
  return CAUSED_BY + [name, message].filter(Boolean).join(": ");
}

function innermost(error: Error, seen: Set<unknown>, depth: number): Error[] {
  if (depth === 0) return [error];
  const causes: unknown[] = error instanceof AggregateError ? [...error.errors, error.cause] : [error?.cause];
  const found = causes.flatMap((cause) =>
    isError(cause) && !seen.has(cause) ? innermost(cause, seen.add(cause), depth - 1) : [],
  );
  return found.length > 0 ? found : [error];
}

/** Other values stay out, as they do in the traceback, because programs pass a request or a response as `cause`. */
function isError(value: unknown): value is Error {
  return typeof (value as Error | undefined)?.stack === "string";
}

/** Returns the message as the traceback has it. Knex later adds the statement, with its values for some databases. */
function messageOf({ stack = "", message }: Error): string {
  if (typeof message === "string" && stack.includes(message)) return message;
  const [heading = ""] = stack.split("\n    at ", 1);
  return heading.replace(/^[^:\n]*:?/, "");
}
