// What a program needs to define and enqueue jobs. None of it imports a module of Node.js or a driver.

export type {
  BatchEvent,
  Context,
  EventContext,
  JobContext,
  RunningAttempt,
  RunningBatch,
  RunningEvent,
  RunningJob,
} from "./context.js";
export type { Database } from "./drivers/database.js";
export type { Query, Transactional } from "./drivers/driver.js";
export type { Cancelled, EnqueueOptions, Priority } from "./producer/enqueue.js";
export { Deferred, Fatal, JobError, LeaseLostError } from "./errors.js";
export { cancelFlow, type FlowMember, type FlowOptions, flowMembers, flowState, sealFlow } from "./producer/flow.js";
export type { CancelledFlow, FlowCounts, FlowState, JobState } from "./producer/result.js";
export { type BeforeEnqueue, beforeEnqueue, type NewJob } from "./hooks.js";
export type { Duration } from "./common/input.js";
export type {
  AnyJob,
  CronOptions,
  GroupOption,
  Handler,
  Job,
  JobFunction,
  JobHandler,
  JobOptions,
  Schedule,
  WaitOptions,
} from "./job.js";
export { job } from "./job.js";
export { once } from "./once/handler.js";
export { type PublishOptions, publish } from "./events/publish.js";
export { type JobOutcome, type JobResult, NoResultError, type ResultState, WaitTimeoutError } from "./producer/result.js";
export type { RetryOptions } from "./retry.js";
export type { Key } from "./values/keys.js";
export { PayloadError, type Schema } from "./values/schema.js";
export type { TransactionOf, TransactionSource } from "./drivers/transactions.js";
