"""The settings that a worker takes from its database, where `queen.use_defaults` has chosen them."""

import json
from copy import copy
from dataclasses import dataclass
from threading import Event

from ..policy import UNSET_RETRY, Retry
from .connection import NOT_CALLABLE, WorkerConnection
from .statements import DEFAULTS

delayed_jobs_are_linked = Event()
"""Is set once a worker of this process has read `linkDelayedJobs`."""


@dataclass(frozen=True)
class Defaults:
    """What applies where the program has chosen nothing. Times are seconds."""

    retry: Retry = UNSET_RETRY
    timeout: float | None = None
    grace: float = 30.0
    links_delayed_jobs: bool = False
    description: str = (
        "the original defaults, because this database has chosen none. queen.use_defaults chooses the recommended ones"
    )
    undone_completion_fails: bool = False
    converts_all_annotations: bool = False
    lost_leases_fail_probe: bool = False
    gathers_events: bool = False
    retries_inherit: bool = False
    timeouts_hold_keys: bool = False
    once_leaves_connection: bool = False
    stalls_fail_probe: bool = False
    rebuilds_refuse_gaps: bool = False
    forks_drop_connections: bool = False
    second_commit_is_fatal: bool = False
    logs_keys: bool = False

    def retry_for(self, own: Retry) -> Retry:
        """Return the retries of a job that has these."""
        if own is UNSET_RETRY:
            return self.retry
        if not self.retries_inherit or not (omitted := getattr(own, "_omitted", ())):
            return own
        # Unlike `replace`, this suits a subclass with other parameters.
        inherited = copy(own)
        vars(inherited).update({name: getattr(self.retry, name) for name in omitted})
        return inherited


async def read_defaults(connection: WorkerConnection) -> Defaults:
    """Return the original defaults if the database has no others, or does not tell them to this login."""
    try:
        [(answer,)] = await connection.fetch(DEFAULTS, {})
    except NOT_CALLABLE:
        return Defaults(description="the original defaults, because it cannot call queen.defaults")
    if answer is None:
        return Defaults()
    chosen = json.loads(answer)
    found, description = chosen["worker"], f"the defaults {chosen['version']}"
    retry = Retry(attempts=found["attempts"], max_pause=found["maxPause"])
    return Defaults(
        retry,
        found["timeout"],
        found["grace"],
        found["linkDelayedJobs"],
        description,
        undone_completion_fails=found.get("undoneCompletionFails", False),
        converts_all_annotations=found.get("convertAllAnnotations", False),
        lost_leases_fail_probe=found.get("lostLeasesFailProbe", False),
        gathers_events=found.get("gatherEvents", False),
        retries_inherit=found.get("retriesInherit", False),
        timeouts_hold_keys=found.get("timeoutsHoldKeys", False),
        once_leaves_connection=found.get("onceLeavesConnection", False),
        stalls_fail_probe=found.get("stallsFailProbe", False),
        rebuilds_refuse_gaps=found.get("rebuildsRefuseGaps", False),
        forks_drop_connections=found.get("forksDropConnections", False),
        second_commit_is_fatal=found.get("secondCommitIsFatal", False),
        logs_keys=found.get("logKeys", False),
    )
