import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import hypothesis
import pytest

from bellwether_guest import testing

pytest.register_assert_rewrite("cases")

# The same examples in each run, and no time limit on a busy machine.
hypothesis.settings.register_profile("seeded", derandomize=True, database=None, deadline=None, suppress_health_check=list(hypothesis.HealthCheck))
hypothesis.settings.load_profile("seeded")


@pytest.fixture(autouse=True)
def empty_store():
    testing.reset()


class Echo(BaseHTTPRequestHandler):
    def handle(self):
        # The first byte of TLS. Its handshake has no end of a line to wait for.
        if self.rfile.peek(1)[:1] == b"\x16":
            self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
            with suppress(ConnectionError):
                self.rfile.read()
        else:
            super().handle()

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        if self.path == "/silent":
            self.rfile.read()
            return
        self.send_response(200 if self.path == "/ok" else 418)
        self.send_header("X-Seen", f"{self.command} {self.path} {self.headers['x-a']}")
        self.send_header("Content-Length", str(len(body) + (self.path == "/cut")))
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture(scope="session")
def upstream():
    """The address of a server that returns the body of a POST."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Echo) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"127.0.0.1:{server.server_port}"
        server.shutdown()
