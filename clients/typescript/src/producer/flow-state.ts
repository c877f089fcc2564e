// What the database tells about a flow.

import type { JobOutcome, ResultRow } from "./result.js";

/** How many members a flow has, and how many of them have each outcome. */
export type FlowCounts = Record<"total" | JobOutcome, number>;

export interface FlowState {
  /** A flow is `finished` when its last job is enqueued, and `cancelled` if that job was cancelled before. */
  state: "open" | "sealed" | "finished" | "cancelled";
  name?: string;
  /** The queue of the last job. */
  queue: string;
  /** The flow of which the last job is a member. */
  parentId?: string;
  unfinished: number;
  counts: FlowCounts;
  createdAt: Date | undefined;
  sealedAt: Date | undefined;
  endedAt: Date | undefined;
}

type Times = "createdAt" | "sealedAt" | "endedAt";

export type FlowRow = Omit<FlowState, Times> & Partial<Record<Times, string>>;

export type MemberRow = ResultRow & { id: string; queue: string };

/** What `cancelFlow` has done. */
export interface CancelledFlow {
  cancelled: number;
  /** The jobs that go on, by the reasons of `queen.cancel_flow`, such as `ordered`. */
  left: Record<string, number>;
}

export interface FlowSettings {
  name: string;
  group: string | undefined;
  keepsMembers: boolean;
  stopsOnFailure: boolean;
}
