"""Results have the types of their functions. This file is for mypy, and never runs."""

from typing import assert_type
from uuid import UUID

from psycopg import AsyncConnection, Connection
from psycopg_pool import ConnectionPool

from queen_jobs import job, once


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
