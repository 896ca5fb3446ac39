"""Serves a WSGI application (PEP 3333), such as one of Flask, as a handler of `wasi:http` 0.2."""

from __future__ import annotations

# Frameworks load these codecs on first use, for host names and for JSON. Each instance would have to compile them then.
import encodings.idna
import encodings.unicode_escape
import encodings.utf_8_sig
import encodings.utf_16
import encodings.utf_16_be
import encodings.utf_16_le
import encodings.utf_32
import encodings.utf_32_be
import encodings.utf_32_le  # noqa: F401
import io
import math
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any
from urllib.parse import unquote_to_bytes

from . import _warming
from ._bindings import Err, Ok, drop
from ._report import print_exception
from ._wasi_http import IncomingBody, ReaderGone, fields, open_replies, write
from ._wasi_http import types as _http

__all__ = ["handler"]

Application = Callable[[dict[str, Any], Any], Iterable[bytes]]


def handler(application: Application, *, on_start: Callable[[], object] | None = None) -> type[Any]:
    """`IncomingHandler = handler(application)` exports `wasi:http/incoming-handler`. Both bodies are streamed.

    An exception of the application is printed. The client gets the status 500, or a broken body if the response has begun. `on_start`
    runs in each instance before its first request, so it can read settings. If it fails, so does the request, and the next one tries again.
    A warm-up does not run it.
    """

    class IncomingHandler:
        def handle(self, request: Any, response_out: Any) -> None:
            nonlocal on_start
            body, response = IncomingBody(request, "request"), _Response(response_out)
            try:
                if on_start is not None and not _warming.is_running:
                    on_start()
                    on_start = None
                _respond(application, _environ(request, body), response)
            except ReaderGone:
                pass
            except Exception as error:  # noqa: BLE001 - it is printed, and the client still needs an answer
                print_exception(error)
                response.fail()
            finally:
                # Children before their parents: the host traps otherwise.
                response.close()
                body.close()
                drop(request)
                # The host does not reuse an instance that has an open request.
                open_replies.release_dropped()
                sys.stdout.flush()

    return IncomingHandler


def _respond(application: Application, environ: dict[str, Any], response: _Response) -> None:
    response.is_head = environ["REQUEST_METHOD"] == "HEAD"
    chunks = application(environ, response.start)
    try:
        for chunk in chunks:
            response.write(chunk)
        response.finish()
    finally:
        # The work after the response, as that of Flask's `call_on_close`. The client does not wait for it.
        if hasattr(chunks, "close"):
            chunks.close()


def _case(variant: Any) -> str:
    """The name of a method or a scheme."""
    return str(variant.value) if hasattr(variant, "value") else type(variant).__name__.partition("_")[2].upper()


def _environ(request: Any, body: IncomingBody) -> dict[str, Any]:
    target, authority = request.path_with_query() or "/", request.authority() or ""
    path, _, query = target.partition("?")
    scheme = _case(request.scheme() or _http.Scheme_Http()).lower()
    host, colon, port = authority.rpartition(":")
    if not colon or not port.isdigit():
        host, port = authority, "443" if scheme == "https" else "80"
    environ: dict[str, Any] = {
        "REQUEST_METHOD": _case(request.method()),
        "SCRIPT_NAME": "",
        # WSGI has one character for each byte.
        "PATH_INFO": unquote_to_bytes(path).decode("latin-1"),
        "QUERY_STRING": query.encode().decode("latin-1"),
        "SERVER_NAME": host or "localhost",
        "SERVER_PORT": port,
        "SERVER_PROTOCOL": "HTTP/1.1",
        "wsgi.version": (1, 0),
        "wsgi.url_scheme": scheme,
        "wsgi.input": io.BufferedReader(body, 65536),
        # Without it, frameworks take a body of unknown length for an empty one.
        "wsgi.input_terminated": True,
        "wsgi.errors": sys.stderr,
        "wsgi.multithread": False,
        "wsgi.multiprocess": True,
        "wsgi.run_once": False,
    }
    with request.headers() as headers:
        entries = headers.entries()
    for name, data in entries:
        # WSGI could not tell `X_User` from an `X-User` that a proxy vouches for.
        if "_" in name:
            continue
        key, value = name.upper().replace("-", "_"), data.decode("latin-1")
        if key not in ("CONTENT_TYPE", "CONTENT_LENGTH"):
            key = f"HTTP_{key}"
        environ[key] = environ[key] + ("; " if key == "HTTP_COOKIE" else ", ") + value if key in environ else value
    if authority:
        environ["HTTP_HOST"] = authority
    # `wasi:http` has no peer. The host puts the client's address into this header, in place of what the client claims.
    if forwarded := environ.get("HTTP_X_FORWARDED_FOR"):
        environ["REMOTE_ADDR"] = forwarded.rpartition(",")[2].strip()
    return environ


class _Response:
    def __init__(self, out: Any) -> None:
        self.is_head = False
        # None once the response has begun.
        self._out = out
        self._status: int | None = None
        self._headers: list[tuple[str, bytes]] = []
        # How many bytes are missing from the header `Content-Length`.
        self._missing = math.inf
        self._end = b""
        self._body: Any = None
        self._stream: Any = None

    def start(self, status: str, headers: list[tuple[str, str]], exc_info: Any = None) -> Callable[[bytes], None]:
        if exc_info is not None and self._out is None:
            raise exc_info[1].with_traceback(exc_info[2])
        if exc_info is None and self._status is not None:
            raise RuntimeError("start_response was called twice: give `exc_info` to replace a response")
        code = int(status.partition(" ")[0])
        if not 100 <= code <= 999:
            raise ValueError(f"{status!r} is no status: begin it with three digits")
        self._status, self._headers = code, [(name.encode("ascii").decode(), value.encode("latin-1")) for name, value in headers]
        self._missing, self._end = next((int(value) for name, value in headers if name.lower() == "content-length"), math.inf), b""
        return self.write

    def write(self, chunk: bytes) -> None:
        if not isinstance(chunk, bytes):
            raise TypeError(f"the application sent a {type(chunk).__name__}: send bytes")
        # Until the first byte, the application can still replace its response.
        if not chunk or self.is_head:
            return
        self._missing -= len(chunk)
        if self._missing > 0:
            self._send(chunk)
        else:
            # The application ends first, so that a client with the last byte knows that its clean-up is done.
            self._end += chunk

    def finish(self) -> None:
        self._send(self._end)
        drop(self._stream)
        body, self._stream, self._body = self._body, None, None
        try:
            _http.OutgoingBody.finish(body, None)
        except Err:
            # These two state the length of a body that they do not have.
            if not self.is_head and self._status != 304:
                raise OSError("the body of the response has another length than its header `Content-Length` says") from None

    def fail(self) -> None:
        if self._out is not None:
            self._status = None
            self.start("500 Internal Server Error", [("content-type", "text/plain")])
            with suppress(OSError):
                self.write(b"Internal Server Error\n")
                self.finish()

    def close(self) -> None:
        """A body that is dropped unfinished tells the client that it is incomplete."""
        if self._body is not None:
            drop(self._stream)
            drop(self._body)
            self._stream = self._body = None

    def _send(self, chunk: bytes) -> None:
        self._begin()
        write(self._stream, chunk, "response")

    def _begin(self) -> None:
        if self._out is None:
            return
        if self._status is None:
            raise RuntimeError("the application has not called start_response: call it before the first byte")
        response = _http.OutgoingResponse(fields(self._headers))
        response.set_status_code(self._status)
        self._body = response.body()
        self._stream = self._body.write()
        out, self._out = self._out, None
        _http.ResponseOutparam.set(out, Ok(response))
