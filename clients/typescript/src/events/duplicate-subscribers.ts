// Warns of subscribers in one process that divide a group's events between different handlers.

import { shared } from "../common/shared.js";
import { ALL_TYPES } from "../worker/message.js";
import type { Settings } from "../worker/settings.js";

type Subscription = Pick<Settings, "queues" | "group" | "jobs">;

const running = shared("running-subscribers", () => new Set<Subscription>());

/** Counts a subscriber as running until the returned function is called. */
export function warnOfDuplicateSubscribers(settings: Settings): () => void {
  const [type] = [...running].flatMap((other) => contestedTypes(settings, other));
  if (type !== undefined) {
    settings.logger.warn(
      `two subscribers of the group \`${settings.group}\` handle \`${type}\` in this process, and each event reaches ` +
        "only one of them; give each subscriber a group of its own " +
        "(a new group gets the stored events again, unless it starts now)",
    );
  }
  running.add(settings);
  return () => void running.delete(settings);
}

function contestedTypes(one: Subscription, other: Subscription): string[] {
  if (one.queues[0] !== other.queues[0] || one.group !== other.group) return [];
  return [...one.jobs.keys(), ...other.jobs.keys()].filter((type) => {
    const [ours, theirs] = [one, other].map(({ jobs }) => jobs.get(type) ?? jobs.get(ALL_TYPES));
    return ours && theirs && ours.handler !== theirs.handler;
  });
}
