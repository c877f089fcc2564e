// The worker slots: starts attempts, hands their results to the settler, and counts the free and the stuck slots.

import { Warnings } from "../common/log.js";
import { Turnover } from "../common/turnover.js";
import { after, now } from "../common/waiting.js";
import { Outages } from "../events/outages.js";
import { onceHandlers } from "../once/handler.js";
import { Shortage } from "../once/shortage.js";
import { AbandonedTransactions } from "../once/watchdog.js";
import type { JsonReader } from "../values/decode.js";
import { CLEANUP_TIME, Run, type WorkerParts } from "./attempt.js";
import { KeyPauses, MAX_POP_DELAY } from "./key-pauses.js";
import type { Held, Leases } from "./leases.js";
import { keysOf, readEvent, readJob } from "./message.js";
import { inTurns, MAX_WAIT, Prefetch } from "./prefetch.js";
import type { Settings } from "./settings.js";
import { DONE, GIVEN_BACK, summary } from "./settlement.js";
import type { Settler } from "./settler.js";
import type { Declared } from "./setup.js";
import { countLosses, SUSPECT_LOSSES, timeAlone } from "./suspects.js";
import { UnknownJobs } from "./unknown-jobs.js";

/** The worker takes no jobs while this many times its concurrency are not settled: they would run again after a crash. */
const MAX_UNSETTLED = 16;

/** Prefetched jobs that end at once let the event loop turn after so many seconds, for the settler and the application. */
const MAX_TURN = 0.005;

/** The seconds after which a stuck slot is logged. */
const STUCK_LOG_TIME = 10;

const partitionOf = ({ message }: Held) => message.event?.key ?? message.partition;

export class Slots {
  /** The jobs that take a slot. A function does until it returns or times out, even without a lease. `#start` may replace the set. */
  running = new Set<Run>();
  readonly #turnover = new Turnover();
  /** When the database last answered a report of the worker. */
  reportedAt = -Infinity;
  /**
   * Whether each message gets a lease of its own in all queues. This is needed once a function has completed its
   * job, because the transaction of such a function makes the other messages of its lease wait.
   */
  hasOwnLeases: boolean;
  /** Those of `running` that keep their slot after their timeout. */
  readonly #overdue = new WeakSet<Run>();
  #suspect: string | undefined;
  #suspicionTimer: NodeJS.Timeout | undefined;
  /** When to log each stuck one. */
  readonly #logTimes = new WeakMap<Run, number>();
  readonly parts: WorkerParts;
  readonly prefetch = new Prefetch<Held>();
  readonly keyPauses = new KeyPauses<Held>((held) => this.leases.has(held));
  #prefetchTimer: NodeJS.Timeout | undefined;
  /** Missing while the event loop has its turn. */
  #turnEndsAt: number | undefined;

  constructor(
    private readonly settings: Settings,
    declared: Declared,
    private readonly leases: Leases,
    private readonly settler: Settler,
    worker: string,
    private readonly reader: JsonReader,
  ) {
    settler.mayGather = () => this.prefetch.hasJobs && this.keyPauses.isEmpty;
    const warnings = new Warnings(settings.logger);
    this.parts = {
      connection: leases.connection,
      unknownJobs: new UnknownJobs(leases.connection, settings, worker),
      orderedQueues: declared.orderedQueues,
      outages: new Outages(),
      warnings,
      abandoned: new AbandonedTransactions(leases.connection, warnings),
      pools: new Set(),
      shortage: new Shortage(settings.concurrency),
      pausedQueues: new Map(),
    };
    this.hasOwnLeases = [...settings.jobs.values()].some(({ handler }) => handler && onceHandlers.has(handler));
  }

  /** Counts the functions that hold a slot without their lease, or after their timeout. */
  countStuck(lostBefore = now()): number {
    return this.#stuck(lostBefore).length;
  }

  logStuck(): void {
    for (const run of this.#stuck(now())) {
      const logAt = this.#logTimes.get(run) ?? now() + STUCK_LOG_TIME;
      const isDue = now() >= logAt;
      this.#logTimes.set(run, isDue ? Infinity : logAt);
      if (!isDue) continue;
      this.settings.logger.warn(
        `the worker slot of job ${run.held.envelope?.id ?? run.held.message.id} is stuck: its attempt has ended, but ` +
          "its function goes on. Pass its `signal` on, or give its calls timeouts of their own",
      );
    }
  }

  #stuck(lostBefore: number): Run[] {
    const isStuck = ({ held: { cancelledAt = Infinity, lostAt = Infinity } }: Run) =>
      cancelledAt + CLEANUP_TIME <= now() || lostAt + CLEANUP_TIME <= lostBefore;
    return [...this.running].filter((run) => this.#overdue.has(run) || isStuck(run));
  }

  /** The probe must not restart all workers while an outage lasts. */
  countStuckForProbe(): number {
    return this.countStuck(this.reportedAt);
  }

