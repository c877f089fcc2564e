"""Results have the types of their functions. This file is for mypy, and never runs."""

from typing import Any, assert_type
from uuid import UUID

from psycopg import AsyncConnection, Connection
from psycopg_pool import ConnectionPool

from queen_jobs import JobResult, job, job_result, once, wait_job


@job("types", keep_result=True)
def _count(text: str) -> int:
    return len(text)


@job("types", keep_result=True)
async def _split(text: str) -> list[str]:
    return text.split()


@job("types", keep_result=True)
@once(ConnectionPool())
def _book(tx: Connection, cents: int) -> int:
    return cents


@job("types", keep_result=True)
@once(ConnectionPool())
def _refund(cents: int, tx: Connection) -> int:
    return cents


async def _read(plain: Connection, awaited: AsyncConnection, job_id: UUID) -> None:
    assert_type(_count.result(plain, job_id).value, int)
    assert_type((await _count.wait(awaited, job_id)).value, int)
    assert_type(_split.wait(plain, job_id).value, list[str])
    assert_type((await _split.result(awaited, job_id)).value, list[str])
    assert_type(await _count.open_flow(awaited, "a"), UUID)
    _count.open_flow(plain, 1)  # type: ignore[call-overload]
    assert_type(_book.wait(plain, _book.enqueue(plain, 7)).value, int)
    _book.enqueue(plain, "7")  # type: ignore[call-overload]
    assert_type(_refund.wait(plain, _refund.enqueue(plain, 7)).value, int)


def _query(statement: str, argument: str) -> str:
    return ""


async def _async_query(statement: str, argument: str) -> str:
    return ""


async def _read_through_a_function(job_id: UUID) -> None:
    assert_type(_count.wait(_query, job_id).value, int)
    assert_type((await _count.wait(_async_query, job_id)).value, int)
    assert_type(_split.wait(_query, job_id).value, list[str])
    assert_type((await _split.wait(_async_query, job_id)).value, list[str])
    assert_type(job_result(_query, "types", job_id), JobResult[Any])
    assert_type(await job_result(_async_query, "types", job_id), JobResult[Any])
    assert_type(wait_job(_query, "types", job_id), JobResult[Any])
    assert_type(await wait_job(_async_query, "types", job_id), JobResult[Any])
