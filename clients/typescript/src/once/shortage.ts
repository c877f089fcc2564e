// Keeps jobs that get no connection from crowding out a worker's other jobs. All times are seconds.
//
// The worker cannot tell two cases apart, so it serves both. If its own pool is broken, other workers can run the jobs,
// so it offers them with a short pause. If one tenant's database is broken, nobody can, so the pauses grow.

/** A job that is offered to other workers comes again soon. This worker stays away from its queue for longer. */
const OFFER_PAUSE = { job: 2, queue: 10 };

/** Jobs are offered for `OFFER_TIME` in each `OFFER_INTERVAL`. */
const OFFER_TIME = 5;
const OFFER_INTERVAL = 60;

const MIN_PAUSE = 20;
const MAX_PAUSE = 300;
const MEMORY = 120;

export class Shortage {
  #offeredAt = -Infinity;
  #dueAt = -Infinity;

  constructor(private readonly concurrency: number) {}

  /** The success of other jobs does not end it, because one source may serve many tenants. */
  lasts(time: number): boolean {
    return time < this.#dueAt + MEMORY;
  }

  /** Returns the pauses for a job that is given back. Such jobs get about half of the worker slots' time at most. */
  pauseAfter(waited: number, time: number): { job: number; queue?: number } {
    const pause = Math.min(Math.max(0, this.#dueAt - time) + (2 * waited) / this.concurrency, MAX_PAUSE);
    this.#dueAt = time + pause;
    if (time >= this.#offeredAt + OFFER_INTERVAL) this.#offeredAt = time;
    return time < this.#offeredAt + OFFER_TIME ? OFFER_PAUSE : { job: Math.max(pause, MIN_PAUSE) };
  }
}
