// Refuses subscribers in one process that would divide a group's events between different handlers.

import { shared } from "../common/shared.js";
import { ALL_TYPES } from "../worker/message.js";
import type { Settings } from "../worker/settings.js";

type Subscription = Pick<Settings, "queues" | "group" | "jobs"> & { database: string };

const running = shared("running-subscriptions", () => new Set<Subscription>());

/** Counts a subscriber as running until the returned function is called. */
export function claimEvents({ queues, group, jobs }: Settings, database: string): () => void {
  const own = { queues, group, jobs, database };
  const [type] = [...running].flatMap((other) => contestedTypes(own, other));
  if (type !== undefined) {
    throw new Error(
      `two subscribers of the group \`${group}\` handle \`${type}\` in this process, and each event would reach ` +
        "only one of them; give each subscriber a group of its own " +
        "(a new group gets the stored events again, unless it starts now), or give both the same function",
    );
  }
  running.add(own);
  return () => void running.delete(own);
}

function contestedTypes(one: Subscription, other: Subscription): string[] {
  if (one.database !== other.database || one.queues[0] !== other.queues[0] || one.group !== other.group) return [];
  return [...one.jobs.keys(), ...other.jobs.keys()].filter((type) => {
    const [ours, theirs] = [one, other].map(({ jobs }) => jobs.get(type) ?? jobs.get(ALL_TYPES));
    return ours && theirs && ours.handler !== theirs.handler;
  });
}
