"""Has `urllib.request.urlopen` send its requests through the host, because the Python of a component has no TLS. A test can answer them."""

from __future__ import annotations

import errno
import functools
import io
import math
import socket
import urllib.request
from http import client
from types import SimpleNamespace
from typing import Any
from urllib.error import URLError

from . import _exchange, http
from ._arguments import millis
from ._bindings import Absent
from ._clients import routing
from ._errors import Error, InvalidError, UnavailableError
from ._exchange import Fault
from ._wasi_http import Failure


def install() -> None:
    """In a world without outgoing requests, plain HTTP still works over sockets. The host applies its own proxies."""
    # Each result of `build_opener` has such a handler, also one that exists already.
    urllib.request.HTTPSHandler.https_open = _open_secure  # type: ignore[method-assign]
    if not isinstance(_exchange.outgoing, Absent) and vars(urllib.request)["_opener"] is None:
        urllib.request.install_opener(urllib.request.build_opener(_Handler, urllib.request.ProxyHandler({})))


@functools.cache
def intercept() -> None:
    """The handlers of every opener send through this method. It changes nothing while a test has no answer."""
    do_open = urllib.request.AbstractHTTPHandler.do_open

    def open_or_answer(self: Any, http_class: Any, req: Any, **options: Any) -> client.HTTPResponse:
        if http._answer is None:
            return do_open(self, http_class, req, **options)
        # A proxy of the machine that runs the tests means nothing to a component.
        direct = urllib.request.Request(req.full_url, req.data, dict(req.header_items()), method=req.get_method())
        return _open(direct, req.timeout, options.get("context"))

    urllib.request.AbstractHTTPHandler.do_open = open_or_answer  # type: ignore[method-assign]


def _open_secure(self: Any, req: Any) -> client.HTTPResponse:
    return _open(req, req.timeout, self._context)


class _Handler(urllib.request.HTTPHandler):
    def http_open(self, req: Any) -> client.HTTPResponse:
        if req.has_proxy() and req.type == "http":
            return super().http_open(req)
        return _open(req, req.timeout)


def _open(req: Any, timeout: Any, context: Any = None) -> client.HTTPResponse:
    try:
        routing.refuse(routing.PROXY if req._tunnel_host or req.has_proxy() else routing.obstacle_in_context(context))
        return _Response(req, _send(req, timeout))
    except Error as error:
        raise _url_error(error) from error


def _send(req: Any, timeout: Any) -> http.Response:
    headers = {name.lower(): value.decode("latin-1") if isinstance(value, bytes) else str(value) for name, value in req.header_items()}
    method, body = req.get_method().upper(), _body(req.data)
    if req.data is not None or "content-length" in headers or method in http._METHODS_WITH_BODY:
        headers["content-length"] = str(len(body))
    headers.setdefault("accept-encoding", "identity")
    target = http._target(req.full_url)._replace(path=http._as_sent(req.selector or "/"))
    timeout = timeout if isinstance(timeout, (int, float, type(None))) else socket.getdefaulttimeout() or http._TIMEOUT
    time = millis(math.inf if timeout is None else timeout)
    return http._whole(http._send(method, req.full_url, target, list(headers.items()), body, _exchange.Timeouts(time, time)))


def _body(data: Any) -> bytes:
    if hasattr(data, "read"):
        data = data.read()
    if isinstance(data, str):
        return data.encode("latin-1")
    try:
        return bytes(memoryview(data))
    except TypeError:
        return b"".join(data or ())


def response_head(status: int, headers: _exchange.Headers, *, is_chunked: bool) -> bytes:
    """What `http.client` parses."""
    lines = [f"{name}: {value}" for name, value in headers if name.lower() != "transfer-encoding"] + ["transfer-encoding: chunked"] * is_chunked
    return "\r\n".join([f"HTTP/1.1 {status} {client.responses.get(status, '')}", *lines, "", ""]).encode("latin-1")


class _Response(client.HTTPResponse):
    """The class of CPython reads the response from memory, so all its methods work. It can also seek, which programs rely on."""

    def __init__(self, req: Any, received: http.Response) -> None:
        head = response_head(received.status, received.headers, is_chunked=False)
        connection: Any = SimpleNamespace(makefile=lambda _: io.BytesIO(head))
        super().__init__(connection, method=req.get_method().upper())
        self.begin()
        self._body = received.body
        vars(self).update(url=req.full_url, msg=self.reason, fp=io.BufferedReader(io.BytesIO(self._body)))

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET, /) -> int:
        # The base class drops its stream at the end of the body.
        if self.isclosed():
            self.fp = io.BufferedReader(io.BytesIO(self._body))
            self.fp.seek(0, io.SEEK_END)
        position = self.fp.seek(offset, whence)
        self.length = max(len(self._body) - position, 0)
        return position


# Each error has the class that CPython raises. It also is a `URLError` whose reason is an error of the SDK, which programs rely on.
class _Invalid(URLError, ValueError): ...


class _ReadTimeout(URLError, TimeoutError): ...


class _Disconnected(URLError, client.RemoteDisconnected): ...


class _Malformed(URLError, client.HTTPException): ...


class _Incomplete(URLError, client.IncompleteRead):
    partial, expected = b"", None


class _Refused(ConnectionRefusedError, UnavailableError): ...


class _ConnectTimeout(TimeoutError, UnavailableError): ...


_ERRORS: dict[str, type[URLError]] = {
    "connection read timeout": _ReadTimeout,
    "http response timeout": _ReadTimeout,
    "connection terminated": _Disconnected,
    "http protocol error": _Malformed,
}


def _url_error(error: Error) -> URLError:
    cause = error.__cause__
    if isinstance(cause, Failure):
        if cause.code == "connection refused":
            return URLError(_Refused(errno.ECONNREFUSED, str(error)))
        if cause.code == "connection timeout":
            return URLError(_ConnectTimeout(str(error)))
        return _ERRORS.get(cause.code, URLError)(error)
    if isinstance(cause, OSError):
        return _ReadTimeout(error) if _exchange.fault(error) is Fault.READ_TIMEOUT else _Incomplete(error)
    return _Invalid(error) if isinstance(error, InvalidError) else URLError(error)
