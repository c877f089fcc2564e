"""Keeps a forked child from holding a transaction of `once` open after its worker was killed.

The child also inherits the pool's idle connections, which later handlers borrow. Pools do not list them, so the child
finds them by their server's address.
"""

import os
import socket
from contextlib import suppress

from .._drivers.base import Transaction

_guards: set["ForkGuard"] = set()


class ForkGuard:
    """A context manager for the time in which a worker runs."""

    def __init__(self) -> None:
        self.servers: set[object] = set()
        self.known_sockets: set[int] = set()
        """Saves system calls. Clear it regularly, because a new connection can get the number of an old one."""

    def note(self, transaction: Transaction) -> None:
        """Note the server of a borrowed connection."""
        number = transaction.fileno()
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


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_drop_connections)
