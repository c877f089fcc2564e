// What the database tells about a job or a flow: its state, result and progress.

import { shareClass } from "../common/shared.js";
import { readerWithoutWorker } from "../values/decode.js";

export type JobState = "scheduled" | "waiting" | "running" | "done" | "dead" | "unknown";
export type ResultState = "scheduled" | "waiting" | "running" | "ended" | "unknown";

/** `settled` means that queen does not know how the job has ended. */
export type JobOutcome = "completed" | "cancelled" | "skipped" | "expired" | "dead" | "settled";

/** What is known about a job. */
export interface JobResult<Result = unknown> {
  readonly state: ResultState;
  readonly outcome: JobOutcome | undefined;
  readonly hasValue: boolean;
  /** What the function has returned, or `null` for `undefined`. Without a value, it throws a `NoResultError`. */
  readonly value: Result extends void ? null : Result;
  /** Why the result of a completed job was not stored. */
  readonly resultError: string | undefined;
  readonly progress: unknown;
  /** The error of the last failed attempt. */
  readonly error: string | undefined;
  /** Of a completed job without a result, neither this nor its start and end are known. */
  readonly attempts: number | undefined;
  readonly enqueuedAt: Date | undefined;
  readonly startedAt: Date | undefined;
  readonly endedAt: Date | undefined;
  /** Who has cancelled or skipped the job. */
  readonly endedBy: string | undefined;
}

/** A job has no value: it has not ended, has not succeeded, is unknown, or has stored none. */
export class NoResultError extends Error {
  override name = "NoResultError";
}

/** A job has not ended within the `timeout` of `wait`. It is not cancelled. */
export class WaitTimeoutError extends Error {
  override name = "WaitTimeoutError";
}

for (const [name, type] of Object.entries({ NoResultError, WaitTimeoutError })) shareClass(name, type);

/** Returns the JSON of a `ResultRow`. */
export const READ_RESULT = `SELECT 'json:' || json_strip_nulls(json_build_object(
    'state', state, 'outcome', outcome, 'valueJson', result_text, 'resultError', result_error,
    'progressJson', progress::text, 'error', error, 'attempts', attempts, 'endedBy', ended_by,
    'enqueuedAt', enqueued_at, 'startedAt', started_at, 'endedAt', ended_at))::text AS result
  FROM queen.job_result($1::text, $2::text::uuid, nullif($3::text, ''))`;

type Texts =
  "valueJson" | "resultError" | "progressJson" | "error" | "endedBy" | "enqueuedAt" | "startedAt" | "endedAt";

export interface ResultRow extends Partial<Record<Texts, string>> {
  state: ResultState;
  outcome?: JobOutcome;
  attempts?: number;
}

export function dateOf(time: string | undefined): Date | undefined {
  return time === undefined ? undefined : new Date(time);
}

export function resultOf<Result>(row: ResultRow): JobResult<Result> {
  const { state, outcome, resultError, error, attempts, endedBy, valueJson, progressJson } = row;
  const result = {
    ...{ state, outcome, resultError, error, attempts, endedBy },
    hasValue: valueJson !== undefined,
    value: (valueJson && readerWithoutWorker.parse(valueJson, "result")) as JobResult<Result>["value"],
    progress: progressJson && readerWithoutWorker.parse(progressJson, "progress"),
    enqueuedAt: dateOf(row.enqueuedAt),
    startedAt: dateOf(row.startedAt),
    endedAt: dateOf(row.endedAt),
  };
  if (result.hasValue) return result;
  // It is not enumerable, so that a program can copy the result, or send it as JSON.
  return Object.defineProperty(result, "value", {
    enumerable: false,
    get() {
      throw new NoResultError(`the job has no result: ${reasonOf(row)}`);
    },
  });
}

function reasonOf({ state, outcome, resultError, error }: ResultRow): string {
  if (state === "unknown") return "the queue has no such job; it is not committed, or retention has deleted it";
  if (state !== "ended") return `it is ${state}`;
  if (outcome === "completed") return resultError ?? "its worker has stored none; set `keepResult`";
  return `its outcome is ${outcome}${error ? `: ${error}` : ""}`;
}

/** A wait asks again after a tenth of the time that it has lasted, within these bounds. */
const MIN_POLL_PAUSE_MS = 2;
const MAX_POLL_PAUSE_MS = 250;

export async function untilEnded(
  read: () => Promise<ResultRow>,
  seconds: number,
  signal: AbortSignal | undefined,
): Promise<ResultRow> {
  const begun = performance.now();
  for (;;) {
    signal?.throwIfAborted();
    const row = await read();
    if (row.state === "ended" || row.state === "unknown") return row;
    const waited = performance.now() - begun;
    const left = seconds * 1000 - waited;
    if (left <= 0) throw new WaitTimeoutError(`the job has not ended within ${seconds}s; it is ${row.state}`);
    const pause = Math.min(Math.max(waited / 10, MIN_POLL_PAUSE_MS), MAX_POLL_PAUSE_MS, left);
    await new Promise((resolve) => setTimeout(resolve, pause));
  }
}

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
  /** A flow stops unless this is false. */
  stopsOnFailure: boolean | undefined;
}
