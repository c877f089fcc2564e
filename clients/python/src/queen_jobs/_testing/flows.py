"""Counts the members of flows for `testing.capture`, as the broker would."""

from collections import defaultdict
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from uuid import UUID

from ..flow_counts import FlowCounts, FlowState


class CapturedFlows:
    """The flows of one block. `on_finish` has to enqueue the last job, and `on_failure` to cancel it."""

    def __init__(self, on_finish: Callable[[FlowState], None], on_failure: Callable[[str, UUID], object]) -> None:
        self.states: dict[UUID, FlowState] = {}
        self._on_finish, self._on_failure = on_finish, on_failure
        self.keeping: set[UUID] = set()
        self.stopping: set[UUID] = set()
        self._members: defaultdict[UUID, list[tuple[str, UUID]]] = defaultdict(list)
        self._of_member: defaultdict[UUID, list[UUID]] = defaultdict(list)

    def open(self, flow_id: UUID, name: str, queue: str, parent_id: UUID | None) -> None:
        """Begin a flow without members."""
        if parent_id:
            self.check_unfinished(parent_id)
            self.add_member(parent_id, queue, flow_id)
        self.states[flow_id] = FlowState(
            id=flow_id,
            name=name,
            queue=queue,
            parent_id=parent_id,
            state="open",
            unfinished=0,
            counts=FlowCounts(),
            created_at=datetime.now(UTC),
            sealed_at=None,
            ended_at=None,
        )

    def check_unfinished(self, flow_id: UUID) -> None:
        """Raise `ValueError` unless the flow takes members."""
        if self._get(flow_id).ended_at:
            raise ValueError(f"flow {flow_id} has finished, and takes no more members")

    def add_member(self, flow_id: UUID, queue: str, job_id: UUID) -> None:
        """Let a flow wait for a job."""
        self._members[flow_id].append((queue, job_id))
        self._of_member[job_id].append(flow_id)
        self._count(flow_id, "total", unfinished=1)

    def members(self, flow_id: UUID) -> list[tuple[str, UUID]]:
        """Return the queue and the id of each member."""
        return self._members[self._get(flow_id).id]

    def hand_over(self, replaced_id: UUID, job_id: UUID) -> None:
        """Let the flows that wait for a job wait for its replacement."""
        self._of_member[job_id] += self._of_member.pop(replaced_id, ())

    def needs_result(self, job_id: UUID) -> bool:
        """Return whether a last job relies on the result of this job."""
        waiting = (one for one in self._of_member.get(job_id, ()) if self.states[one].state != "cancelled")
        return any(one in self.keeping and one in self.stopping for one in waiting)

    def end_member(self, job_id: UUID, outcome: str) -> None:
        """Count a job in the flows that wait for it."""
        for flow_id in self._of_member.pop(job_id, ()):
            self._count(flow_id, outcome, unfinished=-1)

    def seal(self, flow_id: UUID) -> bool:
        """Do what `queen.seal_flow` does."""
        flow = self._get(flow_id)
        if flow.sealed_at is None:
            state = "sealed" if flow.state == "open" else flow.state
            self._put(replace(flow, state=state, sealed_at=datetime.now(UTC)))
        return flow.sealed_at is None

    def cancel(self, flow_id: UUID) -> None:
        """Let a flow end without its last job."""
        self._put(replace(self.states[flow_id], state="cancelled"))

    def _get(self, flow_id: UUID) -> FlowState:
        if flow_id not in self.states:
            raise ValueError(f"there is no flow {flow_id} in this block of `capture`")
        return self.states[flow_id]

    def _count(self, flow_id: UUID, name: str, *, unfinished: int) -> None:
        flow = self.states[flow_id]
        counts = replace(flow.counts, **{name: getattr(flow.counts, name) + 1})
        self._put(replace(flow, counts=counts, unfinished=flow.unfinished + unfinished))

    def _put(self, flow: FlowState) -> None:
        if flow.state == "sealed" and flow.id in self.stopping and flow.counts.completed < flow.counts.total:
            self.states[flow.id] = flow
            if flow.counts.cancelled and not flow.unfinished:
                self._on_failure(flow.queue, flow.id)
            return
        if flow.sealed_at and not flow.unfinished:
            flow = replace(flow, ended_at=datetime.now(UTC))
            if flow.state == "sealed":
                flow = replace(flow, state="finished")
                self._on_finish(flow)
        self.states[flow.id] = flow
