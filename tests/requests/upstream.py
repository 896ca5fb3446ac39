"""A server that answers as the path says, also against the rules of HTTP."""

import contextlib
import gzip
import ssl
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socket import SHUT_WR
from typing import Any, cast

PATIENCE = 20


class Server(ThreadingHTTPServer):
    request_queue_size = 1024

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.changed, self.has_ended = threading.Condition(), threading.Event()
        # The replies that only the client can end.
        self.unfinished = 0

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Clients leave on purpose."""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    @property
    def shared(self) -> Server:
        return cast(Server, self.server)

    def answer(self) -> None:
        _, name, *arguments = self.path.split("/")
        self.received = 0 if name.startswith("early") else self.read_body()
        getattr(self, f"on_{name}")(*map(int, arguments))

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = do_OPTIONS = answer

    def log_message(self, format: str, *args: Any) -> None:
        pass

    def read_body(self) -> int:
        size = len(self.rfile.read(int(self.headers.get("content-length", 0))))
        while "transfer-encoding" in self.headers and (chunk := len(self.rfile.read(int(self.rfile.readline(), 16) + 2)) - 2):
            size += chunk
        return size

    def reply(self, status: int, body: bytes | None, headers: dict[str, str] | None = None) -> None:
        self.send_response(status)
        for name, value in ({} if body is None else {"content-length": str(len(body))}).items() | (headers or {}).items():
            self.send_header(name, value)
        self.end_headers()
        if body and self.command != "HEAD":
            self.wfile.write(body)

    @contextlib.contextmanager
    def until_the_client_leaves(self) -> Iterator[None]:
        self.close_connection = True
        with self.shared.changed:
            self.shared.unfinished += 1
        with contextlib.suppress(OSError):
            yield
            while self.connection.recv(1 << 16):
                pass
        with self.shared.changed:
            self.shared.unfinished -= 1
            self.shared.changed.notify_all()

    def on_unfinished(self) -> None:
        with self.shared.changed:
            self.shared.changed.wait_for(lambda: self.shared.unfinished == 0, PATIENCE)
            self.reply(200, b"%d open" % self.shared.unfinished)

    def on_echo(self) -> None:
        """Refuses what object stores refuse: a POST without a length, and a DELETE in chunks."""
        is_framed = "content-length" in self.headers or (self.command not in ("POST", "PUT") and "transfer-encoding" not in self.headers)
        self.reply(200 if is_framed else 411, f"{self.command} {self.received}".encode())

    def on_agent(self) -> None:
        self.reply(200 if self.headers.get("user-agent") else 403, b"")

    def on_status(self, status: int) -> None:
        self.reply(status, None if status in (204, 304) else b"text")

    def on_bytes(self, size: int) -> None:
        self.reply(200, b"x" * size)

    def on_redirect(self, status: int) -> None:
        self.reply(status, b"moved", {"location": "/echo"})

    def on_loop(self) -> None:
        self.reply(302, b"moved", {"location": "/loop"})

    def on_gzip(self) -> None:
        if "gzip" in self.headers.get("accept-encoding", ""):
            self.reply(200, gzip.compress(b"text" * 1000), {"content-encoding": "gzip"})
        else:
            self.reply(200, b"text" * 1000)

    def on_until_close(self) -> None:
        self.reply(200, None, {"connection": "close"})
        self.wfile.write(b"text")

    def on_early(self) -> None:
        """Reads on after its answer, as nginx does."""
        self.reply(401, b"who", {"connection": "close"})
        self.connection.shutdown(SHUT_WR)
        while self.connection.recv(1 << 16):
            pass

    def on_early_close(self) -> None:
        """The unread upload makes the system reset the connection."""
        self.reply(401, b"who", {"connection": "close"})

    def on_early_stall(self) -> None:
        self.reply(401, b"who")
        self.shared.has_ended.wait()
        self.close_connection = True

    def on_early_success(self) -> None:
        self.reply(202, b"")
        self.on_early_silence()

    def on_early_accept(self) -> None:
        """The count of unfinished replies shows a client that stops its upload."""
        with self.shared.changed:
            self.shared.unfinished += 1
        self.reply(202, b"")
        if self.read_body() == int(self.headers["content-length"]):
            with self.shared.changed:
                self.shared.unfinished -= 1
                self.shared.changed.notify_all()

    def on_early_loss(self) -> None:
        self.reply(200, b"")
        self.rfile.read(1 << 20)
        self.close_connection = True

    def on_early_silence(self) -> None:
        self.shared.has_ended.wait()
        self.close_connection = True

    def on_hang_up(self) -> None:
        self.close_connection = True

    def on_garbage(self) -> None:
        self.wfile.write(b"220 mail is ready\r\n\r\n")
        self.close_connection = True

    def on_cut(self) -> None:
        self.reply(200, None, {"content-length": "8", "connection": "close"})
        self.wfile.write(b"half")

    def on_cut_chunks(self) -> None:
        self.reply(200, None, {"transfer-encoding": "chunked"})
        self.wfile.write(b"4\r\nhalf\r\n")
        self.close_connection = True

    def on_silence(self) -> None:
        with self.until_the_client_leaves():
            pass

    def on_events(self) -> None:
        """One event of a stream that never ends."""
        with self.until_the_client_leaves():
            self.reply(200, None, {"transfer-encoding": "chunked", "content-type": "text/event-stream"})
            self.wfile.write(b"b\r\ndata: one\n\n\r\n")


@contextlib.contextmanager
def serving(tls: ssl.SSLContext | None = None) -> Iterator[str]:
    """Gives the address of a new server."""
    with Server() as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.has_ended.set()
            server.shutdown()
