// Takes a message through its life with the types of openapi-typescript. generated_clients.rs checks the result.

import assert from "node:assert/strict";
import createClient from "openapi-fetch";
import type { components, paths } from "./queen.js";

const client = createClient<paths>({ baseUrl: process.env.QUEEN_URL });

async function answer(how: components["schemas"]["Ack"]) {
  const params = { path: { queue: "orders" }, query: { consumerGroup: "billing", batch: 1 } };
  const message = (await client.GET("/api/v1/pop/queue/{queue}", { params })).data?.messages[0];
  assert(message);
  assert.deepEqual(message.data, { order: 1 });
  const { transactionId, partitionId, leaseId, consumerGroup } = message;
  const body = { transactionId, partitionId, leaseId, consumerGroup, ...how };
  assert((await client.POST("/api/v1/ack", { body })).data?.[0]?.success);
}

await client.POST("/api/v1/configure", { body: { queue: "orders", options: { leaseTime: 120 } } });
const items = [{ queue: "orders", partition: "ada", payload: { order: 1 } }];
assert.equal((await client.POST("/api/v1/push", { body: { items } })).data?.[0]?.status, "queued");
await answer({ status: "dlq", error: "card declined" });
const dead = (await client.GET("/api/v1/dlq", { params: { query: { queue: "orders" } } })).data?.messages[0];
assert.equal(dead?.errorMessage, "card declined");
assert((await client.POST("/api/v1/dlq/{id}/replay", { params: { path: { id: dead.id } } })).data?.success);
await answer({ status: "completed" });
