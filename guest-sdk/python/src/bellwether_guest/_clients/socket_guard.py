"""Keeps a unit test off the network if a library sends past the answers of `testing.answer_requests`."""

from __future__ import annotations

import errno
import functools
import re
import socket
import ssl
from collections.abc import Callable, Iterable
from http import client
from typing import Any

# The option `sockets` of `answer_requests`, while a test has an answer.
allowed = "all"

_HTTP_PORTS = (80, 443, "80", "443", "http", "https")

# The first line of a request. HTTP/2 begins with such a line too.
_REQUEST_LINE = re.compile(rb"[A-Z-]+ [^ \r\n]+ HTTP/\d\.\d\r\n")


@functools.cache
def install() -> None:
    """HTTP is refused as soon as it can be recognised: by the class of a connection, by its port, or by its first bytes."""
    _guard(client.HTTPConnection, ["connect"], lambda *_: True)
    _guard(socket, ["getaddrinfo"], lambda host=None, port=None, *_, **__: bool(host) and port in _HTTP_PORTS)
    _guard(socket.socket, ["connect", "connect_ex"], lambda _, to: allowed == "none" or (isinstance(to, tuple) and to[1] in _HTTP_PORTS))
    _guard(socket.socket, ["sendto"], lambda *_: allowed == "none")
    for owner, names in ((socket.socket, ["send", "sendall"]), (ssl.SSLSocket, ["send", "write"]), (ssl.SSLObject, ["write"])):
        _guard(owner, names, _is_request)
    if hasattr(socket.socket, "sendmsg"):
        _guard(socket.socket, ["sendmsg"], lambda sock, buffers, *_: bool(buffers) and _is_request(sock, buffers[0]))
        send = socket.socket.sendmsg
        # asyncio gives an iterator, which the guard must not use up.
        socket.socket.sendmsg = lambda sock, buffers, *more: send(sock, list(buffers), *more)  # type: ignore[method-assign]


def refusal(what: str) -> PermissionError:
    remedy = 'use requests, `httpx.Client` or `urlopen`, or give it `sockets="all"` to reach the network'
    return PermissionError(errno.EACCES, f"`answer_requests` cannot answer {what}, and refuses it: {remedy}")


def _is_request(sock: object, data: Any = b"", *_: object, **__: object) -> bool:
    """A Unix socket is no network. Tests control Docker through one."""
    is_local = hasattr(socket, "AF_UNIX") and getattr(sock, "family", None) == socket.AF_UNIX
    return not is_local and not isinstance(data, str) and _REQUEST_LINE.match(data) is not None


def _guard(owner: object, names: Iterable[str], is_refused: Callable[..., bool]) -> None:
    def guarded(function: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(function)
        def call(*arguments: Any, **options: Any) -> Any:
            if allowed != "all" and is_refused(*arguments, **options):
                raise refusal("a socket" if allowed == "none" else "HTTP on a socket")
            return function(*arguments, **options)

        return call

    for name in names:
        setattr(owner, name, guarded(getattr(owner, name)))
