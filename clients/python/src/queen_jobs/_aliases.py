"""Keeps the import paths of all releases working at run time, also for `mock.patch` and `pickle`.

Dead letters and Django's results store the path of an exception, so a moved one also sets its `__module__`.
"""

import sys
from functools import cache
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import spec_from_loader
from types import ModuleType
from typing import Any, cast

PACKAGE = __name__.rpartition(".")[0]

MOVED = {
    "attempt": "_worker.attempt",
    "blocked_keys": "_events.blocked_keys",
    "call": "_worker.call",
    "captured_flows": "_testing.flows",
    "command": "_worker.command",
    "connections": "_drivers.base _drivers.registry _drivers.sqlalchemy _drivers.psycopg _drivers.django",
    "context": "_once.statements _worker.message",
    "convert": "_values.decode",
    "cron": "_worker.schedules_and_rates",
    "database": "_worker.statements _once.statements",
    "defaults": "_worker.defaults",
    "encode": "_values.encode _drivers.psycopg",
    "enqueue": "_producer.enqueue _producer.result _producer.unique _testing.recorder _common.input",
    "event_lease": "_events.batch",
    "event_pops": "_events.pops",
    "event_types": "_values.event_types",
    "exactly_once": "_once.handler _once.begin",
    "flow": "_producer.flow",
    "health": "_worker.probe",
    "keep": "_worker.schedules_and_rates",
    "kept_value": "_values.returned",
    "keys": "_values.keys",
    "leases": "_worker.leases",
    "log": "_common.log",
    "loop": "_worker.main_loop _worker.slots _worker.suspects _events.pops",
    "number_texts": "_values.number_texts",
    "old_asyncpg": "_drivers.asyncpg",
    "once_outcome": "_once.outcome",
    "once_run": "_once.run _once.statements",
    "originals": "_worker.replays",
    "outages": "_events.outages",
    "pace": "_events.pops",
    "places": "_worker.slots _worker.suspects",
    "policy": "_worker.settlement _common.input _common.exceptions _drivers.sqlalchemy",
    "presence": "_worker.heartbeat",
    "process": "_worker.signals",
    "progress": "_worker.progress",
    "pydantic_decimals": "_values.pydantic",
    "pydantic_validators": "_values.pydantic",
    "rate": "_worker.schedules_and_rates",
    "records": "_values.records",
    "reload": "_worker.reload",
    "result": "_producer.result",
    "rows": "_worker.message",
    "sending": "_producer.enqueue",
    "settler": "_worker.settler",
    "sources": "_once.sources _drivers.base",
    "stacks": "_worker.call",
    "subscriber": "_events.subscriber",
    "team": "_worker.run_together",
    "threads": "_worker.threads",
    "time_limit": "_worker.time_limit _once.watchdog",
    "transactions": "_drivers.base _once.sources",
    "turns": "_worker.queue_order",
    "unknown": "_worker.unknown_jobs",
    "watchdog": "_once.watchdog",
    "worker": "_worker.setup",
    "worker_connection": "_worker.connection _drivers.base",
    "worker_settings": "_worker.settings",
}
"""For each released module, the modules that have its names."""

RENAMED = {
    "PASSING_AT_START": "TRANSIENT_AT_START",
    "PASSING_ERRORS": "TRANSIENT_ERRORS",
    "Places": "Slots",
    "Reporter": "Heartbeat",
    "Turns": "QueueOrder",
    "of_task": "stack_of_task",
    "of_thread": "stack_of_thread",
}

_originals: dict[tuple[ModuleType, str], object] = {}
"""pytest undoes the patch of a name that `vars` lacks by deleting it, so a deletion restores the value."""


def _namespaces(module: ModuleType) -> list[dict[str, Any]]:
    paths = MOVED[module.__name__.rpartition(".")[2]].split()
    return [vars(module), *(vars(import_module(f"{PACKAGE}.{path}")) for path in paths)]


@cache
def _owners(module: ModuleType, name: str) -> list[dict[str, Any]]:
    """Return the namespaces with a name. They are remembered, because `mock.patch` deletes it before restoring it."""
    found = [] if name.startswith("__") else [names for names in _namespaces(module) if name in names]
    return found or [vars(module)]


class _Alias(ModuleType):
    """A module that reads and changes its names where they are defined."""

    def __getattr__(self, name: str) -> Any:
        if name == "__all__":
            return list({one for names in _namespaces(self) for one in names if not one.startswith("_")})
        name = RENAMED.get(name, name)
        if name not in (names := _owners(self, name)[0]):
            raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}")
        return names[name]

    def __setattr__(self, name: str, value: object) -> None:
        for names in _owners(self, name := RENAMED.get(name, name)):
            if name in names and name not in vars(self):
                _originals.setdefault((self, name), names[name])
            names[name] = value

    def __delattr__(self, name: str) -> None:
        for names in _owners(self, name := RENAMED.get(name, name)):
            if (self, name) in _originals:
                names[name] = _originals[self, name]
            else:
                names.pop(name, None)


class _Importer:
    """Makes a module that has no file when a program first imports it."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        package, _, module = name.rpartition(".")
        return spec_from_loader(name, cast("Any", self)) if package == PACKAGE and module in MOVED else None

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return _Alias(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        pass


def _submodule(name: str) -> ModuleType:
    if name not in MOVED:
        raise AttributeError(f"module {PACKAGE!r} has no attribute {name!r}")
    return import_module(f"{PACKAGE}.{name}")


def install() -> None:
    """Call this when the public modules are imported."""
    sys.meta_path.append(_Importer())
    # If type checkers saw this, they would accept any name.
    vars(sys.modules[PACKAGE])["__getattr__"] = _submodule
    for name in MOVED:
        if public := sys.modules.get(f"{PACKAGE}.{name}"):
            public.__class__ = _Alias
