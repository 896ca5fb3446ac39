"""Sends a request through `wasi:http`, and streams both bodies."""

from __future__ import annotations

import enum
import io
import socket
import weakref
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, suppress
from typing import Any, NamedTuple
from urllib.parse import SplitResult

from ._arguments import FOREVER, millis
from ._bindings import Err, drop, find
from ._errors import DeniedError, Error, InvalidError, UnavailableError
from ._wasi_http import Failure, IncomingBody, fields, open_replies, types, write

_ADD_HTTP = "add `import wasi:http/outgoing-handler@0.2.0;` to it, or `--http-on-demand --http-for-packages` to the last line of build.sh"
outgoing = find("wasi:http", "outgoing-handler", "handle", _ADD_HTTP)

Headers = list[tuple[str, str]]
Content = bytes | Iterable[bytes]

# The most that the host takes or gives at once.
CHUNK = 1 << 16


class Timeouts(NamedTuple):
    """In milliseconds."""

    connect: int
    read: int

    @classmethod
    def of_library(cls, connect: object, read: object) -> Timeouts:
        """Each is seconds, `None` for no limit, or the library's mark for the default of sockets."""
        given = (time if time is None or isinstance(time, (int, float)) else socket.getdefaulttimeout() for time in (connect, read))
        return cls(*(FOREVER if time is None else max(millis(time), 1) for time in given))


class Fault(enum.Enum):
    """The failures that libraries tell apart. With the first five, the server has not seen the request."""

    INVALID = enum.auto()
    UNKNOWN_NAME = enum.auto()
    NO_CONNECTION = enum.auto()
    CONNECT_TIMEOUT = enum.auto()
    TLS = enum.auto()
    READ_TIMEOUT = enum.auto()
    CLOSED = enum.auto()
    OTHER = enum.auto()


# By the beginning of the host's code, with what the code does not say.
_FAULTS = {
    "dns": (Fault.UNKNOWN_NAME, "check the name of the host"),
    "destination ip prohibited": (Fault.NO_CONNECTION, "the name has no public address, so give it to `--allow` without a pattern"),
    "destination": (Fault.NO_CONNECTION, "check the host's network and its proxy"),
    "configuration error": (Fault.NO_CONNECTION, "check the host's proxy"),
    "connection refused": (Fault.NO_CONNECTION, "check the port, and that the server runs"),
    "connection limit reached": (Fault.NO_CONNECTION, "close the responses that are no longer needed"),
    "connection timeout": (Fault.CONNECT_TIMEOUT, "check the address, or raise `timeout`"),
    "tls certificate error": (Fault.TLS, "the host does not trust the server's certificate, or that is expired or for another name"),
    "tls": (Fault.TLS, "check that this port speaks HTTPS"),
    "connection read timeout": (Fault.READ_TIMEOUT, "the server was silent for too long, so raise `timeout`"),
    "connection write timeout": (Fault.READ_TIMEOUT, "the server has stopped reading, so raise `timeout`"),
    "http response timeout": (Fault.READ_TIMEOUT, "the server was silent for too long, so raise `timeout`"),
    "connection terminated": (Fault.CLOSED, "the server has closed the connection without a response"),
    "http protocol error": (Fault.OTHER, "check that this port speaks HTTP"),
}


class BrokenUpload(OSError):
    """A success must not stand for a body that has not arrived."""

    def __init__(self) -> None:
        super().__init__("the server has answered with a success, and then closed the connection during the upload")


def fault(error: Error) -> Fault:
    cause = error.__cause__
    if isinstance(error, InvalidError):
        return Fault.INVALID
    if isinstance(error, DeniedError) or not isinstance(cause, OSError):
        return Fault.NO_CONNECTION
    if isinstance(cause, Failure):
        return _known(cause)[0]
    # The worlds of projects lack `http-error-code`, so the failure of a body has only a text.
    return Fault.READ_TIMEOUT if "timeout" in str(cause).lower() else Fault.CLOSED


def _known(failure: Failure) -> tuple[Fault, str]:
    return next((known for start, known in _FAULTS.items() if failure.code.startswith(start)), (Fault.OTHER, ""))


def error(why: BaseException, authority: str) -> Error:
    """Raise it from `why`, which `fault` looks at."""
    if isinstance(why, Failure) and why.code == "http request denied":
        return DeniedError(f"the guest may not send requests to {authority}: give `--allow` with this host and its port")
    remedy = _known(why)[1] if isinstance(why, Failure) else ""
    return UnavailableError(f"the request to {authority} failed: {why}{remedy and ': '}{remedy}")


def chunks(body: Any) -> Iterator[bytes]:
    """Those of a buffer, a file or an iterable. Texts become UTF-8."""
    if hasattr(body, "read"):
        # `read` would wait for a whole chunk of a source that is a stream itself.
        read = body.read1 if isinstance(body, io.BufferedReader) else body.read
        body = iter(lambda: read(CHUNK) or None, None)
    elif is_buffer(body):
        body = [body]
    return (chunk.encode() if isinstance(chunk, str) else chunk if type(chunk) is bytes else bytes(memoryview(chunk)) for chunk in body)


def of_length(content: Iterable[bytes], length: int) -> Iterator[bytes]:
    """The server would wait for the rest of a shorter body, and take a part of a longer one for the whole."""
    for chunk in content:
        if (length := length - len(chunk)) < 0:
            break
        yield chunk
    if length:
        raise InvalidError("the body of the request has another length than its header `Content-Length` says: correct or remove the header")


