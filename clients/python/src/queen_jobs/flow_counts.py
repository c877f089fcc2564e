"""How far a flow is, as the broker tells it to callers, and to the jobs of the flow in their headers."""

from dataclasses import dataclass, fields
from datetime import datetime
from typing import Any, Literal
from uuid import UUID

FLOW_HEADER = "x-queen-flow"
COUNTS_HEADER = "x-queen-flow-counts"


@dataclass(frozen=True, kw_only=True)
class FlowCounts:
    """How many members a flow has, and how they have ended."""

    total: int = 0
    completed: int = 0
    dead: int = 0
    cancelled: int = 0
    skipped: int = 0
    expired: int = 0
    settled: int = 0
    """Members that have ended, but queen does not know how."""


@dataclass(frozen=True, kw_only=True)
class FlowState:
    """How far a flow is. The broker counts a member shortly after it has ended."""

    id: UUID
    name: str | None
    queue: str
    """The queue of the last job."""
    parent_id: UUID | None
    state: Literal["open", "sealed", "finished", "cancelled"]
    """`finished` means that the last job is enqueued."""
    unfinished: int
    counts: FlowCounts
    created_at: datetime
    sealed_at: datetime | None
    ended_at: datetime | None


@dataclass(frozen=True, kw_only=True)
class CancelledFlow:
    """What `cancel_flow` has done."""

    cancelled: int
    left: dict[str, int]
    """The jobs that go on, by the reasons of `queen.cancel_flow`, such as `ordered`."""


def read_counts(members: Any) -> FlowCounts:
    """Read the counts in a JSON object. Raise `KeyError`, `TypeError` or `ValueError` if it has none."""
    return FlowCounts(**{one.name: int(members[one.name]) for one in fields(FlowCounts)})
