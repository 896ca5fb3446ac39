"""Has the pools of httpcore and httpcore2 send through the host. They are what the transports of httpx and httpx2 call."""

from __future__ import annotations

import functools
from collections.abc import Iterator
from typing import Any

from .. import _exchange, http
from .._bindings import IN_COMPONENT
from .._clock import sleep
from .._errors import Error, InvalidError
from .._exchange import Fault
from . import routing
from .replay import Replay

_ERRORS = {
    Fault.INVALID: "LocalProtocolError",
    Fault.UNKNOWN_NAME: "ConnectError",
    Fault.NO_CONNECTION: "ConnectError",
    Fault.TLS: "ConnectError",
    Fault.CONNECT_TIMEOUT: "ConnectTimeout",
    Fault.READ_TIMEOUT: "ReadTimeout",
    Fault.CLOSED: "RemoteProtocolError",
    Fault.OTHER: "RemoteProtocolError",
}
_PORTS = {"http": 80, "https": 443}


def adapt(httpcore: Any) -> None:
    # Versions before 0.17.3 have other pools, and keep their sockets.
    if not hasattr(httpcore, "SyncBackend"):
        return
    by_socket = httpcore.ConnectionPool.handle_request

    @functools.wraps(by_socket)
    def handle_request(pool: Any, request: Any) -> Any:
        scheme, host, port = request.url.scheme.decode(), request.url.host.decode(), request.url.port
        if scheme not in _PORTS:
            return by_socket(pool, request)
        authority = (f"[{host}]" if ":" in host else host) + ("" if port in (None, _PORTS[scheme]) else f":{port}")
        headers = [(name.decode("latin-1"), value.decode("latin-1")) for name, value in request.headers]
        obstacle = _obstacle_in_socket(httpcore, pool, request) or routing.obstacle_in_head(
            request.method.decode(), headers, authority, _PORTS[scheme]
        )
        # Without TLS, the host speaks only HTTP/1.1.
        if not routing.takes(is_secure=scheme == "https", needs_socket=obstacle is not None or not pool._http1):
            return by_socket(pool, request)
        try:
            routing.refuse((obstacle or routing.obstacle_in_context(pool._ssl_context)) if scheme == "https" else None)
        except InvalidError as error:
            raise (httpcore.ProxyError if obstacle == routing.PROXY else httpcore.ConnectError)(str(error)) from error
        try:
            response = _send(request, f"{scheme}://{authority}{request.url.target.decode('latin-1')}", headers, pool._retries)
        except Error as error:
            raise _error(httpcore, error) from error
        received = [(name.encode("latin-1"), value.encode("latin-1")) for name, value in response.headers]
        return httpcore.Response(response.status, headers=received, content=_Stream(httpcore, response), extensions={"http_version": b"HTTP/1.1"})

    httpcore.ConnectionPool.handle_request = handle_request
    if not IN_COMPONENT:
        _refuse_asynchronous_requests(httpcore)


def _refuse_asynchronous_requests(httpcore: Any) -> None:
    """The guard of sockets would refuse them too, but asyncio and anyio drop its reason."""
    from . import socket_guard

    by_socket = httpcore.AsyncConnectionPool.handle_async_request

    @functools.wraps(by_socket)
    async def handle_async_request(pool: Any, request: Any) -> Any:
        # Another backend can be a mock, and a Unix socket is no network.
        if socket_guard.allowed != "all" and type(pool._network_backend).__name__ == "AutoBackend" and not pool._uds:
            error = socket_guard.refusal("an asynchronous client")
            raise httpcore.ConnectError(str(error)) from error
        return await by_socket(pool, request)

    httpcore.AsyncConnectionPool.handle_async_request = handle_async_request


def _obstacle_in_socket(httpcore: Any, pool: Any, request: Any) -> str | None:
    # A test passes by the proxies of its machine.
    if (getattr(pool, "_proxy", None) or hasattr(pool, "_proxy_url")) and not routing.is_answered():
        return routing.PROXY
    has_other_name = request.extensions.get("sni_hostname") not in (None, request.url.host.decode())
    has_own_socket = type(pool._network_backend) is not httpcore.SyncBackend or routing.has_own_sockets()
    return routing.SOCKET if pool._uds or pool._local_address or has_other_name or has_own_socket else None


def _send(request: Any, url: str, headers: _exchange.Headers, retries: int) -> http.StreamedResponse:
    """As httpcore does, it tries again only for want of a connection: at once, and then after 0.5 s, 1 s, 2 s and so on."""
    times = request.extensions.get("timeout", {})
    timeouts = _exchange.Timeouts.of_library(times.get("connect"), times.get("read"))
    has_body = http._header(headers, "transfer-encoding") is not None or http._header(headers, "content-length") not in (None, "0")
    content = _exchange.chunks(request.stream) if has_body else b""
    replay, attempt = Replay(content) if retries and not isinstance(content, bytes) else None, 0
    while True:
        try:
            return http._send_for_library(request.method.decode(), url, headers, replay or content, timeouts)
        except Error as error:
            if attempt >= retries or not _ERRORS[_exchange.fault(error)].startswith("Connect") or (replay and not replay.is_whole):
                raise
        sleep(attempt and 2**attempt / 4)
        attempt += 1


def _error(httpcore: Any, error: Error) -> Any:
    return getattr(httpcore, _ERRORS[_exchange.fault(error)])(str(error))


class _Stream:
    def __init__(self, httpcore: Any, response: http.StreamedResponse) -> None:
        self._httpcore = httpcore
        self._body = response.body

    def __iter__(self) -> Iterator[bytes]:
        try:
            while not self._body.closed and (data := self._body.read1(_exchange.CHUNK)):
                yield data
        except Error as error:
            raise _error(self._httpcore, error) from error
        if self._body.closed:
            raise self._httpcore.ReadError("the response was closed before the end of its body")

    def close(self) -> None:
        self._body.close()
