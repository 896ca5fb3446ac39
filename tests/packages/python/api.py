"""A server for the packages' calls. It answers as OpenAI's API does, and has a few plain paths."""

import base64
import gzip
import json
import ssl
import struct
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

PATIENCE = 120
PARTS = ['{"kind": ', '"tea", ', '"price": ', '"1.50"}']
TOKENS = 7

# For each customer, how many events the model `held` sends before it waits, and what lets it go on.
held_after: dict[str, int] = {}
released: defaultdict[str, threading.Event] = defaultdict(threading.Event)
# The customers whose last event has been sent.
finished: set[str] = set()
# What S3 was sent last, with the framing of its checksum.
objects: dict[str, bytes] = {}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        while "transfer-encoding" in self.headers and (size := int(self.rfile.readline(), 16)):
            body += self.rfile.read(size + 2)[:size]
        if "transfer-encoding" in self.headers:
            self.rfile.readline()
        match self.path.partition("?")[0]:
            case "/echo":
                headers = {name: self.headers[name] for name in ("authorization", "content-type", "cookie", "user-agent")}
                self.reply(200, {"method": self.command, "path": self.path, "body": body.decode(), **headers})
            case "/moved":
                self.reply(302, "moved", {"location": "/echo", "set-cookie": "visit=1"})
            case "/lines":
                self.stream(iter(["one\ntw", "o\n", "three\n"]))
            case "/bucket/key":
                objects[self.path] = body if self.command == "PUT" else objects[self.path]
                content = b"" if self.command == "PUT" else objects[self.path]
                self.begin(200, {"content-length": str(len(content))})
                self.wfile.write(content)
            case "/v1/customers":
                self.reply(200, {"object": "customer", "id": self.headers["authorization"], "name": body.decode()})
            case "/embeddings":
                self.reply(200, {"data": [{"index": 0, "embedding": base64.b64encode(struct.pack("<2f", 0.5, -2)).decode()}]})
            case "/chat/completions" if json.loads(body).get("stream"):
                self.stream(events(json.loads(body).get("user", "")))
            case "/chat/completions":
                choice = {"index": 0, "finish_reason": "stop", "message": {"role": "assistant", "content": "".join(PARTS)}}
                self.reply(200, {"id": self.headers["authorization"], "model": json.loads(body)["model"], "choices": [choice]})
            case _:
                self.reply(404, {"error": {"message": "no such model"}})

    do_GET = do_POST = do_PUT = answer

    def log_message(self, format: str, *args: Any) -> None:
        pass

    def begin(self, status: int, headers: dict[str, str]) -> None:
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()

    def reply(self, status: int, value: object, headers: dict[str, str] | None = None) -> None:
        body = gzip.compress(json.dumps(value).encode())
        self.begin(status, {"content-type": "application/json", "content-encoding": "gzip", "content-length": str(len(body)), **(headers or {})})
        self.wfile.write(body)

    def stream(self, parts: Iterator[str]) -> None:
        self.begin(200, {"content-type": "text/event-stream", "transfer-encoding": "chunked"})
        for part in parts:
            self.wfile.write(f"{len(part):x}\r\n{part}\r\n".encode())
        self.wfile.write(b"0\r\n\r\n")


def events(customer: str) -> Iterator[str]:
    choices = [
        {"index": 0, "delta": {"role": "assistant", "content": part}, "finish_reason": "stop" if part == PARTS[-1] else None} for part in PARTS
    ]
    chunks = [*({"choices": [choice]} for choice in choices), {"choices": [], "usage": {"total_tokens": TOKENS}}]
    for sent, chunk in enumerate(chunks):
        if sent == held_after.get(customer):
            released[customer].wait(PATIENCE)
        # The host has time to notice a client that has left.
        time.sleep(0.02)
        yield f"data: {json.dumps({'id': 'answer', 'object': 'chat.completion.chunk', 'created': 1, 'model': 'small', **chunk})}\n\n"
    finished.add(customer)
    yield "data: [DONE]\n\n"


@contextmanager
def serving(tls: ssl.SSLContext) -> Iterator[str]:
    """Gives the address of a new server."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
