// Flows: a set of jobs, and a last job that runs when all of them are completed. A job's `openFlow` creates one.

import type { Database } from "../drivers/database.js";
import { type EnqueueOptions, flowId, storeOf } from "./enqueue.js";
import { type CancelledFlow, dateOf, type FlowState, type JobResult, resultOf } from "./result.js";

/** Those of `enqueue` apply to the last job. `flow` makes it a member of another flow. */
export interface FlowOptions
  extends Pick<EnqueueOptions, "flow" | "key" | "priority" | "deadline" | "correlationId" | "headers"> {
  /** The name that the console shows. By default, that of the last job. */
  name?: string | undefined;
  /** Wait only for this consumer group. By default, a member has ended when all groups that read it have settled it. */
  group?: string | undefined;
  /** Keep the members' outcomes and results for `flowMembers`, and wait for their replays. */
  keepMembers?: boolean | undefined;
  /**
   * Pass false to run the last job however the members have ended, as a report or a cleanup needs. By default, it runs
   * only if all are completed. True also keeps the members.
   */
  stopOnFailure?: boolean | undefined;
}

/**
 * Lets a flow finish when all its members have ended. A running member can still add others. Returns false if the flow
 * was sealed before.
 */
export async function sealFlow(database: Database, id: string): Promise<boolean> {
  return storeOf(database).sealFlow(flowId("id", id));
}

/** Returns `undefined` if there is no such flow. The counts can be some seconds behind. */
export async function flowState(database: Database, id: string): Promise<FlowState | undefined> {
  const row = await storeOf(database).flowState(flowId("id", id));
  return (
    row && { ...row, createdAt: dateOf(row.createdAt), sealedAt: dateOf(row.sealedAt), endedAt: dateOf(row.endedAt) }
  );
}

export interface FlowMember<Result = unknown> extends JobResult<Result> {
  readonly id: string;
  readonly queue: string;
}

/**
 * Returns what has become of each member, in the order in which they were added. The flow needs `keepMembers: true` or
 * `stopOnFailure: true`. In its last job, pass the `id` of the context.
 */
export async function flowMembers<Result = unknown>(database: Database, id: string): Promise<FlowMember<Result>[]> {
  const rows = await storeOf(database).flowMembers(flowId("id", id));
  return rows.map((row) => Object.assign(resultOf<Result>(row), { id: row.id, queue: row.queue }));
}

/** Cancels a flow's last job, its unfinished members, and the flows among them. */
export async function cancelFlow(database: Database, id: string): Promise<CancelledFlow> {
  return storeOf(database).cancelFlow(flowId("id", id));
}
