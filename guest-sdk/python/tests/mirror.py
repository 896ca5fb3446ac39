"""The server for the requests of `guest/library.py`. It describes the request that it has got, unless the path names another answer."""

import gzip
import json
import select
import zlib
from http.server import BaseHTTPRequestHandler

OK = b"HTTP/1.1 200 OK\r\nConnection: close\r\n"
ANSWERS = {
    "/chunks": OK + b"Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n\r\n",
    "/gzip": OK + b"Content-Encoding: gzip\r\n\r\n" + gzip.compress(b"a"),
    "/loop": b"HTTP/1.0 302 Found\r\nLocation: /loop\r\n\r\n",
    "/old": b"HTTP/1.0 200 Fine\r\n\r\n",
    "/cut": OK + b"Content-Length: 2\r\n\r\na",
    "/stalled": OK + b"Content-Length: 2\r\n\r\na",
    "/garbage": b"no HTTP\r\n\r\n",
    "/closed": b"",
    "/silent": b"",
}


class Mirror(BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.read_body()
        if self.path in ANSWERS:
            self.wfile.write(ANSWERS[self.path])
            if self.path in ("/silent", "/stalled"):
                select.select([self.connection], [], [], 10)
        elif self.path.startswith("/status/"):
            status = int(self.path[-3:])
            self.answer(status, b"" if status in (204, 304) else "one\ntwo\né".encode())
        else:
            seen = {"method": self.command, "path": self.requestline.split()[1], "headers": self.headers.items(), "body": zlib.crc32(body)}
            self.answer(200, json.dumps(seen).encode())

    do_HEAD = do_POST = do_PUT = do_DELETE = do_PURGE = do_purge = do_GET

    def read_body(self):
        if self.headers["transfer-encoding"] != "chunked":
            return self.rfile.read(int(self.headers.get("content-length", 0)))
        return b"".join(iter(lambda: self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2], b""))

    def answer(self, status, body):
        self.send_response_only(status)
        headers = {"Location": "/moved?a=1", "Content-Type": "text/plain; charset=utf-8", "Content-Length": len(body), "X-A": "é"}
        for header in (*headers.items(), ("Set-Cookie", "a=1; Path=/"), ("Set-Cookie", "b=2; Path=/")):
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)
