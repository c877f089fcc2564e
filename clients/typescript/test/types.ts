// What the types accept and refuse. The build of the tests checks this, and nothing runs it.

import type { CronOptions, Database, EnqueueOptions, EventContext, EventHandler, FlowOptions } from "queen-jobs";
import { type HandlerOptions, job, once, type RunningBatch, type RunningEvent, Subscriber } from "queen-jobs";
import { deliver } from "queen-jobs/testing";
import { z } from "zod";
import type { pool } from "./support.js";

type Members = Record<string, unknown>;
type Types<Event> = string | readonly string[] | HandlerOptions<Event>;
type BatchOptions<Event> = HandlerOptions<Event> & { size: number };

declare function a<Type>(): Type;
const database = a<Database>();
const subscriber = a<Subscriber>();
const mail = job<{ to: string }>({ queue: "q", name: "mail" });

subscriber.on(...a<Parameters<Subscriber["on"]>>());
subscriber.onBatch(...a<Parameters<Subscriber["onBatch"]>>());
subscriber satisfies { on(type: string, handler: EventHandler<Members>): unknown };
subscriber.on("a", (event: { n: number }, context: EventContext) => [event.n, context.key]);
a<EventHandler<unknown>>() satisfies Parameters<Subscriber["on"]>[1];
a<Parameters<typeof mail.enqueue>[2]>() satisfies EnqueueOptions | undefined;
a<Parameters<typeof mail.openFlow>[2]>() satisfies FlowOptions | undefined;
a<Parameters<typeof mail.cron>[2]>() satisfies CronOptions | undefined;
mail.enqueue = async (_database, { to }, options) => String(options?.key ?? to);
// @ts-expect-error: the schema does not give this member.
subscriber.on({ type: "a", schema: z.object({ n: z.number() }) }, (event: { n: number; m: number }) => event.m);
// @ts-expect-error: nor does the job.
mail.handle((payload: { to: string; from: string }) => payload.from);
// @ts-expect-error: this is no key.
mail.enqueue(database, { to: "" }, { key: true });
// @ts-expect-error: nor is this.
deliver(subscriber, {}, { key: {} });

export class Tracing extends Subscriber {
  override on<Event = Members>(type: Types<Event>, handler: EventHandler<Event, RunningEvent>): this {
    return super.on(type, handler);
  }
  override onBatch<Event = Members>(options: BatchOptions<Event>, handler: EventHandler<Event[], RunningBatch>): this {
    return super.onBatch(options, handler);
  }
}

subscriber.on("a", once(a<typeof pool>(), (event, _tx, context) => [event.n, context.key, context.idempotencyKey]));
subscriber.on({ type: "a", schema: z.object({ n: z.number() }) }, once(a<typeof pool>(), (event) => event.n + 1));
subscriber.on("a", once(a<typeof pool>(), (event: { n: number }, _tx, context) => [event.n, context.key]));
subscriber.onBatch({ type: "a", size: 2 }, once(a<typeof pool>(), (events, _tx, { batch }) => [events[0]?.n, batch]));
mail.handle(once(a<typeof pool>(), ({ to }, _tx, context) => [to, context.scheduledFor]));
((_events, { batch }) => batch.map((one) => one.key)) satisfies Parameters<Subscriber["onBatch"]>[1];
a<Parameters<Parameters<Subscriber["on"]>[1]>[1]>() satisfies RunningEvent;
({ key: 7 }) satisfies EnqueueOptions;
({ key: (payload) => payload.to }) satisfies Parameters<typeof mail.enqueueMany>[2];
mail.enqueue(database, { to: "" }, { key: 7n });
// @ts-expect-error: only the handler of batches gets this context.
subscriber.on("a", (_event, context: RunningBatch) => context.batch);
