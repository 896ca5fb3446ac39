"""Controls the locks and caches in memory, which a guest uses outside a component.

They behave as for a guest that runs alone, with one thread. Time stands still, except in `advance`, in `sleep` and while a call
waits. A wait that could never end raises `RuntimeError`. Names, sizes and times have a host's default limits. There are no grants, quotas
or stages of a platform.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Literal

from . import _clients, _fill, _keys, _records, _settings, _stand_ins, _urllib, http
from ._arguments import Duration, millis, text
from ._bindings import IN_COMPONENT
from ._clients import socket_guard
from ._errors import InvalidError
from ._memory import store
from ._rate_limiter import Rate, rate_numbers

__all__ = ["advance", "answer_imports", "answer_requests", "break_lock", "load_world", "outage", "reset", "set_rate", "set_setting"]


def reset() -> None:
    """Removes all entries, locks, rate limits, settings and answers. Call it before each test. Objects such as a global `Cache` stay usable."""
    store.reset()
    _fill.warned.clear()
    _keys.forget_functions()
    _settings.in_memory.clear()
    _stand_ins.reset()
    answer_requests(None)


def advance(time: Duration) -> None:
    """Lets time pass, so that entries become stale or expire, and leases that are not renewed end."""
    store.advance(millis(time))


@contextmanager
def outage() -> Iterator[None]:
    """Makes the store unavailable within a `with` block. It keeps its data, and no lease is renewed."""
    before, store.is_available = store.is_available, False
    try:
        yield
    finally:
        store.is_available = before


def break_lock(name: str) -> None:
    """Takes the locks and permits of this name from their holders, as an operator or a failover can."""
    store.holds = [hold for hold in store.holds if name not in hold.names]


def set_rate(name: str, rate: Rate) -> None:
    """Gives the platform a rate, for each `RateLimiter` of this name that has none of its own."""
    store.rates[text(name, "name")] = _records.Rate(*rate_numbers(rate))


def set_setting(name: str, value: str) -> None:
    """Gives `setting(name)` a value, which comes before that of the environment."""
    _settings.in_memory[text(name, "name")] = text(value, "value")


def answer_requests(
    answer: Callable[[http.Request], http.Response] | None, *, sockets: Literal["all", "without-http", "none"] = "without-http"
) -> None:
    """Has a function answer the calls of the SDK's `http`, `urllib.request`, urllib3, httpx, and the libraries that send through these.

    `sockets` says what other code may do meanwhile. By default it can reach a database, but its HTTP requests raise `PermissionError`.
    With `None` in place of a function, everything goes to the network.
    """
    if sockets not in ("all", "without-http", "none"):
        raise InvalidError(f'`sockets` is {sockets!r}: give "all", "without-http" or "none"')
    http._answer = answer
    # Also without an answer, so that no pool gets a connection that a later answer cannot reach.
    _clients.install()
    # A warm-up refuses all sockets by itself.
    socket_guard.allowed = "all" if answer is None or IN_COMPONENT else sockets
    if socket_guard.allowed != "all":
        socket_guard.install()
    if answer is not None:
        _urllib.intercept()


def load_world(project: str | Path, world: str) -> None:
    """Lets tests import `wit_world`, the module of this world in the project's `wit/`. Call it once, in `conftest.py`."""
    _stand_ins.load_world(Path(project), world)


def answer_imports(answers: Mapping[Any, Callable[..., object]]) -> None:
    """Has functions answer what the plugin imports from its platform, as in `{record_usage: events.append}`.

    Each key is a function of `wit_world`, the class of a resource, or a static function of one.
    """
    for imported, function in answers.items():
        _stand_ins.answer(imported, function)
