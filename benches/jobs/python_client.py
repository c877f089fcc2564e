#!/usr/bin/env python3
"""Measures the time in which 10 workers with Queen MQ's Python client process 200 jobs of 50 ms. The ideal is a second.

The client needs much CPU time, so each round also runs the workers against a server that only hands out messages from
its memory. The difference between the two times is the cost of queen. Needs QUEEN_URL, DATABASE_URL and psql."""
import asyncio
import contextlib
import json
import multiprocessing
import os
import re
import socket
import statistics
import subprocess
import time
import uuid

from queen import Queen

WORKERS, JOBS, JOB_SECONDS, ROUNDS = 10, 200, 0.05, 5
STARTUP_SECONDS = 3


async def work(url, queue, end_times):
    async def handle(_message):
        await asyncio.sleep(JOB_SECONDS)
        end_times.put(time.monotonic())

    async with Queen(url) as client:
        await client.queue(queue).batch(1).each().consume(handle)


async def push_jobs(url, queue):
    """Returns the time at which the push began."""
    async with Queen(url) as client:
        await asyncio.sleep(STARTUP_SECONDS)
        await client.admin.health()
        began = time.monotonic()
        await client.queue(queue).push([{"data": {"n": n}} for n in range(JOBS)])
        return began


async def serve_from_memory(listener):
    messages = asyncio.Queue()

    async def serve_client(reader, writer):
        while request_line := await reader.readline():
            length = re.search(rb"(?i)content-length: (\d+)", await reader.readuntil(b"\r\n\r\n"))
            body = await reader.readexactly(int(length[1]) if length else 0)
            result = [{"success": True}]
            if b"/push" in request_line:
                for item in json.loads(body)["items"]:
                    messages.put_nowait({**item, "partitionId": "1", "leaseId": "1"})
                result = [{"status": "queued"}] * JOBS
            elif b"/pop" in request_line:
                result = {"messages": [await messages.get()]}
            text = json.dumps(result).encode()
            writer.write(b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: %d\r\n\r\n%s" % (len(text), text))

    await (await asyncio.start_server(serve_client, sock=listener)).serve_forever()


def start_process(main, *arguments):
    process = multiprocessing.get_context("fork").Process(target=lambda: asyncio.run(main(*arguments)), daemon=True)
    process.start()
    return process


def measure(url, queue):
    end_times = multiprocessing.SimpleQueue()
    workers = [start_process(work, url, queue, end_times) for _ in range(WORKERS)]
    began = asyncio.run(push_jobs(url, queue))
    ended = max(end_times.get() for _ in range(JOBS))
    time.sleep(JOB_SECONDS)  # lets the workers send their last acknowledgments
    for worker in workers:
        worker.kill()
    return ended - began


def run_sql(statement):
    subprocess.run(["psql", "-Xq", "-o", os.devnull, "-c", statement, os.environ["DATABASE_URL"]], check=True)


def measure_queen():
    queue = f"bench-{uuid.uuid4()}"
    run_sql(f"""SELECT queen.configure('{queue}', '{{"parallel": "default"}}')""")
    seconds = measure(os.environ["QUEEN_URL"], queue)
    run_sql(f"SELECT queen.drop_queue('{queue}')")
    return seconds


def measure_client_alone():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = start_process(serve_from_memory, listener)
        seconds = measure(f"http://127.0.0.1:{listener.getsockname()[1]}", "bench")
        server.kill()
        return seconds


if __name__ == "__main__":
    with contextlib.redirect_stdout(None):  # the client prints three lines whenever it is closed
        rounds = [(measure_queen(), measure_client_alone()) for _ in range(ROUNDS)]
    for server, times in zip(["queen", "server in memory"], zip(*rounds)):
        print(f"{server}: median {statistics.median(times):.3f} s, from {min(times):.3f} to {max(times):.3f}")
