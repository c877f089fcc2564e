"""Seals, cancels and looks up flows: sets of jobs, with one last job that runs when all of them are completed."""

from collections.abc import Awaitable
from typing import Any, overload
from uuid import UUID

from ._common.input import read_id
from ._drivers.registry import driver_of
from ._producer.flow import CANCEL, MEMBERS, SEAL, STATE, read_state
from ._testing.recorder import recorders
from .connections import AsyncConnection, AsyncQuery, Connection, Query
from .flow_counts import CancelledFlow, FlowState
from .result import JobResult, read_result


@overload
def seal_flow(connection: Connection | Query, flow_id: UUID | str) -> bool: ...
@overload
def seal_flow(connection: AsyncConnection | AsyncQuery, flow_id: UUID | str) -> Awaitable[bool]: ...
def seal_flow(
    connection: Connection | AsyncConnection | Query | AsyncQuery, flow_id: UUID | str
) -> bool | Awaitable[bool]:
    """Let a flow finish when all its members have ended. Return false if it was sealed before.

    A member that has not ended can still add others.
    """
    driver, checked_id = driver_of(connection, "queen_jobs.seal_flow"), read_id(flow_id, "flow")
    if recorders:
        recorder = recorders[-1]
        return driver.answer(lambda: recorder.seal_flow(checked_id))
    return driver.fetch(SEAL, str(checked_id), bool)


@overload
def flow_state(connection: Connection | Query, flow_id: UUID | str) -> FlowState | None: ...
@overload
def flow_state(connection: AsyncConnection | AsyncQuery, flow_id: UUID | str) -> Awaitable[FlowState | None]: ...
def flow_state(
    connection: Connection | AsyncConnection | Query | AsyncQuery, flow_id: UUID | str
) -> FlowState | Awaitable[FlowState | None] | None:
    """Return how far a flow is, or `None` if it is unknown, as it is 7 days after its end."""
    driver, checked_id = driver_of(connection, "queen_jobs.flow_state"), read_id(flow_id, "flow")
    if recorders:
        recorder = recorders[-1]
        return driver.answer(lambda: recorder.flow_state(checked_id))
    return driver.fetch(STATE, str(checked_id), read_state)


@overload
def flow_members(connection: Connection | Query, flow_id: UUID | str) -> list[JobResult[Any]]: ...
@overload
def flow_members(connection: AsyncConnection | AsyncQuery, flow_id: UUID | str) -> Awaitable[list[JobResult[Any]]]: ...
def flow_members(connection: Connection | AsyncConnection | Query | AsyncQuery, flow_id: UUID | str) -> Any:
    """Return what has become of each member, in the order in which they were added. Their values are plain JSON.

    The flow needs `keep_members=True` or `stop_on_failure=True`. In its last job, pass `current_job().job_id`.
    """
    driver, checked_id = driver_of(connection, "queen_jobs.flow_members"), read_id(flow_id, "flow")

    def read(rows: list[dict[str, Any]]) -> list[JobResult[Any]]:
        return [read_result(UUID(row["message_id"]), row) for row in rows]

    if recorders:
        recorder = recorders[-1]
        return driver.answer(lambda: read(recorder.flow_members(checked_id)))
    return driver.fetch(MEMBERS, str(checked_id), read)


@overload
def cancel_flow(connection: Connection | Query, flow_id: UUID | str) -> CancelledFlow: ...
@overload
def cancel_flow(connection: AsyncConnection | AsyncQuery, flow_id: UUID | str) -> Awaitable[CancelledFlow]: ...
def cancel_flow(connection: Connection | AsyncConnection | Query | AsyncQuery, flow_id: UUID | str) -> Any:
    """Cancel a flow's last job, its unfinished members, and the flows among them."""
    driver, checked_id = driver_of(connection, "queen_jobs.cancel_flow"), read_id(flow_id, "flow")
    if recorders:
        recorder = recorders[-1]
        return driver.answer(lambda: CancelledFlow(cancelled=recorder.cancel_flow(checked_id), left={}))
    return driver.fetch(
        CANCEL, str(checked_id), lambda row: CancelledFlow(cancelled=row["cancelled"], left=row["left"])
    )
