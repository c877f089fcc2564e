"""Consumers of the published client take the messages of one partition at the same time if the queue allows it.

`run.sh` creates the queue `parallel` with the option `parallel`.
"""

import asyncio

import pytest

CONSUMERS = 8


@pytest.mark.asyncio
async def test_eight_consumers_work_at_once_on_one_partition(client):
    queue = client.queue("parallel").partition("one")
    await queue.push([{"data": {"n": n}} for n in range(CONSUMERS)])
    at_work = 0
    all_at_work = asyncio.Event()

    async def handler(message):
        nonlocal at_work
        at_work += 1
        if at_work == CONSUMERS:
            all_at_work.set()
        # Every handler waits until all others are at work, too.
        await asyncio.wait_for(all_at_work.wait(), 15)

    consumers = client.queue("parallel").partition("one").group("python").subscription_mode("all")
    await consumers.concurrency(CONSUMERS).batch(1).limit(1).idle_millis(20000).each().consume(handler)
    assert at_work == CONSUMERS


@pytest.mark.asyncio
async def test_with_batches_of_one_a_failure_delays_no_other_message(client):
    queue = client.queue("parallel").partition("failing")
    await queue.push([{"data": {"n": n}} for n in range(20)])
    runs = []

    async def handler(message):
        runs.append(message["data"]["n"])
        if len(runs) == 3:
            raise TimeoutError

    consumer = client.queue("parallel").partition("failing").group("guide").subscription_mode("all")
    await consumer.batch(1).limit(21).idle_millis(20000).each().consume(handler)
    assert sorted(runs) == sorted([*range(20), 2])
