// Says why a worker cannot work: in its log, in its report to the database, and through its probe.

import { Warnings } from "../common/log.js";
import { now } from "../common/waiting.js";
import { limitOf, type Pool, type PoolFacts } from "../once/pool.js";
import type { Servers } from "./connection/servers.js";
import type { Defaults } from "./defaults.js";
import type { Settings } from "./settings.js";
import { summary } from "./settlement.js";

/** All times are seconds. How long a state must last with evidence of a stall, and without. */
const STALL_TIME = 10;
const SUSPICION_TIME = 60;

const REFUSED_LOGIN_TIME = 60;
const LOG_INTERVAL = 600;

/** A worker reports every 10 seconds, so an older answer or refusal says nothing about the present. */
const MAX_ANSWER_AGE = 15;

const HOLD_ALL = "the handlers of `once` hold all connections of their pool";
const REMEDY = "through `tx`, or make the pool larger than the worker's concurrency";

export interface Facts {
  readonly pools: readonly PoolFacts[];
  readonly refusedLogin: { readonly error: string; readonly seconds: number } | undefined;
  readonly runningJobs: number;
  /** The time since the database has answered the worker's report. */
  readonly answerAge: number;
  readonly defaults: Pick<Defaults, "onceLeavesConnection" | "stallsFailProbe">;
}

export interface Stall {
  /** `suspected` is only logged, because the worker may be healthy. */
  readonly kind: "login" | "ended" | "no connection" | "exhausted" | "suspected";
  readonly reason: string;
  readonly failsProbe?: boolean | undefined;
}

export function stallsOf(facts: Facts): Stall[] {
  const { pools, refusedLogin, runningJobs, defaults } = facts;
  const stalls = pools.flatMap((pool) => stallOfPool(pool, facts) ?? []);
  if (!refusedLogin) return stalls;
  const reason = `the database refuses the worker's login: ${refusedLogin.error}. Restart the worker with valid credentials`;
  const failsProbe = defaults.stallsFailProbe && refusedLogin.seconds >= REFUSED_LOGIN_TIME && runningJobs === 0;
  return [{ kind: "login", reason, failsProbe }, ...stalls];
}

function stallOfPool(pool: PoolFacts, { defaults, answerAge }: Facts): Stall | undefined {
  const { size, live, ended, unchangedFor, othersWaitFor, failure } = pool;
  const limit = limitOf(size, defaults.onceLeavesConnection);
  const holdEndedAll = size ? ended >= limit : ended > 0 && failure && !failure.error;
  if (live === 0 && holdEndedAll && unchangedFor >= STALL_TIME) {
    const reason =
      "handlers whose attempts have ended hold all connections of the pool of `once`. Restart the worker, and give " +
      "their calls timeouts of their own";
    return { kind: "ended", reason, failsProbe: defaults.stallsFailProbe && answerAge < Math.min(MAX_ANSWER_AGE, unchangedFor) };
  }
  if (failure) return { kind: "no connection", reason: noConnection(failure.error) };
  if (live === 0) return undefined;
  const isFull = size ? live + ended >= limit : pool.jobsWaitFor >= STALL_TIME;
  if (pool.hasHandlerTimedOut || (isFull && Math.min(unchangedFor, othersWaitFor ?? 0) >= STALL_TIME)) {
    const orDefaults = limit === size && size > 1 ? ", or restart after queen.use_defaults('0.7')" : "";
    return { kind: "exhausted", reason: `${HOLD_ALL}, and wait for another. Read ${REMEDY}${orDefaults}` };
  }
  const hasSpare = size !== undefined && live + ended < size;
  if (!isFull || hasSpare || othersWaitFor !== undefined || unchangedFor < SUSPICION_TIME) return undefined;
  const guess = "If they also use that pool, they wait for each other";
  return { kind: "suspected", reason: `${HOLD_ALL}, and none has finished for a minute. ${guess}: read ${REMEDY}` };
}

export function noConnection(error = "it has handed out none in time"): string {
  const remedy = "Check the pool's address and login, and whether other code holds its connections";
  return `\`once\` gets no working connection from its pool: ${error}. ${remedy}`;
}

export class Stalls {
  #current: Stall[] = [];
  readonly #warnings: Warnings;

  constructor(
    private readonly settings: Settings,
    private readonly servers: Servers,
    private readonly pools: Set<Pool>,
  ) {
    this.#warnings = new Warnings(settings.logger);
  }

  get reason(): string | undefined {
    return this.#current.find(({ kind }) => kind !== "suspected")?.reason;
  }

  get failsProbe(): boolean {
    return this.#current.some((stall) => stall.failsProbe);
  }

  check(runningJobs: number, reportedAt: number): void {
    for (const pool of this.pools) if (!pool.isInUse) this.pools.delete(pool);
    const refusal = this.servers.refusedLogin;
    const isRefused = refusal && now() < refusal.at + MAX_ANSWER_AGE;
    this.#current = stallsOf({
      pools: [...this.pools].map((pool) => pool.sample()),
      refusedLogin: isRefused ? { error: summary(refusal.error), seconds: now() - refusal.since } : undefined,
      runningJobs,
      answerAge: now() - reportedAt,
      defaults: this.settings.defaults,
    });
    for (const { kind, reason } of this.#current) this.#warnings.every(LOG_INTERVAL, reason, kind);
  }
}
