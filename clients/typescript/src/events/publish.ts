// Publishes events on a connection of the library's user.

import { isObject, knownOptions, text } from "../common/input.js";
import type { Database } from "../drivers/database.js";
import { type JobType, pushArguments, storeOf, withHooks } from "../producer/enqueue.js";
import { encode } from "../values/encode.js";
import type { Key } from "../values/keys.js";

export interface PublishOptions {
  /** Events with the same key keep their order. All events without a key share one. */
  key?: Key | undefined;
  /** A JSON object that handlers find in their context. */
  headers?: Record<string, unknown> | undefined;
  /** Store the event only if its key has had none with this id in the last hour. */
  transactionId?: string | undefined;
}

/** Stores an event, whose member `type` names its type, and returns its id. In a transaction, it exists if that commits. */
export async function publish(
  database: Database,
  queue: string,
  event: object,
  options: PublishOptions = {},
): Promise<string> {
  const store = storeOf(database);
  knownOptions("publish", options, ["key", "headers", "transactionId"]);
  if (!isObject(event)) {
    throw new TypeError("an event is one object, and neither an array nor its JSON");
  }
  const job: JobType = {
    queue: text("queue", queue),
    name: "type" in event ? String(event.type) : "",
    priority: "normal",
  };
  const named = pushArguments(job, options);
  const bodies = [encode("event", event)];
  return withHooks({ job, bodies, named, options }, (batch) => store.publish(batch));
}
