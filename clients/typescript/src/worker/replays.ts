// Asks the broker which jobs are replays or repairs. Producers can choose transaction ids and headers that look alike.

import { mayNotCall } from "./connection/advice.js";
import type { Connection } from "./connection/connection.js";
import { mayBeReplay, type Message } from "./message.js";
import { ORIGINALS } from "./statements.js";

/** Sets `original` of the messages that may have one, unless the login may not ask. */
export async function findOriginals(connection: Connection, messages: readonly Message[]): Promise<void> {
  const asked = messages.filter(mayBeReplay);
  if (asked.length === 0) return;
  const values = [asked.map(({ partitionId }) => partitionId), asked.map(({ offset }) => String(offset))];
  try {
    const { rows } = await connection.fetch(ORIGINALS, values);
    for (const [index, message] of asked.entries()) {
      const json = rows[index]?.[0];
      if (json) message.original = JSON.parse(json);
    }
  } catch (error) {
    if (!mayNotCall(error)) throw error;
  }
}
