"""Background jobs in PostgreSQL: functions that you enqueue in your own transaction, on the message broker queen."""

from . import hooks
from .context import Context, LeaseLostError, current_job
from .enqueue import cancel, job_state
from .event_lease import BatchEvent
from .events import publish
from .exactly_once import once
from .flow import cancel_flow, flow_members, flow_state, seal_flow
from .flow_counts import CancelledFlow, FlowCounts, FlowState
from .job import Job, job
from .places import StuckError
from .policy import Deferred, Fatal, JobError, Retry
from .result import JobResult, NoResultError, job_result, wait_job
from .subscriber import Subscriber
from .worker import Worker

__all__ = [
    "BatchEvent",
    "CancelledFlow",
    "Context",
    "Deferred",
    "Fatal",
    "FlowCounts",
    "FlowState",
    "Job",
    "JobError",
    "JobResult",
    "LeaseLostError",
    "NoResultError",
    "Retry",
    "StuckError",
    "Subscriber",
    "Worker",
    "cancel",
    "cancel_flow",
    "current_job",
    "flow_members",
    "flow_state",
    "hooks",
    "job",
    "job_result",
    "job_state",
    "once",
    "publish",
    "seal_flow",
    "wait_job",
]
