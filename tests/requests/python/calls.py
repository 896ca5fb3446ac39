"""Uses of the clients for Python that the table of all languages lacks. `test_calls.py` evaluates them under CPython and in a component."""

import asyncio  # noqa: F401 - it imports `ssl` if it can
import functools
import gc
import http.client
import io
import itertools
import json
import socket
import ssl
import time
import urllib.request
import weakref
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

import certifi
import httpx
import httpx2
import jwt  # noqa: F401 - for the expressions
import pymysql  # noqa: F401
import requests
import urllib3
from requests.adapters import HTTPAdapter

from bellwether_guest import Error
from bellwether_guest import http as sdk  # noqa: F401

# A component creates these while it is built.
SESSION, CLIENT, CLIENT2 = requests.Session(), httpx.Client(), httpx2.Client()
CONTEXT = ssl.create_default_context(cafile=certifi.where())
DATA = bytes(range(256)) * 1000


def evaluate(order: dict[str, Any]) -> str:
    try:
        return repr(eval(order["call"], globals() | {"io": io, "itertools": itertools, "json": json} | order["names"]))
    except Exception as error:  # noqa: BLE001 - an error is a result too
        return f"raises {type(error).__name__}: {error}"


def parts() -> Iterator[bytes]:
    yield from (b"a", b"", DATA, b"z")


def broken_parts() -> Iterator[bytes]:
    yield DATA
    raise KeyError("of the body")


def awaited_parts(url: str) -> Iterator[bytes]:
    """The second part is made only when the server has the first one."""
    yield b"first\n"
    yield requests.get(f"{url}/has_line").content


def acknowledged(lines: Iterator[Any], url: str) -> list[Any]:
    """The server sends an event only when the one before it has been acknowledged."""
    return [(line, requests.get(f"{url}/acknowledge").text) for line in lines if line.strip()]


def within(manager: Any, function: Callable[[Any], object]) -> object:
    with manager as entered:
        return function(entered)


def mounted(adapter: Any = None, **retry: Any) -> requests.Session:
    session = requests.Session()
    session.mount("http", adapter or HTTPAdapter(max_retries=urllib3.Retry(**retry)))
    session.adapters.move_to_end("http", last=False)
    return session


class WithContext(HTTPAdapter):
    def __init__(self, context: ssl.SSLContext) -> None:
        self.context = context
        super().__init__()

    def init_poolmanager(self, *arguments: Any, **options: Any) -> None:
        super().init_poolmanager(*arguments, ssl_context=self.context, **options)


class Canned(requests.adapters.BaseAdapter):
    def send(self, request: Any, *_: Any, **__: Any) -> requests.Response:
        response = requests.Response()
        response.status_code, response.raw = 299, io.BytesIO()
        return response


def context(change: Callable[[ssl.SSLContext], object]) -> ssl.SSLContext:
    result = ssl.create_default_context()
    change(result)
    return result


def opened_soon(url: str) -> str:
    """The URL of a server that refuses connections for a moment."""
    return requests.get(f"{url}/open_soon").text


def over_a_socket(url: str) -> int:
    connection = http.client.HTTPConnection(url.partition("//")[2])
    connection.request("GET", "/status/200")
    return connection.getresponse().status


def with_tls_on_a_socket(url: str) -> None:
    with socket.create_connection(("127.0.0.1", int(url.rpartition(":")[2]))) as plain:
        ssl.create_default_context().wrap_socket(plain, server_hostname="127.0.0.1").close()


def with_guard(owner: object, name: str, url: str, client: Any = requests) -> object:
    """As a guard against requests to private addresses does."""

    @functools.wraps(original := getattr(owner, name))
    def refuse(*_: object, **__: object) -> None:
        raise PermissionError("by the guard")

    setattr(owner, name, refuse)
    try:
        return client.get(url).status_code
    finally:
        setattr(owner, name, original)


def with_own_connection(url: str) -> object:
    class Connection(urllib3.connection.HTTPConnection):
        def getresponse(self) -> Any:
            seen.append((self.sock.getpeername()[0], self.sock.getsockname()[0]))
            return super().getresponse()

    class Pool(urllib3.HTTPConnectionPool):
        ConnectionCls = Connection

    seen: list[object] = []
    with Pool("127.0.0.1", int(url.rpartition(":")[2])) as pool:
        return pool.request("GET", "/status/200").status, seen


def frees_its_body(send: Callable[[Any], object]) -> bool:
    """At once, because a few large bodies would fill the memory before the next collection."""
    gc.disable()
    try:
        kept = weakref.ref(body := io.BytesIO(DATA * 120))
        with suppress(Error, requests.ConnectionError):
            send(body)
        del body
        return kept() is None
    finally:
        gc.enable()


def is_quick(function: Callable[[], object], seconds: float) -> bool:
    start = time.monotonic()
    try:
        function()
    except (requests.Timeout, httpx.TimeoutException):
        return time.monotonic() - start < seconds
    return False


def by_urlopen(url: str, **options: Any) -> int:
    return urllib.request.urlopen(url, **options).status
