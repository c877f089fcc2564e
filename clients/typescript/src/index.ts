export type { AfterAttempt, AroundAttempt, AttemptContext, EndedAttempt, Outcome } from "./hooks.js";
export { afterAttempt, aroundAttempt } from "./hooks.js";
export type { Logger } from "./common/log.js";
export * from "./producer.js";
export type { ConnectionOptions, WorkerOptions } from "./worker/settings.js";
export { type EventHandler, type HandlerOptions, Subscriber, type SubscriberOptions } from "./events/subscriber.js";
export { Worker } from "./worker.js";
