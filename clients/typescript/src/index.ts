export type { AfterAttempt, AroundAttempt, AttemptContext, EndedAttempt, Outcome } from "./hooks.js";
export { afterAttempt, aroundAttempt } from "./hooks.js";
export type { Logger } from "./log.js";
export * from "./producer.js";
export type { ConnectionOptions, WorkerOptions } from "./settings.js";
export { type EventHandler, type HandlerOptions, Subscriber, type SubscriberOptions } from "./subscriber.js";
export { Worker } from "./worker.js";
