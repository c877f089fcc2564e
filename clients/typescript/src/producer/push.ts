// Stores items with `queen.push_items`.

import { fetchText, type Query } from "../drivers/database.js";

/** All ids come in one row, because each row costs a driver time. */
const PUSH = "SELECT coalesce(string_agg(message_id::text, ' '), '') AS result FROM queen.push_items($1::text)";

/** A user's connection plans each statement anew, so an aggregate adds a fifth to the cost of one item. */
const PUSH_ONE = "SELECT message_id::text AS result FROM queen.push_items($1::text)";

/** Takes the JSON of each item, and returns their ids in the same order. */
export async function pushItems(query: Query, items: readonly string[]): Promise<string[]> {
  const ids = await fetchText(query, items.length === 1 ? PUSH_ONE : PUSH, [`[${items.join()}]`]);
  return ids === "" ? [] : ids.split(" ");
}
