// The jobs that a worker takes beyond its free slots: see "Prefetch" in docs/internals/worker.md. All times are seconds.

import { PARTITION_OF_PRIORITY } from "../values/keys.js";

/** A pop takes as many further jobs as its queue has both started and completed in this time. */
const WINDOW = 0.01;
const MAX_PREFETCH = 1000;

/** A prefetched job starts within this time of its pop's answer, or is given back. */
export const MAX_WAIT = 0.05;

/** While prefetched jobs wait, completions gather for this time, so that most leases are completed whole. */
export const MAX_SETTLE_DELAY = 0.01;

/** So many times the last prefetch may be unsettled, because several pops share a commit. */
const UNSETTLED_PREFETCHES = 4;

/**
 * Orders a pop's prefetched jobs so that their partitions take turns. Otherwise one key would lose all that are given back.
 * Each job that is `starting` in a free slot has had a turn.
 */
export function inTurns<Job>(starting: Job[], jobs: Job[], partitionOf: (job: Job) => string | undefined): Job[] {
  if (jobs.every((job) => partitionOf(job) === partitionOf(jobs[0] as Job))) return jobs;
  const counts = new Map<string | undefined, number>();
  for (const partition of starting.map(partitionOf)) counts.set(partition, (counts.get(partition) ?? 0) + 1);
  const places = jobs.map((job) => {
    const partition = partitionOf(job);
    const turn = counts.get(partition) ?? 0;
    counts.set(partition, turn + 1);
    const rank = partition === PARTITION_OF_PRIORITY.urgent ? -1 : partition === PARTITION_OF_PRIORITY.low ? 1 : 0;
    return { job, rank, turn };
  });
  return places.sort((one, other) => one.rank - other.rank || one.turn - other.turn).map(({ job }) => job);
}

export class Prefetch<Job> {
  /** For each queue, when its last completed jobs have started. */
  readonly #starts = new Map<string, number[]>();
  /** The next one is last. */
  #waiting: Job[] = [];
  #waitEndsAt = 0;
  #lastSize = 0;

  get hasJobs(): boolean {
    return this.#waiting.length > 0;
  }

  /** How many more jobs than usual may be unsettled. */
  get extraUnsettled(): number {
    return UNSETTLED_PREFETCHES * this.#lastSize;
  }

  noteDone(queue: string, startedAt: number): void {
    const starts = this.#starts.get(queue);
    if (!starts) this.#starts.set(queue, [startedAt]);
    else if (starts.push(startedAt) > 2 * MAX_PREFETCH) starts.splice(0, MAX_PREFETCH);
  }

  /** Returns the prefetch that the next pop of a queue asks for. */
  count(queue: string, now: number): number {
    const starts = this.#starts.get(queue)?.filter((at) => at > now - WINDOW) ?? [];
    this.#starts.set(queue, starts);
    return Math.min(starts.length, MAX_PREFETCH);
  }

  /** Keeps the jobs of a pop that have found no free slot. */
  keep(jobs: Job[], now: number): void {
    this.#waiting = jobs.reverse();
    this.#waitEndsAt = now + MAX_WAIT;
    this.#lastSize = jobs.length;
  }

  /** Returns the job to start next, unless the wait is over. A timer would be late behind a job that blocks the event loop. */
  next(now: number): Job | undefined {
    return now <= this.#waitEndsAt ? this.#waiting.pop() : undefined;
  }

  /** Returns some of the jobs to give back. The others keep their order. */
  take(isChosen: (job: Job) => boolean): Job[] {
    const chosen = new Set(this.#waiting.filter(isChosen));
    this.#waiting = this.#waiting.filter((job) => !chosen.has(job));
    return [...chosen].reverse();
  }

  /** Returns the jobs to give back. */
  takeRest(): Job[] {
    if (this.hasJobs) this.#lastSize = 0;
    return this.#waiting.splice(0).reverse();
  }
}
