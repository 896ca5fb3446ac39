"""Sends HTTP and HTTPS requests. In a component the host does that, to the hosts of `--allow`: its Python has no TLS."""

from __future__ import annotations

import io
import json as _json
import re
from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from typing import IO, Any
from urllib.parse import SplitResult, quote, urlsplit

from . import _exchange, _warming
from ._arguments import FOREVER, Duration, millis, text
from ._bindings import IN_COMPONENT
from ._errors import InvalidError
from ._exchange import Content, Headers, Timeouts
from ._settings import is_building
from ._values import MISSING

__all__ = ["Request", "Response", "StreamedResponse", "request", "stream"]

# What `testing.answer_requests` has set.
_answer: Callable[[Request], Response] | None = None

_TIMEOUT = 30
_METHODS_WITH_BODY = ("POST", "PUT", "PATCH")
_SAFE_IN_PATH = "%/?:@!$&'()*+,;=[]"
_TOKEN = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)
_HEADER_VALUE = re.compile(r"[\t\x20-\x7e\x80-\xff]*")


@dataclass(frozen=True)
class Request:
    """What `testing.answer_requests` gets. The names of headers are in lower case."""

    method: str
    url: str
    headers: list[tuple[str, str]]
    body: bytes

    def header(self, name: str) -> str | None:
        """The first value of a header, whose name can be in any case."""
        return _header(self.headers, name)


@dataclass(frozen=True)
class Response:
    """A response with its whole body."""

    status: int
    headers: list[tuple[str, str]] = field(default_factory=list)
    body: bytes = b""

    def header(self, name: str) -> str | None:
        """The first value of a header, whose name can be in any case."""
        return _header(self.headers, name)

    @property
    def text(self) -> str:
        """The body in the charset of `Content-Type`, or else in UTF-8."""
        charset = re.search(r'(?i)charset="?([\w-]+)', self.header("content-type") or "")
        return self.body.decode(charset[1] if charset else "utf-8")

    def json(self) -> Any:
        return _json.loads(self.body)


@dataclass(frozen=True)
class StreamedResponse:
    """A response whose body is a binary file. `body.read1()` returns what has arrived, and a loop over `body` gets each line at once."""

    status: int
    headers: list[tuple[str, str]]
    body: io.BufferedReader

    def header(self, name: str) -> str | None:
        """The first value of a header, whose name can be in any case."""
        return _header(self.headers, name)

    def close(self) -> None:
        """Ends the request, also if the body is unread."""
        self.body.close()

    def __enter__(self) -> StreamedResponse:  # noqa: PYI034 - Python 3.10 lacks `Self`
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


def request(
    method: str,
    url: str,
    *,
    headers: Mapping[str, str] | Iterable[tuple[str, str]] = (),
    body: bytes | str | IO[bytes] | Iterable[bytes] = b"",
    json: object = MISSING,
    timeout: Duration = _TIMEOUT,
) -> Response:
    """Sends a request, and returns the response with any status. It follows no redirects.

    A text as `body` is sent in UTF-8, and a file or an iterable is streamed. `json` is a value to send in place of `body`. `timeout` bounds the
    connection, and each wait for the server. Raises `DeniedError` for a host that is not allowed, and `UnavailableError` if there is no
    complete response.
    """
    return _whole(_start(method, url, headers, body, json, timeout))


def stream(
    method: str,
    url: str,
    *,
    headers: Mapping[str, str] | Iterable[tuple[str, str]] = (),
    body: bytes | str | IO[bytes] | Iterable[bytes] = b"",
    json: object = MISSING,
    timeout: Duration = _TIMEOUT,
) -> StreamedResponse:
    """As `request`, but returns before the body has arrived. A read raises `UnavailableError` if the body breaks off. Use it in `with`."""
    return _streamed(_start(method, url, headers, body, json, timeout))


def _start(method: str, url: str, headers: Any, body: Any, json: object, timeout: Duration) -> Response | StreamedResponse:
    pairs = [(text(name, "header").lower(), text(value, "header")) for name, value in (headers.items() if isinstance(headers, Mapping) else headers)]
    content = _content(body)
    if json is not MISSING:
        if content != b"":
            raise InvalidError("a request has one body: give either `body` or `json`")
        content = _json.dumps(json, allow_nan=False).encode()
        pairs += [("content-type", "application/json")] if _header(pairs, "content-type") is None else []
    # Some APIs refuse a request without it. A test sees only the headers that it has given.
    if _answer is None and _header(pairs, "user-agent") is None:
        pairs.append(("user-agent", "bellwether"))
    method = text(method, "method").upper()
    if isinstance(content, bytes):
        pairs = [pair for pair in pairs if pair[0] != "content-length"]
        pairs += [("content-length", str(len(content)))] if content or method in _METHODS_WITH_BODY else []
    return _send(method, text(url, "URL"), _target(url), pairs, content, Timeouts(millis(timeout), millis(timeout)))


def _content(body: Any) -> Content:
    if isinstance(body, str):
        return text(body, "body").encode()
    if _exchange.is_buffer(body):
        return bytes(body)
    if isinstance(body, Mapping) or not (isinstance(body, Iterable) or hasattr(body, "read")):
        raise InvalidError(f"the body has the type {type(body).__name__}: give bytes, a text, a file or an iterable of bytes, or a value as `json`")
    return _exchange.chunks(body)


