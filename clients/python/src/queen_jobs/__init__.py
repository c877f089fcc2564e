"""Background jobs in PostgreSQL: functions that you enqueue in your own transaction, on the message broker queen."""

from .context import Context, LeaseLostError, current_job
from .enqueue import cancel, job_state
from .job import Job, job
from .policy import Deferred, Fatal, JobError, Retry
from .worker import Worker

__all__ = [
    "Context",
    "Deferred",
    "Fatal",
    "Job",
    "JobError",
    "LeaseLostError",
    "Retry",
    "Worker",
    "cancel",
    "current_job",
    "job",
    "job_state",
]
