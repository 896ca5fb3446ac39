"""Gives urllib3, and so requests, connections that send through the host. Retries, redirects and decoding remain the library's work."""

from __future__ import annotations

import functools
import io
import ipaddress
import os
from collections.abc import Callable, Iterator
from http import client
from typing import Any

from .. import _exchange, http
from .._bindings import IN_COMPONENT
from .._errors import Error, InvalidError
from .._exchange import Fault
from .._urllib import response_head
from . import authorities, routing
from .replay import Replay


def adapt(urllib3: Any) -> None:
    adapted = {}
    for pool in (urllib3.HTTPSConnectionPool, urllib3.HTTPConnectionPool):
        # The class for HTTPS is a dummy if urllib3 was imported before the stand-in for `_ssl`.
        if issubclass(base := pool.ConnectionCls, client.HTTPConnection):
            names = {"__module__": base.__module__, "_urllib3": urllib3, "_is_secure": pool.scheme == "https"}
            pool.ConnectionCls = adapted[base] = type(base.__name__, (_Connection, base), names)
    _adapt_own_connections(urllib3, adapted)
    urlopen = urllib3.HTTPConnectionPool.urlopen

    @functools.wraps(urlopen)
    def urlopen_with_replay(self: Any, method: str, url: str, body: Any = None, *more: Any, **options: Any) -> Any:
        # urllib3 rewinds a file by itself.
        is_read_once = not hasattr(body, "tell") and (hasattr(body, "read") or isinstance(body, Iterator))
        is_taken = routing.is_answered() or (IN_COMPONENT and (self.scheme == "https" or issubclass(self.ConnectionCls, _Connection)))
        if is_read_once and is_taken and issubclass(self.ConnectionCls, tuple(adapted)):
            body = Replay(_exchange.chunks(body))
        return urlopen(self, method, url, body, *more, **options)

    urllib3.HTTPConnectionPool.urlopen = urlopen_with_replay


def _adapt_own_connections(urllib3: Any, adapted: dict[type, type]) -> None:
    """A library such as botocore has its own subclasses of pools and connections. `adapted` has our class for each one of urllib3."""
    get_connection, wait_for_read = urllib3.HTTPConnectionPool._get_conn, urllib3.util.wait_for_read

    @functools.cache
    def adapt_class(own: type) -> type:
        base = next((base for base in adapted if issubclass(own, base)), None)
        if base is None or issubclass(own, _Connection):
            return own
        # Our class comes after the library's, so the host gets the request as the library has changed it.
        bases = (adapted[base],) if own is base else (own, adapted[base])
        return type(own.__name__, (_OwnConnection, *bases), {"__module__": own.__module__})

    @functools.wraps(get_connection)
    def get_adapted_connection(self: Any, *more: Any, **options: Any) -> Any:
        connection = get_connection(self, *more, **options)
        if IN_COMPONENT or routing.is_answered():
            connection.__class__ = adapt_class(type(connection))  # type: ignore[arg-type, unused-ignore]
        return connection

    @functools.wraps(wait_for_read)
    def wait_for_socket(sock: Any, *more: Any, **options: Any) -> Any:
        """A library waits for `100 Continue` with this function. The host passes on no such response."""
        return not isinstance(sock, _Socket) and wait_for_read(sock, *more, **options)

    urllib3.HTTPConnectionPool._get_conn, urllib3.util.wait_for_read = get_adapted_connection, wait_for_socket


# It stands for the library's class, which `adapt` adds.
_Base: Any = object


class _OwnConnection(_Base):  # type: ignore[misc]
    """Comes before a class that a library or the program has chosen. Such a class can do anything with its socket."""

    def getresponse(self, *more: Any, **options: Any) -> Any:
        try:
            return super().getresponse(*more, **options)
        finally:
            # The pool would ask it whether the server has closed it.
            if isinstance(self.sock, _Socket):
                self.sock: Any = None


