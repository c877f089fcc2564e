"""Notices two subscribers in one process that take events from each other."""

from .._common.log import warn_once
from ..worker import Worker


def warn_of_duplicate(worker: Worker, other: Worker) -> None:
    """Warn if the two have different handlers for the same events."""
    if (worker.queues, worker.group) != (other.queues, other.group):
        return
    for name in [*worker.jobs, *other.jobs]:
        ours, theirs = worker.find_job(name), other.find_job(name)
        if ours and theirs and ours.function != theirs.function:
            warn_once(
                "two subscribers of the group `%s` handle `%s` in this process, and each event reaches only one of "
                "them; give each subscriber a group of its own (a new group gets the stored events again, unless it "
                "starts now)",
                worker.group,
                name,
            )
            return
