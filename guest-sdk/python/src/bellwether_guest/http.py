"""Sends HTTP and HTTPS requests. In a component the host does that, to the hosts of `--allow`: its Python has no TLS."""

from __future__ import annotations

import json as _json
import re
from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import SplitResult, quote, urlsplit

from . import _warming
from ._arguments import FOREVER, Duration, millis, text
from ._bindings import IN_COMPONENT, Err, drop, find
from ._errors import DeniedError, Error, InvalidError, UnavailableError
from ._settings import is_building
from ._values import MISSING
from ._wasi_http import Failure, IncomingBody, fields, types, write

__all__ = ["Request", "Response", "request"]

_outgoing = find("wasi:http", "outgoing-handler", "handle", "add `import wasi:http/outgoing-handler@0.2.0;` to it")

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


def request(
    method: str,
    url: str,
    *,
    headers: Mapping[str, str] | Iterable[tuple[str, str]] = (),
    body: bytes = b"",
    json: object = MISSING,
    timeout: Duration = _TIMEOUT,
) -> Response:
    """Sends a request, and returns the response with any status. It follows no redirects.

    `json` is a value to send in place of `body`. `timeout` bounds the connection, and each wait for the server. Raises `DeniedError` for a
    host that is not allowed, and `UnavailableError` if there is no complete response.
    """
    pairs = [(text(name, "header").lower(), text(value, "header")) for name, value in (headers.items() if isinstance(headers, Mapping) else headers)]
    given = {name for name, _ in pairs}
    if not isinstance(body, bytes) or (body and json is not MISSING):
        raise InvalidError("a request has one body: give either bytes as `body`, or a value as `json`")
    if json is not MISSING:
        body = _json.dumps(json, allow_nan=False).encode()
        pairs += [] if "content-type" in given else [("content-type", "application/json")]
    method = text(method, "method").upper()
    pairs = [pair for pair in pairs if pair[0] != "content-length"]
    if body or method in _METHODS_WITH_BODY:
        pairs.append(("content-length", str(len(body))))
    return _send(Request(method, text(url, "URL"), pairs, body), _target(url), millis(timeout))


def _header(headers: list[tuple[str, str]], name: str) -> str | None:
    return next((value for found, value in headers if found.lower() == name.lower()), None)


def _send(message: Request, target: SplitResult, time: int) -> Response:
    _check(message, time)
    if _answer is not None:
        return _answer(message)
    return _send_by_host(message, target, time) if IN_COMPONENT else _send_by_socket(message, target, time)


def _check(message: Request, time: int) -> None:
    if _warming.is_running:
        if _answer is None:
            raise _warming.refusal("a request is sent, but a build has no network: call `testing.answer_requests` in a function of --warm-up")
    elif is_building():
        raise InvalidError("a request is sent while the component is built, when it has no network: send it in a function that runs later")
    if not _TOKEN.fullmatch(message.method):
        raise InvalidError(f"{message.method!r} is no method of HTTP: give one such as GET")
    for name, value in message.headers:
        if not _TOKEN.fullmatch(name) or not _HEADER_VALUE.fullmatch(value):
            raise InvalidError(f"the header {name!r} has a character that HTTP does not allow: encode it")
    if time == 0:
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


def _send_by_socket(message: Request, target: SplitResult, time: int) -> Response:
    # Not at the top, because a component would carry these modules for nothing.
    from http import client

    connect = client.HTTPSConnection if target.scheme == "https" else client.HTTPConnection
    try:
        with closing(connect(target.netloc, timeout=None if time == FOREVER else time / 1000)) as connection:
            connection.putrequest(message.method, target.path, skip_accept_encoding=True)
            for name, value in message.headers:
                if name != "host":
                    connection.putheader(name, value)
            connection.endheaders(message.body)
            response = connection.getresponse()
            return Response(response.status, [(name.lower(), value) for name, value in response.getheaders()], response.read())
    except (OSError, client.HTTPException) as why:
        raise UnavailableError(f"the request to {target.netloc} failed: {why}") from why


def _send_by_host(message: Request, target: SplitResult, time: int) -> Response:
    handle = _outgoing.handle
    # The stack drops children before their parents: the host traps otherwise.
    with ExitStack() as handles:
        try:
            outgoing = _head(message, target)
            # The host would send an empty stream in chunks, which some servers refuse for a DELETE.
            body = outgoing.body() if message.body else None
            try:
                future = handles.enter_context(handle(outgoing, _timeouts(time)))
            except Err:
                if body is not None:
                    drop(body)
                raise
            if body is not None:
                _send_body(body, message.body)
            with future.subscribe() as ready:
                ready.block()
            result = future.get().value
            if isinstance(result, Err):
                raise Failure(result.value)
            response = handles.enter_context(result.value)
            with response.headers() as received:
                headers = [(name, value.decode("latin-1")) for name, value in received.entries()]
            return Response(response.status(), headers, handles.enter_context(IncomingBody(response, "response")).readall())
        except (Err, OSError) as error:
            why = error if isinstance(error, OSError) else Failure(error.value)
            raise _error(why, target.netloc) from why


def _head(message: Request, target: SplitResult) -> Any:
    outgoing = types.OutgoingRequest(fields((name, value.encode("latin-1")) for name, value in message.headers))
    known = getattr(types, f"Method_{message.method.capitalize()}", types.Method_Other)
    try:
        outgoing.set_method(known(message.method) if known is types.Method_Other else known())
        outgoing.set_scheme(types.Scheme_Https() if target.scheme == "https" else types.Scheme_Http())
        outgoing.set_authority(target.netloc)
        outgoing.set_path_with_query(target.path)
    except Err:
        drop(outgoing)
        raise InvalidError("the URL cannot be used: its host or its path has a character that HTTP does not allow") from None
    return outgoing


def _timeouts(time: int) -> Any:
    options = types.RequestOptions()
    for set_timeout in (options.set_connect_timeout, options.set_first_byte_timeout, options.set_between_bytes_timeout):
        set_timeout(min(time * 1_000_000, FOREVER))
    return options


def _send_body(body: Any, data: bytes) -> None:
    """A server can answer without reading the body. The response or its error then says more than the failed write."""
    try:
        with body.write() as stream:
            write(stream, data, "request")
    except OSError:
        drop(body)
        return
    with suppress(Err):
        types.OutgoingBody.finish(body, None)


def _error(why: OSError, authority: str) -> Error:
    if isinstance(why, Failure) and why.code == "http request denied":
        return DeniedError(f"the guest may not send requests to {authority}: give `--allow` with this host and its port")
    return UnavailableError(f"the request to {authority} failed: {why}")