class _Connection(_Base):  # type: ignore[misc]
    """The library's class writes the head of a request to a `_Socket`, and reads the response from it."""

    _urllib3: Any
    _is_secure: bool

    def connect(self) -> None:
        """The pool calls this ahead of a request for HTTPS, or through a tunnel."""
        if self._is_secure and routing.takes(is_secure=True, needs_socket=False):
            self.sock, self.is_verified = self._stand_in(), True
        else:
            super().connect()

    def request(self, method: str, url: str, body: Any = None, headers: Any = None, **options: Any) -> None:
        self._request(functools.partial(super().request, **options), method, url, body, headers)

    def request_chunked(self, method: str, url: str, body: Any = None, headers: Any = None) -> None:
        """urllib3 1 has this method in place of an option."""
        self._request(super().request_chunked, method, url, body, headers)

    def _request(self, write: Callable[..., None], method: str, url: str, body: Any, headers: Any) -> None:
        host, port = (self._tunnel_host, self._tunnel_port) if self._tunnel_host else (self.host, self.port)
        authority = f"[{host}]" if ":" in host and "[" not in host else host
        authority += "" if port in (None, self.default_port) else f":{port}"
        given = [(_text(name), _text(value)) for name, value in (headers or {}).items()]
        given = [(name, value) for name, value in given if value != getattr(self._urllib3.util, "SKIP_HEADER", None)]
        # A test passes by the proxies of its machine. The URL is whole if the connection leads to one.
        obstacle = routing.obstacle_in_head(method, given, authority, self.default_port) if url.startswith("/") else None
        obstacle = obstacle or self._obstacle_in_socket()
        needs_socket = obstacle is not None or not url.startswith("/") or isinstance(self, _OwnConnection)
        if not routing.takes(is_secure=self._is_secure, needs_socket=needs_socket):
            write(method, url, body, headers)
            return
        if self._is_secure:
            self._refuse(obstacle)
        if isinstance(body, Replay) and not body.is_whole:
            raise self._urllib3.exceptions.UnrewindableBodyError("a part of the body is used up, so it cannot be sent again: give bytes or a file")
        if self.sock is not None:
            self.sock.close()
        self.sock = self._stand_in()
        # urllib3 would blame the proxy that a test passes by for each failure.
        self._has_connected_to_proxy = True
        is_streamed = not (body is None or isinstance(body, (bytes, str)))
        # The library derives the headers from the body, and must not use a stream up for that.
        write(method, url, iter(()) if is_streamed and not _exchange.is_buffer(body) else body, headers)
        whole_url = f"{'https' if self._is_secure else 'http'}://{authority}{url}" if url.startswith("/") else url
        # urllib3 1 leaves a text to `http.client`, unless it sends chunks.
        is_latin = self._urllib3.__version__.startswith("1.") and getattr(write, "__name__", "") != "request_chunked"
        content = _exchange.chunks(body) if is_streamed else body.encode("latin-1" if is_latin else "utf-8") if isinstance(body, str) else body or b""
        self.sock.send_request = functools.partial(self._send, method, whole_url, content)

    def _stand_in(self) -> _Socket:
        has_proxy = getattr(self, "proxy", None) or self._tunnel_host
        return _Socket(self.timeout, None if has_proxy else (self.host, self.port))

    def _obstacle_in_socket(self) -> str | None:
        if (getattr(self, "proxy", None) or self._tunnel_host) and not routing.is_answered():
            return routing.PROXY
        connects = (self.connect, super().connect, self._new_conn, self._urllib3.util.connection.create_connection)
        has_own_socket = routing.has_own_sockets(*connects)
        has_other_name = getattr(self, "server_hostname", None) not in (None, self.host)
        return routing.SOCKET if has_own_socket or has_other_name or self.source_address else None

    def _obstacle_in_tls(self) -> str | None:
        if self._urllib3.util.resolve_cert_reqs(self.cert_reqs) == 0 or self.assert_hostname is False:
            return routing.UNVERIFIED
        if authorities.has_own([self.ca_certs, self.ca_cert_dir, self.ca_cert_data]) and not self._has_authority_of_machine():
            return routing.AUTHORITY
        if self.cert_file:
            return routing.CERTIFICATE
        limits_versions = routing.limits_versions(getattr(self, "ssl_minimum_version", None), getattr(self, "ssl_maximum_version", None))
        is_usual_protocol = self._urllib3.util.resolve_ssl_version(self.ssl_version) in (2, 16)
        if limits_versions or not is_usual_protocol or self.assert_fingerprint or self.assert_hostname not in (None, self.host):
            return routing.TUNING
        # urllib3 checks the host name itself if the context does not.
        return routing.obstacle_in_context(self.ssl_context, is_name_checked=True)

    def _has_authority_of_machine(self) -> bool:
        """Libraries take a CA from variables such as `REQUESTS_CA_BUNDLE`. Those of the machine that runs the tests mean nothing to a component."""
        places = set() if IN_COMPONENT else {place for name, place in os.environ.items() if name.endswith("_CA_BUNDLE")}
        return (self.ca_certs or self.ca_cert_dir or "") in places - {""}

    def _refuse(self, obstacle: str | None) -> None:
        try:
            routing.refuse(obstacle or self._obstacle_in_tls())
        except InvalidError as error:
            if obstacle == routing.PROXY:
                raise self._urllib3.exceptions.ProxyError(str(error), error) from error
            raise self._urllib3.exceptions.SSLError(error) from error

    def _send(
        self, method: str, url: str, content: _exchange.Content, headers: _exchange.Headers, timeouts: _exchange.Timeouts
    ) -> http.StreamedResponse:
        try:
            return http._send_for_library(method, url, headers, content, timeouts)
        except Error as error:
            raise self._error(error) from error

    def _error(self, error: Error) -> Any:
        exceptions, fault = self._urllib3.exceptions, _exchange.fault(error)
        if fault is Fault.UNKNOWN_NAME and hasattr(exceptions, "NameResolutionError"):
            return exceptions.NameResolutionError(self.host, self, error)
        if fault in (Fault.UNKNOWN_NAME, Fault.NO_CONNECTION, Fault.INVALID):
            return exceptions.NewConnectionError(self, str(error))
        if fault is Fault.CONNECT_TIMEOUT:
            return exceptions.ConnectTimeoutError(self, str(error))
        return exceptions.SSLError(error) if fault is Fault.TLS else _broken(error)

    def getresponse(self, *more: Any, **options: Any) -> Any:
        if not isinstance(self.sock, _Socket):
            return super().getresponse(*more, **options)
        # A subclass can have set this attribute, and needs its value again for a socket.
        own, sock = self.response_class, self.sock
        self.response_class: Any = _Response
        try:
            response = super().getresponse(*more, **options)
        finally:
            self.response_class = own
        # A connection that is kept alive still has its socket here.
        if isinstance(self, _OwnConnection):
            self.sock = sock
        return response


