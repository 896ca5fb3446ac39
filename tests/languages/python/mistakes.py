"""A plugin that makes the mistake that its argument names. `test_mistakes.py` finds each line by its comment."""

import socket
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from bellwether_guest import Cache, exports, lock

if TYPE_CHECKING:
    # This is no mistake: the Python of a component evaluates annotations only on demand.
    Name = str

# `import requests` does the like. It must not break the sockets of a call.
with suppress(OSError), socket.socket() as probe:
    probe.bind(("127.0.0.1", 0))


def make(mistake: str) -> Any:
    order: dict[str, int] = {}
    hoard = []
    if mistake == "exception":
        return order["total"]  # here: exception
    if mistake == "long":
        raise ValueError("ö" * 10_000)  # here: long
    while mistake == "loop":
        pass
    if mistake == "own-lock":
        with lock("stock"), lock("stock"):  # here: own-lock
            pass
    if mistake == "cache-grant":
        Cache("secrets").get_or_compute("key", lambda: 1)  # here: cache-grant
    if mistake == "lock-grant":
        lock("secrets")  # here: lock-grant
    if mistake == "socket-grant":
        socket.socket().bind(("127.0.0.1", 0))  # here: socket-grant
    while mistake == "memory":
        hoard.append(bytearray(1 << 20))  # here: memory
    return {"type": None, "range": -1}.get(mistake, "fine")


class WitWorld:  # here: export
    @exports.fallible  # here: type
    def greet(self, name: str) -> Any:
        return make(name)

    def count(self, name: Name) -> Any:  # here: range
        return make(name)
