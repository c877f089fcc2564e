// Which queues a worker pops, and in which order: see "Turns among queues" in docs/internals/worker.md.
// All times are seconds.

/** How often a busy worker asks `wait_any` about its empty queues. */
const CHECK_INTERVAL = 0.02;

/** Without an answer, each empty queue costs a pop, so the next check comes only after this time. */
const MIN_EMPTY_TIME = 0.1;
const EMPTY_TIME_PER_QUEUE = 0.01;

/** How often all queues get a pop, because only a pop creates a missing queue or group. */
const FULL_ROUND_INTERVAL = 300;

/** A worker that may have missed a drop pops all queues sooner, but only once in this time. */
const MIN_FULL_ROUND_GAP = 1;
const FULL_ROUND_GAP_PER_QUEUE = 0.2;

/** Ranked queues come first. Of the others, the one that has started the fewest jobs is next. */
export class QueueOrder {
  readonly #started: Map<string, number>;
  /** The count from which the last queue has delivered. The next begins no lower, so none saves up turns. */
  #level = 0;
  /** The queues whose last pop has left slots free, and that `wait_any` has not named since. */
  readonly #empty = new Set<string>();
  /** Until then, a queue that has delivered is checked in each round: an acknowledgment may free its next job. */
  readonly #activeUntil = new Map<string, number>();
  /** Whether `wait_any` has been asked since the last round. */
  #hasAnswer = false;
  #checkAt = 0;
  #fullRoundAt: number;
  #lastFullRound: number;
  readonly #gap: number;
  /** Since when the worker has passed over empty queues without a wait or a full round. */
  #busySince: number | undefined;
  /** The queues that the last wait has named, until their next pop. */
  #named = new Set<string>();
  /** Whether `confirmEnd` has asked for a full round, and nothing has hinted at work since. */
  #isEnding = false;

  constructor(
    private readonly queues: readonly string[],
    private readonly ranked: readonly string[],
    now: number,
  ) {
    this.#started = new Map(queues.filter((queue) => !ranked.includes(queue)).map((queue) => [queue, 0]));
    this.#fullRoundAt = now + FULL_ROUND_INTERVAL;
    this.#lastFullRound = now;
    this.#gap = Math.max(MIN_FULL_ROUND_GAP, queues.length * FULL_ROUND_GAP_PER_QUEUE);
  }

  /** When all queues get a pop. A wait must end then. */
  get fullRoundAt(): number {
    return this.#fullRoundAt;
  }

  /** Returns the queues about which to ask `wait_any` before the next round. */
  toCheck(now: number): string[] {
    if (this.#empty.size > 0 && !this.#hasAnswer) this.#busySince ??= now;
    if (now >= this.#fullRoundAt || now >= (this.#busySince ?? now) + this.#gap) this.#forgetEmpty(now);
    const empty = this.queues.filter((queue) => this.#empty.has(queue));
    if (now >= this.#checkAt) return empty;
    const isActive = (queue: string) => now < (this.#activeUntil.get(queue) ?? 0);
    if (this.#hasAnswer || !empty.some((queue) => isActive(queue) || queue === this.ranked[0])) return [];
    return empty.filter((queue) => isActive(queue) || !this.#started.has(queue));
  }

  /** Notes the answer about the queues of `toCheck`. It is undefined after a failure. */
  noteCheck(asked: readonly string[], ready: readonly string[] | undefined, now: number): void {
    if (asked.length === this.#empty.size) {
      this.#checkAt = now + (ready ? CHECK_INTERVAL : Math.max(MIN_EMPTY_TIME, asked.length * EMPTY_TIME_PER_QUEUE));
    }
    this.expectJobs(ready ?? asked);
    this.#hasAnswer = true;
  }

  /** Notes the queues that a wait has named. After a timeout or a failure, all get a pop. */
  noteWait(ready: readonly string[], now: number): void {
    if (ready.length === 0) this.#forgetEmpty(now);
    this.expectJobs(ready);
    this.#named = new Set(ready);
    this.#busySince = undefined;
    this.#checkAt = now + CHECK_INTERVAL;
    this.#hasAnswer = true;
  }

  expectJobs(queues: Iterable<string>): void {
    for (const queue of queues) this.#empty.delete(queue);
  }

  /** Returns the queues to pop, until the worker has no more room. */
  beginRound(): string[] {
    const others = [...this.#started].filter(([queue]) => !this.#empty.has(queue)).sort((a, b) => a[1] - b[1]);
    // Only a new answer lets a worker pass over a ranked queue.
    const ranked = this.ranked.filter((queue) => !(this.#hasAnswer && this.#empty.has(queue)));
    const order = [...ranked, ...others.map(([queue]) => queue)];
    while (order.length > 0 && this.#empty.has(order.at(-1) ?? "")) order.pop();
    this.#hasAnswer = false;
    return order;
  }

  record(queue: string, asked: number, got: number, now: number): void {
    if (this.queues.length === 1) {
      this.#forgetEmpty(now);
      return;
    }
    const wasNamed = this.#named.delete(queue);
    if (got > 0 || wasNamed) this.#isEnding = false;
    // Either another worker was faster, or the queue was dropped, and maybe others after it.
    if (got === 0 && wasNamed) this.#fullRoundAt = Math.min(this.#fullRoundAt, this.#lastFullRound + this.#gap);
    const started = this.#started.get(queue);
    if (got > 0) this.#activeUntil.set(queue, now + CHECK_INTERVAL);
    if (got > 0 && started !== undefined) {
      this.#level = Math.max(this.#level, started);
      this.#started.set(queue, this.#level + got);
    }
    if (got >= asked) {
      this.#empty.delete(queue);
      return;
    }
    this.#empty.add(queue);
    // If all are empty, none has had to wait for another, so none pays later for the jobs that it has started.
    const others = [...this.#started.keys()];
    if (others.every((one) => this.#empty.has(one))) for (const one of others) this.#started.set(one, this.#level);
  }

  /** Returns whether a worker without work may end. A full round comes first: `has_work` needs the group. */
  confirmEnd(now: number): boolean {
    if (this.#isEnding || this.queues.length === 1) return true;
    this.#isEnding = true;
    this.#fullRoundAt = now;
    return false;
  }

  #forgetEmpty(now: number): void {
    this.#empty.clear();
    this.#named.clear();
    this.#busySince = undefined;
    this.#lastFullRound = now;
    this.#fullRoundAt = now + FULL_ROUND_INTERVAL;
  }
}