def is_buffer(body: Any) -> bool:
    try:
        memoryview(body).release()
    except TypeError:
        return False
    return True


class Body(io.RawIOBase):
    """The body of a response. Its end, a failure, `close` and the loss of its last reference each call `release`."""

    def __init__(self, read: Callable[[int], bytes], release: Callable[[], object], authority: str) -> None:
        self._read = read
        self._authority = authority
        # Not the exception, whose traceback would keep this object and its readers in a cycle.
        self._failure: str | None = None
        # This also keeps the handles from the garbage collector, which could drop a parent before its child.
        self._release = weakref.finalize(self, release)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = b""
        if self._release.alive and len(buffer):
            try:
                data = self._read(len(buffer))
            except OSError as why:
                self._failure = str(why)
            if not data:
                self._end()
        # Also in later reads, which must not look like the end of a complete body.
        if self._failure is not None:
            cause = OSError(self._failure)
            raise error(cause, self._authority) from cause
        buffer[: len(data)] = data
        return len(data)

    def close(self) -> None:
        self._end()
        super().close()

    def _end(self) -> None:
        self._release()
        open_replies.discard(self)


def send(method: str, target: SplitResult, headers: Headers, content: Content, timeouts: Timeouts) -> tuple[int, Headers, Body]:
    """Returns when the head of the response has arrived. An exception of `content` breaks the request off, and is passed on."""
    handle = outgoing.handle
    open_replies.make_room()
    # The stack drops children before their parents: the host traps otherwise.
    with ExitStack() as handles:
        request = _head(method, target, headers)
        # The host would send an empty stream in chunks, which some servers refuse for a DELETE.
        upload = _Upload(request.body(), handles) if content != b"" else None
        try:
            future = handles.enter_context(handle(request, _options(timeouts)))
        except Err as refusal:
            failure = Failure(refusal.value)
            raise error(failure, target.netloc) from failure
        answer = _Answer(future, handles)
        is_broken = upload is not None and not upload.send([content] if isinstance(content, bytes) else content, answer.wants_body)
        if isinstance(response := answer.wait(), Failure):
            raise error(response, target.netloc) from response
        with response.headers() as received:
            entries = [(name, value.decode("latin-1")) for name, value in received.entries()]
        status, incoming = response.status(), handles.enter_context(IncomingBody(response, "response"))
        if is_broken and status < 300:
            # The body tells if the upload has timed out, and a library does not read one that is declared empty.
            try:
                incoming.receive(0)
                raise BrokenUpload
            except OSError as why:
                raise error(why, target.netloc) from why
        open_replies.add(body := Body(incoming.receive, handles.pop_all().close, target.netloc))
        return status, entries, body


def _head(method: str, target: SplitResult, headers: Headers) -> Any:
    request = types.OutgoingRequest(fields((name, value.encode("latin-1")) for name, value in headers))
    known = getattr(types, f"Method_{method.capitalize()}", types.Method_Other)
    try:
        request.set_method(known(method) if known is types.Method_Other else known())
        request.set_scheme(types.Scheme_Https() if target.scheme == "https" else types.Scheme_Http())
        request.set_authority(target.netloc)
        request.set_path_with_query(target.path)
    except Err:
        drop(request)
        raise InvalidError("the URL cannot be used: it is too long, or has a character that HTTP does not allow") from None
    return request


def _options(timeouts: Timeouts) -> Any:
    options = types.RequestOptions()
    connect, read = (min(time * 1_000_000, FOREVER) for time in timeouts)
    options.set_connect_timeout(connect)
    options.set_first_byte_timeout(read)
    options.set_between_bytes_timeout(read)
    return options


class _Answer:
    """The response or the failure that a request is going to have."""

    def __init__(self, future: Any, handles: ExitStack) -> None:
        self._future = future
        self._handles = handles
        self._arrival = handles.enter_context(future.subscribe())
        self._outcome: Any = None

    def wait(self) -> Any:
        if self._outcome is None:
            self._arrival.block()
            result = self._future.get().value
            self._outcome = Failure(result.value) if isinstance(result, Err) else self._handles.enter_context(result.value)
        return self._outcome

    def wants_body(self) -> bool:
        """A server that has accepted the request can still be reading."""
        if self._outcome is None and not self._arrival.ready():
            return True
        return not isinstance(outcome := self.wait(), Failure) and outcome.status() < 300


class _Upload:
    """An unfinished body stays until the response is closed, because dropping it breaks the connection off."""

    def __init__(self, body: Any, handles: ExitStack) -> None:
        self._body = body
        self._stream = body.write()
        handles.callback(self._drop)

    def send(self, content: Iterable[bytes], is_wanted: Callable[[], bool]) -> bool:
        """Returns False if a write has failed."""
        for chunk in content:
            for start in range(0, len(chunk), CHUNK):
                try:
                    write(self._stream, chunk[start : start + CHUNK], "request")
                except OSError:
                    # A server can answer without reading the body. The response or its error then says more than the failed write.
                    return False
                if not is_wanted():
                    return True
        drop(self._stream)
        body, self._body = self._body, None
        with suppress(Err):
            types.OutgoingBody.finish(body, None)
        return True

    def _drop(self) -> None:
        if self._body is not None:
            drop(self._stream)
            drop(self._body)
