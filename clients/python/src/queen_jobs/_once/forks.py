"""Keeps a forked child from holding a transaction of `once` open after its worker was killed.

The child also inherits the pool's idle connections, which later handlers borrow. Pools do not list them, so the child
finds them by their server's address.
"""

import os
import socket
import sys
from collections.abc import Callable
from contextlib import suppress

from .._common.log import warn_once
from .._drivers.base import Transaction

_guards: set["ForkGuard"] = set()


class ForkGuard:
    """A context manager for the time in which a worker runs."""

    def __init__(self, has_connection: Callable[[], bool], *, drops_connections: bool) -> None:
        self.has_connection, self.drops_connections = has_connection, drops_connections
        self.servers: set[object] = set()
        self.known_sockets: set[int] = set()
        """Saves system calls. Clear it regularly, because a new connection can get the number of an old one."""

    def note(self, transaction: Transaction) -> None:
        """Note the server of a borrowed connection."""
        number = transaction.fileno() if self.drops_connections else None
        if number is not None and number not in self.known_sockets and (server := _peer_of(number)):
            self.servers.add(server)
            self.known_sockets.add(number)

    def __enter__(self) -> None:
        _guards.add(self)

    def __exit__(self, *_: object) -> None:
        _guards.discard(self)


def _peer_of(number: int) -> object:
    with suppress(OSError, ValueError, AttributeError):
        was_blocking = os.get_blocking(number)
        borrowed = socket.SocketType(fileno=number)
        try:
            return borrowed.getpeername()
        finally:
            borrowed.detach()
            # After `setdefaulttimeout`, Python changes the mode, which the parent shares.
            if was_blocking:
                os.set_blocking(number, True)
    return None


def _drop_connections() -> None:
    servers = {server for guard in _guards for server in guard.servers}
    _guards.clear()
    if not servers:
        return
    with suppress(OSError), open(os.devnull, "r+b", buffering=0) as nothing:
        for number in map(int, os.listdir("/dev/fd")):
            if _peer_of(number) in servers:
                # After `close`, the driver would write into the next file that gets this number.
                os.dup2(nothing.fileno(), number, inheritable=False)


def _warn() -> None:
    caller = sys._getframe().f_back
    # With `preexec_fn`, `subprocess` calls this, too. Its `exec` closes the sockets.
    if caller and caller.f_globals.get("__name__") == "subprocess":
        return
    if any(not guard.drops_connections and guard.has_connection() for guard in _guards.copy()):
        warn_once(
            "the process has forked while `once` has a connection. If the worker is killed, the child keeps that "
            "transaction and its locks. Start children with `spawn`, or call queen.use_defaults('0.7')"
        )


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_parent=_warn, after_in_child=_drop_connections)
