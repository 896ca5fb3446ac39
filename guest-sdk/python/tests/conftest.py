import socket
import ssl
import subprocess
import threading
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import hypothesis
import pytest
from mirror import Mirror

from bellwether_guest import Cache, testing
from bellwether_guest._memory import caches, checks

pytest.register_assert_rewrite("cases", "stored_forms", "update_cases")

# The same examples in each run, and no time limit on a busy machine.
hypothesis.settings.register_profile("seeded", derandomize=True, database=None, deadline=None, suppress_health_check=list(hypothesis.HealthCheck))
hypothesis.settings.load_profile("seeded")


@pytest.fixture(autouse=True)
def empty_store():
    testing.reset()


@pytest.fixture(params=["json", "component"])
def plain_cache(request, monkeypatch):
    """The host tells beforehand that `json` refuses the exact form, but not that a component does."""
    if request.param == "json":
        return Cache("plain", serializer="json")
    monkeypatch.setattr(caches.Cache, "check_value", lambda _, data: checks.check_json(data))
    return Cache("plain")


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


@contextmanager
def listening(handler, tls=None):
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever).start()
        yield f"127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture(scope="session")
def upstream():
    """The address of a server that returns the body of a POST."""
    with listening(Echo) as address:
        yield address


@pytest.fixture
def tls(tmp_path, monkeypatch):
    """The settings of a server. This process and its children trust the certificate."""
    certificate, key = tmp_path / "certificate.pem", tmp_path / "key.pem"
    request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=upstream"
    extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE"
    subprocess.run([*request.split(), *extensions.split(), "-out", certificate, "-keyout", key], check=True)
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    return tls


@pytest.fixture
def secure_upstream(tls):
    with listening(Echo, tls) as address:
        yield address


@pytest.fixture
def addresses(tls, monkeypatch):
    """The URLs of `guest/library.py`. Two have a port that is bound but does not listen, so that no other process can get it."""
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with listening(Mirror) as plain, listening(Mirror, tls) as secure, socket.socket() as refusing, socket.socket() as denied:
        urls = {"URL": f"http://{plain}", "SECURE": f"https://{secure}"}
        for name, closed in (("REFUSING", refusing), ("DENIED", denied)):
            closed.bind(("127.0.0.1", 0))
            urls[name] = f"http://127.0.0.1:{closed.getsockname()[1]}"
        yield urls
