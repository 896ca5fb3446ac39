"""Asks for logins in front of a registry. The repository's name says how.

Takes the registry's address, prints its own, and ends with its standard input. It lists all requests in the file `requests`.
"""

import base64
import contextlib
import http.client
import itertools
import json
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

PASSWORD = "Basic " + base64.b64encode(b"ann:sesame").decode()
scopes_of_token = {}
numbers = itertools.count()
busy = itertools.cycle([True, False])


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.login = self.headers.get("Authorization", "")
        # oras drops its other requests when one fails.
        with contextlib.suppress(ConnectionError):
            self.answer(urlsplit(self.path).path.split("/")[2])

    do_HEAD = do_POST = do_PUT = do_GET

    def log_message(self, *_):
        pass

    def reply(self, status, headers=(), body=b""):
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **dict(headers)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def challenge(self, text):
        self.reply(401, {"WWW-Authenticate": text})

    def forward(self):
        registry = http.client.HTTPConnection(sys.argv[1])
        registry.request(self.command, self.path, self.body, dict(self.headers))
        response = registry.getresponse()
        self.reply(response.status, response.getheaders(), response.read())


class Gate(Handler):
    def answer(self, name):
        with open("requests", "a") as log:
            print(self.command, self.path, file=log)
        with contextlib.suppress(FileNotFoundError), open("retry-after") as pause:
            return self.reply(429, {"Retry-After": pause.read()})
        if name in ("", "basic", "hidden", "uploads-elsewhere") and self.login != PASSWORD:
            return self.reply(404) if name == "hidden" else self.challenge('Basic realm="Büro"')
        if name.startswith("bearer") and self.login != "Bearer direct":
            scope = f"repository:{name}:pull" + ("" if self.command in ("GET", "HEAD") else ",push")
            look_up = scopes_of_token.pop if name == "bearer-once" else scopes_of_token.get
            if scope not in look_up(self.login, ""):
                return self.challenge(f'Bearer realm="http://{TOKENS}/token/{name}",service="gate",scope="{scope}"')
        if name.startswith("status-"):
            return self.reply(int(name[-3:]), {"Retry-After": 0})
        if name == "busy" and next(busy):
            return self.reply(429, {"Retry-After": 0})
        if name.endswith("-elsewhere"):
            return self.reply(202 if name == "uploads-elsewhere" else 307, {"Location": f"http://{OTHER}{self.path}"})
        return self.forward()


class Tokens(Handler):
    def answer(self, name):
        if name[-3:].isdigit():
            return self.reply(int(name[-3:]), {"Retry-After": 0, "Location": f"http://{OTHER}{self.path}"})
        form = parse_qs(self.body.decode() or urlsplit(self.path).query)
        has_identity = (form.get("grant_type"), form.get("refresh_token")) == (["refresh_token"], ["se+same&"])
        if form["service"] != ["gate"] or not (self.login == PASSWORD or has_identity or name == "bearer-public"):
            return self.reply(401)
        token = str(next(numbers))
        scopes_of_token[f"Bearer {token}"] = " ".join(form["scope"])
        return self.reply(200, body=json.dumps({"access_token" if has_identity else "token": token}).encode())


class Other(Handler):
    """Must get no credentials, although it asks for them. The status 418 shows that it has."""

    def answer(self, name):
        if self.login or b"refresh_token" in self.body:
            return self.reply(418)
        return self.challenge(f'Bearer realm="http://{OTHER}/token/{name}"')


def serve(handler):
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"127.0.0.1:{server.server_port}"


TOKENS, OTHER = serve(Tokens), serve(Other)
print(serve(Gate), flush=True)
sys.stdin.read()
