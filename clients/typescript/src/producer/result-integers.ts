// Applies the rule for large integers to results and progress. A producer asks for the database's defaults only when it
// meets such an integer.

import { escaping, STDERR, Warnings } from "../common/log.js";
import { fetchText, type Query } from "../drivers/database.js";
import { bigIntegersOf } from "../values/decode.js";
import { JsonReader } from "../values/json-reader.js";
import type { ResultRow } from "./result.js";

/** A refused call would abort the caller's transaction. */
const MAY_READ_DEFAULTS = `SELECT
  (has_function_privilege(to_regprocedure('queen.defaults(text)'), 'EXECUTE') IS TRUE)::text AS result`;

const AS_STRINGS = "SELECT coalesce(queen.defaults() #>> '{worker,bigIntegersAsStrings}', 'false') AS result";

const warnings = new Warnings(escaping(STDERR));

export async function prepareIntegers(query: Query, rows: ResultRow[]): Promise<void> {
  const texts = rows.flatMap(({ valueJson = "", progressJson = "" }) => [valueJson, progressJson]);
  if (texts.every((json) => bigIntegersOf(json).next().done)) return;
  const isTrue = async (statement: string) => (await fetchText(query, statement, [])) === "true";
  const bigIntegersAsStrings = (await isTrue(MAY_READ_DEFAULTS)) && (await isTrue(AS_STRINGS));
  const reader = new JsonReader({ bigIntegersAsStrings }, warnings);
  for (const row of rows) {
    row.valueJson &&= reader.prepare(row.valueJson, "result");
    row.progressJson &&= reader.prepare(row.progressJson, "progress");
  }
}