  countFree(): number {
    const { held } = this.leases;
    const { concurrency } = this.settings;
    // Jobs that wait for a lock may use up the usual limit.
    const limit = (MAX_UNSETTLED * concurrency + this.prefetch.extraUnsettled) * (this.settler.isDivided ? 2 : 1);
    if (this.prefetch.hasJobs || (this.#suspect && held.has(this.#suspect)) || held.size >= limit) return 0;
    if (!this.keyPauses.isEmpty && this.keyPauses.delaysPops(now())) return 0;
    return concurrency - this.running.size;
  }

  /** Starts the jobs of a pop. Those without a free slot wait for one. */
  startAll(popped: Held[]): void {
    let taken = popped;
    if (!this.keyPauses.isEmpty) {
      for (const held of popped.filter(this.#hasPausedKey)) this.settler.add(held, GIVEN_BACK);
      taken = popped.filter((held) => !this.#hasPausedKey(held));
    }
    const time = now();
    const prefetched = taken.splice(this.settings.concurrency - this.running.size);
    this.prefetch.keep(inTurns(taken, prefetched, partitionOf), time);
    this.#turnEndsAt = time + MAX_TURN;
    clearTimeout(this.#prefetchTimer);
    if (this.prefetch.hasJobs) this.#prefetchTimer = after(MAX_WAIT, () => this.giveBackPrefetched()).unref();
    for (const held of taken) this.#start(held);
  }

  /** Lets other workers have the jobs that have not started. That uses none of their deliveries. */
  giveBackPrefetched(): void {
    for (const held of this.prefetch.takeRest()) this.settler.add(held, GIVEN_BACK);
    this.settler.endGathering();
    this.leases.changed.ring();
  }

  /** Starts no other job of a deferred job's keys, and lets the settler send the pause immediately. */
  #pauseKeys(held: Held): void {
    const keys = keysOf(held.message);
    if (keys.length === 0) return;
    this.keyPauses.note(held, held.message.queue, keys, now());
    for (const waiting of this.prefetch.take(this.#hasPausedKey)) this.settler.add(waiting, GIVEN_BACK);
    this.settler.endGathering();
    // A timer can be a little early.
    after(MAX_POP_DELAY + 0.01, () => this.leases.changed.ring()).unref();
  }

  readonly #hasPausedKey = ({ message }: Held): boolean => this.keyPauses.covers(message.queue, keysOf(message));

  #startPrefetched(): void {
    while (this.prefetch.hasJobs && this.#turnEndsAt !== undefined && this.running.size < this.settings.concurrency) {
      const time = now();
      if (time > this.#turnEndsAt) {
        this.#turnEndsAt = undefined;
        setImmediate(() => {
          this.#turnEndsAt = now() + MAX_TURN;
          this.#startPrefetched();
        });
        return;
      }
      const held = this.prefetch.next(time);
      if (!held) this.giveBackPrefetched();
      else if (this.leases.has(held)) this.#start(held);
      if (!this.prefetch.hasJobs) this.settler.endGathering();
    }
  }

  #start(held: Held): void {
    const { message } = held;
    held.envelope = message.event ? readEvent(message, message.event, this.reader) : readJob(message, this.reader);
    const run = new Run(held, this.settings, this.parts);
    const losses = countLosses(message.deliveries, message.failures);
    if (losses >= SUSPECT_LOSSES) this.#beginSuspicion(run, losses);
    if (this.#turnover.noteAddition(this.running.size)) this.running = new Set(this.running);
    this.running.add(run);
    void this.#runJob(run);
  }

  /** Starts no other jobs for a while, unless this one is settled sooner. */
  #beginSuspicion({ held, timeout }: Run, losses: number): void {
    const seconds = timeAlone(losses, timeout);
    this.settings.logger.warn(
      `job ${held.envelope?.id ?? held.message.id} was lost with its worker ${losses} times, so this worker starts no ` +
        `other job until it ends, for at most ${Math.round(seconds)} s`,
    );
    clearTimeout(this.#suspicionTimer);
    this.#suspect = held.message.id;
    this.#suspicionTimer = after(seconds, () => {
      this.#suspect = undefined;
      this.leases.changed.ring();
    }).unref();
  }

  readonly useOwnLeases = (): void => {
    this.hasOwnLeases = true;
  };

  async #runJob(run: Run): Promise<void> {
    const { held } = run;
    try {
      const { ack, holdsKey, holdsSlot } = await run.perform();
      if (ack.status === "pause_key") this.#pauseKeys(held);
      if (holdsSlot) this.#overdue.add(run);
      if (holdsKey) await run.leftRunning;
      // The broker accepts progress only while the job is leased.
      if (run.progress) await run.progress.finish();
      if (!this.leases.has(held)) held.onRemoved?.();
      this.settler.add(held, ack);
      if (ack.status === "completed") this.prefetch.noteDone(held.message.queue, run.startedAt);
      // Otherwise the attempt would outlive the young generation, while its job waits for the settlement.
      if (ack === DONE) run.forget();
      if (holdsSlot) await run.leftRunning;
    } catch (error) {
      // This counts as a delivery, so the job cannot come back for ever.
      this.leases.remove(held);
      this.settings.logger.error(`message ${held.message.id} is delivered again, because of ${summary(error)}`);
    } finally {
      this.running.delete(run);
      this.#startPrefetched();
      if (!this.prefetch.hasJobs) this.leases.changed.ring();
    }
  }
}
