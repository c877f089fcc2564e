"""Opens, seals, cancels and looks up flows: sets of jobs, with one last job that runs when all of them have ended."""

from collections.abc import Awaitable, Mapping
from datetime import datetime
from typing import Any, overload
from uuid import UUID

from .connections import AsyncConnection, Connection, driver_of
from .encode import encode
from .enqueue import Enqueueable, items, read_id, recorders
from .flow_counts import CancelledFlow, FlowState, read_counts
from .hooks import NewJob
from .result import JobResult, read_result, read_time
from .sending import tell_outcome

_OPEN = """
SELECT to_json({call})::text
  FROM json_to_record(CAST(
$1
       AS text)::json) o (items text, name text, consumer_group text, stops boolean),
       json_to_recordset(o.items::json) j (queue text, payload jsonb, partition text, headers jsonb, "flowId" uuid)"""
_CALL = """queen.open_flow(j.queue, j.payload, coalesce(j.partition, 'Default'), j.headers, o.name, j."flowId",
                               o.consumer_group)"""
OPEN = _OPEN.format(call=_CALL)
OPEN_KEEPING = _OPEN.format(call=f"queen.configure_flow({_CALL}, true, o.stops)")

MEMBERS = """
SELECT coalesce(json_agg(to_jsonb(m) - 'result' ORDER BY m.ordinality), '[]')::text FROM queen.flow_members(CAST(
$1
       AS text)::uuid) WITH ORDINALITY m"""

CANCEL = """
SELECT queen.cancel_flow(CAST(
$1
       AS text)::uuid)::text"""

SEAL = """
SELECT queen.seal_flow(CAST(
$1
       AS text)::uuid)::text"""

STATE = """
SELECT coalesce(json_agg(f) -> 0, 'null')::text FROM queen.flow_state(CAST(
$1
       AS text)::uuid) f"""


def open_flow(connection: object, job: Enqueueable, payload: Mapping[str, Any]) -> UUID | Awaitable[UUID]:
    """Open a flow that ends with this job, and return its id."""
    driver = driver_of(connection, f"{job.name}.open_flow")
    for option in ("after", "at", "transaction_id", "unique", "unique_per_job", "unique_until"):
        if job.options.get(option) is not None:
            raise ValueError(f"the last job of a flow runs once, when the flow ends, so it cannot have `{option}`")

    def send(announced: list[NewJob]) -> UUID | Awaitable[UUID]:
        argument, name = items(connection, job, [payload], announced), job.flow_name or job.name
        if recorders:
            recorder = recorders[-1]
            return driver.answer(lambda: recorder.open_flow(job, argument, name))
        flow = {"items": argument, "name": name, "consumer_group": job.flow_group, "stops": job.stops_on_failure}
        return driver.fetch(OPEN_KEEPING if job.keeps_members or job.stops_on_failure else OPEN, encode(flow), UUID)

    return tell_outcome(driver, send)


@overload
def seal_flow(connection: Connection, flow_id: UUID | str) -> bool: ...
@overload
def seal_flow(connection: AsyncConnection, flow_id: UUID | str) -> Awaitable[bool]: ...
def seal_flow(connection: Connection | AsyncConnection, flow_id: UUID | str) -> bool | Awaitable[bool]:
    """Let a flow finish when all its members have ended. Return false if it was sealed before.

    A member that has not ended can still add others.
    """
    driver, checked_id = driver_of(connection, "queen_jobs.seal_flow"), read_id(flow_id, "flow")
    if recorders:
        recorder = recorders[-1]
        return driver.answer(lambda: recorder.seal_flow(checked_id))
    return driver.fetch(SEAL, str(checked_id), bool)


@overload
def flow_state(connection: Connection, flow_id: UUID | str) -> FlowState | None: ...
@overload
def flow_state(connection: AsyncConnection, flow_id: UUID | str) -> Awaitable[FlowState | None]: ...
def flow_state(
    connection: Connection | AsyncConnection, flow_id: UUID | str
) -> FlowState | Awaitable[FlowState | None] | None:
    """Return how far a flow is, or `None` if it is unknown, as it is 7 days after its end."""
    driver, checked_id = driver_of(connection, "queen_jobs.flow_state"), read_id(flow_id, "flow")
    if recorders:
        recorder = recorders[-1]
        return driver.answer(lambda: recorder.flow_state(checked_id))
    return driver.fetch(STATE, str(checked_id), _read_state)


@overload
def flow_members(connection: Connection, flow_id: UUID | str) -> list[JobResult[Any]]: ...
@overload
def flow_members(connection: AsyncConnection, flow_id: UUID | str) -> Awaitable[list[JobResult[Any]]]: ...
def flow_members(connection: Connection | AsyncConnection, flow_id: UUID | str) -> Any:
    """Return what has become of each member, in the order in which they were added. Their values are plain JSON.

    The flow needs `keep_members` or `stop_on_failure`. In its last job, pass `current_job().job_id`.
    """
    driver, checked_id = driver_of(connection, "queen_jobs.flow_members"), read_id(flow_id, "flow")

    def read(rows: list[dict[str, Any]]) -> list[JobResult[Any]]:
        return [read_result(UUID(row["message_id"]), row) for row in rows]

    if recorders:
        recorder = recorders[-1]
        return driver.answer(lambda: read(recorder.flow_members(checked_id)))
    return driver.fetch(MEMBERS, str(checked_id), read)


@overload
def cancel_flow(connection: Connection, flow_id: UUID | str) -> CancelledFlow: ...
@overload
def cancel_flow(connection: AsyncConnection, flow_id: UUID | str) -> Awaitable[CancelledFlow]: ...
def cancel_flow(connection: Connection | AsyncConnection, flow_id: UUID | str) -> Any:
    """Cancel a flow's last job, its unfinished members, and the flows among them."""
    driver, checked_id = driver_of(connection, "queen_jobs.cancel_flow"), read_id(flow_id, "flow")
    if recorders:
        recorder = recorders[-1]
        return driver.answer(lambda: CancelledFlow(cancelled=recorder.cancel_flow(checked_id), left={}))
    return driver.fetch(
        CANCEL, str(checked_id), lambda row: CancelledFlow(cancelled=row["cancelled"], left=row["left"])
    )


def _read_state(row: Mapping[str, Any] | None) -> FlowState | None:
    if row is None:
        return None
    return FlowState(
        id=UUID(row["flow_id"]),
        name=row["name"],
        queue=row["queue"],
        parent_id=row["parent_id"] and UUID(row["parent_id"]),
        state=row["state"],
        unfinished=row["unfinished"],
        counts=read_counts(row),
        created_at=datetime.fromisoformat(row["created_at"]),
        sealed_at=read_time(row["sealed_at"]),
        ended_at=read_time(row["ended_at"]),
    )