def _send_for_library(method: str, url: str, headers: Headers, content: Content, timeouts: Timeouts) -> StreamedResponse:
    pairs = [(name.lower(), value) for name, value in headers if name.lower() not in ("host", "connection", "transfer-encoding")]
    path = "/" + "".join(url.split("/", 3)[3:])
    return _streamed(_send(method, url, _target(url)._replace(path=_as_sent(path)), pairs, content, timeouts))


def _as_sent(path: str) -> str:
    """A signature can cover the path that a library has made, so only what the host would refuse is encoded."""
    return quote(path, safe=_SAFE_IN_PATH + "{}|^\\")


def _whole(response: Response | StreamedResponse) -> Response:
    if not isinstance(response, StreamedResponse):
        return response
    with response:
        return Response(response.status, response.headers, response.body.read())


def _streamed(response: Response | StreamedResponse) -> StreamedResponse:
    if isinstance(response, StreamedResponse):
        return response
    return StreamedResponse(response.status, list(response.headers), _buffered(io.BytesIO(response.body)))


def _buffered(body: Any) -> io.BufferedReader:
    # The default is 128 KiB in Python 3.14, for each open response.
    return io.BufferedReader(body, 1 << 14)


def _header(headers: Headers, name: str) -> str | None:
    return next((value for found, value in headers if found.lower() == name.lower()), None)


def _send(method: str, url: str, target: SplitResult, headers: Headers, content: Content, timeouts: Timeouts) -> Response | StreamedResponse:
    _check(method, headers, timeouts)
    if (length := _header(headers, "content-length")) is not None:
        if not isinstance(content, bytes) or len(content) != int(length):
            content = _exchange.of_length(_exchange.chunks(content), int(length))
    elif method in ("GET", "HEAD") and not isinstance(content, bytes):
        # Some servers refuse a GET in chunks.
        content = b"".join(content)
        headers = [*headers, ("content-length", str(len(content)))]
    if _answer is not None:
        return _answer(Request(method, url, headers, content if isinstance(content, bytes) else b"".join(content)))
    status, received, body = (_exchange.send if IN_COMPONENT else _send_by_socket)(method, target, headers, content, timeouts)
    return StreamedResponse(status, received, _buffered(body))


def _check(method: str, headers: Headers, timeouts: Timeouts) -> None:
    if _warming.is_running:
        if _answer is None:
            raise _warming.refusal("a request is sent, but a build has no network: call `testing.answer_requests` in a function of --warm-up")
    elif is_building():
        raise InvalidError("a request is sent while the component is built, when it has no network: send it in a function that runs later")
    if not _TOKEN.fullmatch(method):
        raise InvalidError(f"{method!r} is no method of HTTP: give one such as GET")
    for name, value in headers:
        if not _TOKEN.fullmatch(name) or not _HEADER_VALUE.fullmatch(value):
            raise InvalidError(f"the header {name!r} has a character that HTTP does not allow: encode it")
        if name == "content-length" and not value.isdecimal():
            raise InvalidError("the header `Content-Length` is no number: correct or remove it")
    if 0 in timeouts:
        raise InvalidError("the timeout is less than 1 ms: give a longer one")


def _target(url: str) -> SplitResult:
    """The parts of a URL as they are sent: `path` has the query too. No error has the URL, because that can have secrets."""
    try:
        parts = urlsplit(url)
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.port == 0:
            raise ValueError("it does not begin with http:// or https:// and a host")
        if parts.username is not None:
            raise ValueError("it has a user, which belongs in the header `Authorization`")
        authority = parts.netloc if parts.netloc.isascii() else parts.netloc.encode("idna").decode()
    except ValueError as why:
        raise InvalidError(f"the URL cannot be used: {why}") from None
    path = quote((parts.path or "/") + (f"?{parts.query}" if parts.query else ""), safe=_SAFE_IN_PATH)
    return parts._replace(netloc=authority, path=path)


def _send_by_socket(method: str, target: SplitResult, headers: Headers, content: Content, timeouts: Timeouts) -> tuple[int, Headers, _exchange.Body]:
    # Not at the top, because a component would carry these modules for nothing.
    from http import client

    def read(most: int) -> bytes:
        try:
            data = response.read1(most)
        except client.HTTPException as why:
            raise OSError(f"the response is incomplete: {why}") from why
        if not data and response.length:
            raise OSError("the response is incomplete")
        return data

    connect = client.HTTPSConnection if target.scheme == "https" else client.HTTPConnection
    is_chunked = not isinstance(content, bytes) and _header(headers, "content-length") is None
    try:
        with ExitStack() as sockets:
            connection = sockets.enter_context(closing(connect(target.netloc, timeout=None if timeouts.read == FOREVER else timeouts.read / 1000)))
            connection.connect()
            connection.putrequest(method, target.path, skip_accept_encoding=True)
            for name, value in headers + [("transfer-encoding", "chunked")] * is_chunked:
                if name != "host":
                    connection.putheader(name, value)
            is_sent = False
            # A server can answer without reading the body.
            with suppress(BrokenPipeError, ConnectionResetError):
                connection.endheaders(content, encode_chunked=is_chunked)
                is_sent = True
            response = sockets.enter_context(connection.getresponse())
            if not is_sent and response.status < 300:
                raise _exchange.BrokenUpload
            received = [(name.lower(), value) for name, value in response.getheaders()]
            return response.status, received, _exchange.Body(read, sockets.pop_all().close, target.netloc)
    except (OSError, client.HTTPException) as why:
        raise _exchange.error(why, target.netloc) from why
