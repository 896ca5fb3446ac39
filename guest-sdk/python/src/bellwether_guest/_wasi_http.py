"""Headers and bodies of `wasi:http` 0.2, for the requests that a guest answers and for those that it sends."""

from __future__ import annotations

import gc
import io
import re
import weakref
from collections.abc import Iterable
from typing import Any

from ._bindings import Err, drop, find

types = find("wasi:http", "types", "IncomingRequest.consume", "add `export wasi:http/incoming-handler@0.2.0;` to it")


class ReaderGone(ConnectionError):
    """Nobody reads the body any more."""


class Failure(OSError):
    """A request has got no response. `code` is the case of the host's `error-code` in words, such as "connection refused"."""

    def __init__(self, code: object) -> None:
        self.code = re.sub(r"(?<=.)([A-Z])", r" \1", type(code).__name__.removeprefix("ErrorCode_")).lower()
        detail = getattr(code, "value", None)
        super().__init__(self.code + (f" ({detail})" if isinstance(detail, str) else ""))


def fields(headers: Iterable[tuple[str, bytes]]) -> Any:
    result = types.Fields()
    for name, value in headers:
        try:
            result.append(name, value)
        except Err as failure:
            # The forbidden ones, such as `Connection`, are the host's business.
            if isinstance(failure.value, types.HeaderError_Forbidden):
                continue
            drop(result)
            raise ValueError(f"the header {name!r} has a character that HTTP does not allow: encode it") from None
    return result


def write(stream: Any, chunk: bytes, what: str) -> None:
    sent = 0
    try:
        while sent < len(chunk):
            if room := stream.check_write():
                stream.write(chunk[sent : sent + room])
                sent += room
            else:
                with stream.subscribe() as writable:
                    writable.block()
    except Err as failure:
        if (why := _cause(failure)) is None:
            raise ReaderGone from None
        raise OSError(f"the body of the {what} cannot be written: {why}") from None


class IncomingBody(io.RawIOBase):
    """The body of a request or a response. Close it before its message is dropped."""

    def __init__(self, message: Any, what: str) -> None:
        self._message = message
        self._what = what
        self._body: Any = None
        self._stream: Any = None

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self.receive(len(buffer)) if len(buffer) else b""
        buffer[: len(data)] = data
        return len(data)

    def receive(self, most: int) -> bytes:
        """Waits only for the first byte. The result is empty at the end of the body. With 0, it only raises the error of a failed body."""
        if self._body is None:
            self._body = self._message.consume()
            self._stream = self._body.stream()
        try:
            while not (data := self._stream.blocking_read(most)) and most:
                pass
        except Err as failure:
            if (why := _cause(failure)) is not None:
                raise OSError(f"the body of the {self._what} cannot be read: {why}") from None
            return b""
        return bytes(data)

    def close(self) -> None:
        if self._body is not None:
            drop(self._stream)
            drop(self._body)
            self._stream = self._body = None
        super().close()


class _OpenReplies(weakref.WeakSet[object]):
    """The responses that still have handles. One that is dropped in a cycle, as each of httpx is, waits for the garbage collector."""

    _FEW = _most = 32

    def make_room(self) -> None:
        """The host limits the open requests of a guest."""
        if len(self) >= self._most:
            self.release_dropped()
        self._most = min(self._most, 2 * len(self) + self._FEW)

    def release_dropped(self) -> None:
        if self:
            gc.collect()
            self._most = 2 * len(self) + self._FEW


open_replies = _OpenReplies()


def _cause(failure: Any) -> str | None:
    """The text of a stream's error. There is none if the stream has only ended."""
    # The bindings keep the exception in a variable of their frame. That cycle would hold all callers, with their bodies, until a collection.
    failure.with_traceback(None)
    if (cause := getattr(failure.value, "value", None)) is None:
        return None
    with cause:
        return str(cause.to_debug_string())
