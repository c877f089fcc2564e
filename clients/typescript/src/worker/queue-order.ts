import { now } from "../common/waiting.js";

/** A queue that was found empty comes last for at most so many seconds, however long the jobs of the others take. */
const MIN_EMPTY_TIME = 0.1;
const EMPTY_TIME_PER_QUEUE = 0.01;
/** With a distant database it comes last for longer, so that empty pops add at most a fifth to the worker's time. */
const ROUND_TRIPS_PER_QUEUE = 5;

/** The order in which a worker asks its queues: ranked ones first, then the one that has started the fewest jobs. */
export class QueueOrder {
  readonly #started: Map<string, number>;
  /** The count from which the last queue has delivered. The next begins no lower, so none saves up turns. */
  #level = 0;
  /** The state at the pop that has emptied a queue. */
  readonly #emptied = new Map<string, { level: number; clock: number; emptyQueues: number }>();
  /** It stands during empty pops. Otherwise slow ones would make each other due in every round. */
  #clock = 0;
  #notedAt = now();
  /** The time of the fastest pop, so a slow moment delays no queue. */
  #roundTrip = Infinity;

  /** With quick jobs, a worker makes one empty pop for each `turn` jobs of a busy queue. */
  constructor(
    queues: readonly string[],
    private readonly ranked: readonly string[],
    private readonly turn: number,
  ) {
    this.#started = new Map(queues.filter((queue) => !ranked.includes(queue)).map((queue) => [queue, 0]));
  }

  order(): string[] {
    this.#clock += this.#takeElapsed();
    const others = [...this.#started].sort((a, b) => Number(this.#isEmpty(a[0])) - Number(this.#isEmpty(b[0])) || a[1] - b[1]);
    return [...this.ranked, ...others.map(([queue]) => queue)];
  }

  record(queue: string, asked: number, got: number): void {
    const started = this.#started.get(queue);
    if (started === undefined) return;
    const elapsed = this.#takeElapsed();
    this.#roundTrip = Math.min(this.#roundTrip, elapsed);
    if (got > 0) {
      this.#clock += elapsed;
      this.#level = Math.max(this.#level, started);
      this.#started.set(queue, this.#level + got);
    }
    this.#emptied.delete(queue);
    if (got < asked) this.#emptied.set(queue, { level: this.#level, clock: this.#clock, emptyQueues: this.#emptied.size + 1 });
    // If all are empty, none has had to wait for another, so none pays later for the jobs that it has started.
    if (this.#emptied.size === this.#started.size) for (const one of this.#started.keys()) this.#started.set(one, this.#level);
  }

  #isEmpty(queue: string): boolean {
    const emptied = this.#emptied.get(queue);
    if (emptied === undefined) return false;
    const { level, clock, emptyQueues } = emptied;
    const perQueue = Math.max(EMPTY_TIME_PER_QUEUE, ROUND_TRIPS_PER_QUEUE * this.#roundTrip);
    const seconds = Math.max(MIN_EMPTY_TIME, emptyQueues * perQueue);
    return this.#level < level + emptyQueues * this.turn && this.#clock < clock + seconds;
  }

  #takeElapsed(): number {
    const before = this.#notedAt;
    this.#notedAt = now();
    return this.#notedAt - before;
  }
}
