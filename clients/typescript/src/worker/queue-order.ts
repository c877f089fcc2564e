/** The order in which a worker asks its queues: ranked ones first, then the one that has started the fewest jobs. */
export class QueueOrder {
  readonly #started: Map<string, number>;

  /** `turn` is the number of jobs that another queue may start before an empty one is asked again. */
  constructor(
    queues: readonly string[],
    private readonly ranked: readonly string[],
    private readonly turn: number,
  ) {
    this.#started = new Map(queues.filter((queue) => !ranked.includes(queue)).map((queue) => [queue, 0]));
  }

  order(): string[] {
    return [...this.ranked, ...[...this.#started].sort((a, b) => a[1] - b[1]).map(([queue]) => queue)];
  }

  record(queue: string, asked: number, got: number): void {
    const started = this.#started.get(queue);
    if (started === undefined) return;
    // An empty queue saves up no turns, and a busy worker makes about one empty pop for each full one.
    this.#started.set(queue, got < asked ? Math.max(...this.#started.values()) + this.turn : started + got);
  }
}