class _Response(client.HTTPResponse):
    def begin(self) -> None:
        super().begin()
        # The connection would otherwise keep a response that its caller has dropped.
        self.will_close = True


class _Socket:
    """Sends the request at the first read, because urllib3 tells the timeout for reading only then."""

    send_request: Callable[..., http.StreamedResponse]

    def __init__(self, timeout: object, target: tuple[str, int] | None) -> None:
        self._connect_timeout = self._read_timeout = timeout
        self._target = target
        self._head = b""

    def __getattr__(self, name: str) -> Any:
        if name == "getpeername" and self._target and (peer := _peer(*self._target)):
            return lambda: peer
        remedy = "give the URL an IP address and no proxy, or leave that call out" if name == "getpeername" else "leave that call out"
        raise AttributeError(f"the host or `answer_requests` takes this request, so its socket has no `{name}`: {remedy}")

    def setsockopt(self, *_: object) -> None:
        """The host owns the connection."""

    def gettimeout(self) -> object:
        return self._read_timeout if isinstance(self._read_timeout, (int, float)) else None

    def settimeout(self, timeout: object) -> None:
        self._read_timeout = timeout

    def sendall(self, data: bytes) -> None:
        # A library can send the body together with the head.
        self._head = self._head or data.partition(b"\r\n\r\n")[0]

    def makefile(self, mode: str) -> io.BufferedReader:
        lines = self._head.decode("latin-1").replace("\r\n ", " ").replace("\r\n\t", " ").split("\r\n")[1:]
        headers = [(name, value.strip(" \t")) for name, _, value in (line.partition(":") for line in lines if line)]
        timeouts = _exchange.Timeouts.of_library(self._connect_timeout, self._read_timeout)
        send = functools.partial(vars(self).pop("send_request"), headers, timeouts)
        return http._buffered(_Wire(send, has_body=not self._head.startswith(b"HEAD ")))

    def close(self) -> None:
        """The response outlives its connection."""


class _Wire(io.RawIOBase):
    """A response as HTTP/1.1 has it."""

    def __init__(self, send: Callable[[], http.StreamedResponse], has_body: bool) -> None:
        self._send: Callable[[], http.StreamedResponse] | None = send
        self._has_body = has_body
        self._response: http.StreamedResponse | None = None
        self._is_chunked = False
        self._unread = memoryview(b"")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        self._unread = self._unread or memoryview(self._next())
        part, self._unread = self._unread[: len(buffer)], self._unread[len(buffer) :]
        buffer[: len(part)] = part
        return len(part)

    def close(self) -> None:
        if self._response is not None:
            self._response.close()
        super().close()

    def _next(self) -> bytes:
        if (send := self._send) is not None:
            self._send = None
            self._response = response = send()
            # urllib3 passes each chunk on at once. Of any other body, it waits for as many bytes as its caller has asked for.
            self._is_chunked = self._has_body and response.status not in (204, 304) and response.header("content-length") is None
            return response_head(response.status, response.headers, is_chunked=self._is_chunked)
        try:
            data = self._response.body.read1(_exchange.CHUNK) if self._response else b""
        except Error as error:
            raise _broken(error) from error
        if not self._is_chunked:
            return data
        self._is_chunked = bool(data)
        return b"%x\r\n%b\r\n" % (len(data), data)


def _peer(host: str, port: int) -> tuple[object, ...] | None:
    """Programs check this address before they trust a server, so it is never a guess. Only the host knows the address of a name."""
    try:
        address = ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        return None
    # A connection to 0.0.0.0 ends at another address.
    if (getattr(address, "ipv4_mapped", None) or address).is_unspecified or "%" in host:
        return None
    return (str(address), port) if address.version == 4 else (str(address), port, 0, 0)


def _broken(error: Error) -> Exception:
    """What a socket and `http.client` would raise."""
    kinds: dict[Fault, type[Exception]] = {Fault.READ_TIMEOUT: TimeoutError, Fault.CLOSED: client.RemoteDisconnected}
    return kinds.get(_exchange.fault(error), client.HTTPException)(str(error))


def _text(text: object) -> str:
    return text.decode("latin-1") if isinstance(text, bytes) else str(text)
