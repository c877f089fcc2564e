// Decides what follows a subscriber's pop that has left places free: see docs/internals/subscriber-loop.md.

import { after, Bell } from "../common/waiting.js";
import type { Message } from "../worker/message.js";

/** The longest pause with the default `gatherEvents`, in seconds. */
const GATHER_TIME = 0.01;

/** Without that default, the seconds that a handler gets to end if its key has more events. */
const HANDLER_TIME = 0.001;

/** Older events are a backlog, of which some limit lets only a few through. A pause would slow it down. */
const MAX_STREAM_AGE_MS = 100;

/** The statement after a pause. */
export type Next = "pop" | "wait";

/** Saves the statement that waits for events, if more are about to come. */
export class Pace {
  #isStream = false;
  #hasMore = false;
  #afterHandler: Next | undefined;
  readonly #ended = new Bell();

  constructor(private readonly gathersEvents: boolean) {}

  beginPop(): void {
    this.#isStream = false;
    this.#hasMore = false;
    this.#afterHandler = undefined;
  }

  noteTaken(messages: Message[]): void {
    const events = messages.reduce((sum, { event }) => sum + (event?.ids.length ?? 0), 0);
    const areNew = messages.every((one) => one.poppedAtMs - one.storedAtMs < MAX_STREAM_AGE_MS);
    this.#isStream = this.gathersEvents && areNew && events > 1;
    this.#hasMore = messages.some(({ event }) => event?.more);
  }

  /** Notes the end of a handler whose key has more events. */
  endPause(next: Next): void {
    if (this.#afterHandler !== "pop") this.#afterHandler = next;
    this.#ended.ring();
  }

  /** Returns at once unless more events are about to come. */
  async pause(): Promise<Next> {
    if (this.#isStream || this.#hasMore) {
      // Handlers that end at once share the next pop.
      await new Promise(setImmediate);
      if (!this.#afterHandler) {
        const timer = after(this.gathersEvents ? GATHER_TIME : HANDLER_TIME, () => this.#ended.ring());
        await this.#ended.wait();
        clearTimeout(timer);
      }
    }
    return this.#afterHandler ?? (this.#isStream ? "pop" : "wait");
  }
}
