"""A consumer of the published client handles an ordered batch concurrently, and acknowledges each message as it finishes."""

import asyncio
import os
import random

import httpx
import pytest

FAILING = {2, 7, 11, 16}


@pytest.mark.asyncio
@pytest.mark.parametrize("seed", range(5))
async def test_each_failed_message_is_retried_or_a_dead_letter(client, seed):
    name, rng = f"gather-{seed}", random.Random(seed)
    await client.queue(name).partition("one").push([{"data": {"n": n}} for n in range(20)])
    last_report = {}

    async def handle(message):
        n = message["data"]["n"]
        # With the seed 0, the batch finishes in reverse.
        await asyncio.sleep(rng.random() / 5 if seed else (20 - n) / 50)
        last_report[n] = n not in FAILING
        await client.ack(message, n not in FAILING, {"group": "g", "error": None if last_report[n] else "declined"})

    consumer = client.queue(name).partition("one").group("g").subscription_mode("all").batch(20).wait(False)
    for _ in range(100):
        messages = await consumer.pop()
        if not messages:
            break
        await asyncio.gather(*map(handle, messages))

    async with httpx.AsyncClient(base_url=os.environ["QUEEN_SERVER_URL"]) as http:
        dead = (await http.get("/api/v1/dlq", params={"queue": name})).json()["messages"]
    assert not messages and len(last_report) == 20
    assert sorted(letter["data"]["n"] for letter in dead) == sorted(FAILING)
