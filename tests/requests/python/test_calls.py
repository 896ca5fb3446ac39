"""Evaluates uses of requests, urllib3, httpx and `ssl` in the component of `../test_requests.py`, and compares them with CPython."""

import json
import os
import re
import ssl
import subprocess
import threading
import zlib
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from test_requests import BELLWETHER, PLUGIN, component  # noqa: F401 - a fixture
from upstream import PATIENCE, Handler, Server

HTTPX = ("httpx", "httpx2")
GUARDED = (
    "urllib3.util.connection, 'create_connection'",
    "urllib3.connection.HTTPConnection, 'connect'",
    "socket, 'getaddrinfo'",
    "socket.socket, 'connect'",
)
RETRY = "total=9, allowed_methods=None"

# Each call runs over HTTP and HTTPS. It has the same result as under CPython, or an exception of the same class. The result has to contain the text.
SAME = {
    "requests.get(URL + '/mirror', params={'a b': 'é', 'c': '{|}'}, headers={'X-A': 'é'}).json()": "%C3%A9",
    "requests.post(URL + '/mirror', json={'é': 1}, auth=('ann', 'secret')).json()": "Basic ",
    "requests.put(URL + '/mirror', data={'a': 'é'}).json(), requests.delete(URL + '/mirror').json()": "urlencoded",
    "[requests.post(URL + '/mirror', data=body).json() for body in (parts(), io.BytesIO(DATA), 'é', bytearray(b'ab'), b'', iter(['é']))]": "256002",
    "requests.post(URL + '/mirror', files={'photo': ('a.jpg', io.BytesIO(DATA))}).json()['size']": "256",
    "requests.post(URL + '/lines', data=awaited_parts(URL)).text": "first\\\\nseen",
    "requests.post(URL + '/mirror', data=broken_parts())": "KeyError",
    "requests.get(URL + '/mirror', headers={'Host': URL.partition('//')[2]}).status_code": "200",
    "SESSION.get(URL + '/login').history, SESSION.cookies.get_dict(), SESSION.get(URL + '/mirror').json()": "a=1; b=2",
    "requests.post(URL + '/redirect/307', data=io.BytesIO(DATA)).text": "POST 256000",
    "requests.get(URL + '/digest', auth=requests.auth.HTTPDigestAuth('ann', 'secret')).history": "401",
    "(it := requests.get(URL + '/gzip')).headers['Content-Encoding'], len(it.text), it.reason, it.raw.version": "4000",
    "requests.get(URL + '/gzip', stream=True).raw.read(2)": "x8b",
    "acknowledged(requests.get(URL + '/dialogue', stream=True).iter_lines(), URL)": "data: 2",
    "acknowledged(requests.get(URL + '/dialogue/1', stream=True).iter_content(1024), URL)": "data: 2",
    "[(it := requests.request(*pair)).content + bytes(it.status_code) for pair in (('HEAD', URL + '/events'), ('GET', URL + '/status/204'))]": "b'",
    "requests.get(URL + '/status/500').raise_for_status()": "HTTPError",
    "requests.get(URL + '/silence', timeout=0.2)": "ReadTimeout",
    "is_quick(lambda: requests.get(URL + '/silence', timeout=(60, 0.2)), 50)": "True",
    "requests.get(URL + '/events', timeout=1)": "ConnectionError",
    "requests.post(URL + '/hang_up')": "ConnectionError",
    "requests.get(URL + '/garbage')": "ConnectionError",
    "requests.get(URL + '/cut')": "ChunkedEncodingError",
    "requests.get(URL + '/cut_chunks')": "ChunkedEncodingError",
    "requests.get(URL + '/loop')": "TooManyRedirects",
    "requests.get(URL, headers={'a': 'b\\nc'})": "InvalidHeader",
    f"mounted({RETRY}, status_forcelist=[503]).post(URL + '/busy', data=io.BytesIO(DATA)).text": "256000 in attempt 3",
    "mounted(total=1, status_forcelist=[500]).get(URL + '/status/500')": "RetryError",
    "mounted(total=3).post(URL + '/hang_up')": "ConnectionError",
    "mounted(Canned()).get(URL).status_code": "299",
    "urllib3.request('POST', URL + '/mirror', json=[1]).json(), urllib3.request('GET', URL + '/redirect/302').data": "GET 0",
    "urllib3.PoolManager().request('GET', URL + '/silence', timeout=0.2, retries=False)": "ReadTimeoutError",
    "[it.request('GET', URL + '/bytes/9').data for it in [urllib3.PoolManager(maxsize=1, block=True)] * 3]": "xxx",
    "CLIENT.get(URL + '/login', follow_redirects=True).history, CLIENT.get(URL + '/mirror').json()": "a=1; b=2",
    "CLIENT2.get(URL + '/login', follow_redirects=True).history, CLIENT2.get(URL + '/mirror').json()": "a=1; b=2",
    "[CLIENT.send(CLIENT.build_request('GET', URL + '/bytes/3000000'), stream=True).status_code for _ in range(3)]": "200",
    **{
        call.replace("httpx", name): result
        for name in HTTPX
        for call, result in {
            "httpx.get(URL + '/mirror?a={|}', headers={'X-A': b'\\xe9'}, auth=('ann', 'secret')).json()": "Basic ",
            "[httpx.post(URL + '/mirror', content=body).json() for body in (parts(), io.BytesIO(DATA), 'é', b'', None)]": "256002",
            "httpx.request('GET', URL + '/mirror', content=parts()).json()['size'], httpx.delete(URL + '/mirror').json()": "256002",
            "httpx.post(URL + '/mirror', files={'photo': ('a.jpg', io.BytesIO(DATA))}).json()['size']": "256",
            "httpx.post(URL + '/lines', content=awaited_parts(URL)).text": "first\\\\nseen",
            "httpx.post(URL + '/mirror', content=broken_parts())": "KeyError",
            "httpx.get(URL + '/digest', auth=httpx.DigestAuth('ann', 'secret')).history": "401",
            "len((it := httpx.get(URL + '/gzip')).text), it.reason_phrase, it.http_version, it.elapsed.days": "4000",
            "within(httpx.stream('GET', URL + '/dialogue'), lambda it: acknowledged(it.iter_lines(), URL))": "data: 2",
            "httpx.get(URL + '/silence', timeout=0.2)": "ReadTimeout",
            "httpx.get(URL + '/events', timeout=1)": "ReadTimeout",
            "httpx.post(URL + '/hang_up')": "RemoteProtocolError",
            "httpx.get(URL + '/garbage')": "RemoteProtocolError",
            "httpx.get(URL + '/cut')": "RemoteProtocolError",
            "httpx.get(URL, headers={'a': 'b\\nc'})": "LocalProtocolError",
            "httpx.Client(transport=httpx.MockTransport(lambda _: httpx.Response(299))).get(URL).status_code": "299",
        }.items()
    },
    "within(sdk.stream('GET', URL + '/dialogue'), lambda it: acknowledged(it.body, URL))": "data: 2",
    "[sdk.request('POST', URL + '/mirror', body=body).json()['size'] for body in (parts(), io.BytesIO(DATA), json.dumps([1]))]": "256002, 256000, 3",
    "sdk.request('POST', URL + '/lines', body=awaited_parts(URL)).text": "first\\\\nseen",
    "sdk.request('POST', URL + '/mirror', body=parts(), headers={'content-length': '9'})": "InvalidError",
    "sdk.request('POST', URL + '/early', body=itertools.repeat(DATA, 200)).status": "401",
    "sdk.stream('GET', URL + '/cut').body.read()": "UnavailableError",
    "by_urlopen(URL + '/status/200', context=ssl.create_default_context())": "200",
}

# These name their servers themselves.
SAME_ONCE = {
    "jwt.decode(jwt.encode({'sub': 'ann'}, 'k' * 32), 'k' * 32, algorithms=['HS256'])": "ann",
    "ssl.create_default_context().verify_mode, ssl.TLSVersion.TLSv1_3, issubclass(ssl.CertificateError, ssl.SSLError)": "CERT_REQUIRED",
    "requests.get(CLOSED)": "ConnectionError",
    "requests.get(UNTRUSTED)": "SSLError",
    "urllib3.request('GET', CLOSED, retries=False)": "NewConnectionError",
    "mounted(WithContext(urllib3.util.create_urllib3_context())).get(SECURE + '/status/200').status_code": "200",
    "mounted(connect=9, backoff_factor=0.1).post(opened_soon(PLAIN) + '/mirror', data=parts()).json()['size']": "256002",
    "httpx.Client(transport=httpx.HTTPTransport(retries=9)).post(opened_soon(PLAIN) + '/mirror', content=parts()).json()['size']": "256002",
    **{f"{name}.get({url})": "ConnectError" for name in HTTPX for url in ("CLOSED", "UNTRUSTED")},
    # Plain HTTP keeps its socket for what the host cannot do.
    "requests.get(PLAIN + '/mirror', verify=False, headers={'Host': 'other'}).json()['headers']['host']": "other",
    "httpx.get(PLAIN + '/mirror', verify=False, headers={'Host': 'other'}).json()['headers']['host']": "other",
    "requests.get(CLOSED + '/mirror', proxies={'http': PLAIN}).json()['path'] == CLOSED + '/mirror'": "True",
    "httpx.get(CLOSED + '/mirror', proxy=PLAIN).json()['path'] == CLOSED + '/mirror'": "True",
    **{f"with_guard({place}, PLAIN + '/mirror')": "ConnectionError.*by the guard" for place in GUARDED},
    "with_guard(socket, 'getaddrinfo', PLAIN + '/mirror', httpx)": "ConnectError.*by the guard",
    "over_a_socket(PLAIN)": "200",
    "with_own_connection(PLAIN)": "200.*127.0.0.1",
}

TUNED = ["it.set_ciphers('HIGH')", "setattr(it, 'minimum_version', ssl.TLSVersion.TLSv1_3)", "setattr(it, 'maximum_version', ssl.TLSVersion.TLSv1_2)"]
CONTEXTS = {
    "ssl._create_unverified_context()": "unverified",
    "ssl.create_default_context(cafile='app.py')": "a CA of the guest",
    "context(lambda it: it.load_cert_chain('app.py'))": "a client certificate",
    **{f"context(lambda it: {change})": "versions, ciphers" for change in TUNED},
}

ONLY_IN_A_COMPONENT = {
    "requests.post(PLAIN + '/early_success', data=bytes(30_000_000), timeout=1)": "raises ReadTimeout",
    "httpx.post(PLAIN + '/early_success', content=bytes(30_000_000), timeout=1)": "raises ReadTimeout",
    "requests.get(DENIED)": "ConnectionError.*--allow",
    "requests.post(DENIED, data=itertools.repeat(DATA))": "ConnectionError.*--allow",
    "requests.get(SECURE, verify=False)": "SSLError.*verify=False",
    "requests.get(SECURE, verify='app.py')": "SSLError.*a CA of the guest",
    "requests.get(SECURE, cert='app.py')": "SSLError.*a client certificate",
    "requests.get(SECURE, proxies={'https': PLAIN})": "ProxyError.*HTTPS_PROXY",
    "requests.get(SECURE, headers={'Host': 'other'})": "SSLError.*`Host`",
    "with_guard(socket, 'getaddrinfo', SECURE)": "SSLError.*a chosen socket",
    "urllib3.PoolManager(assert_fingerprint='00' * 32).request('GET', SECURE)": "MaxRetryError.*checks of TLS",
    **{f"{name}.get(DENIED)": "ConnectError.*--allow" for name in HTTPX},
    **{f"{name}.get(SECURE, verify=False)": "ConnectError.*verify=False" for name in HTTPX},
    **{f"{name}.get(SECURE, proxy=PLAIN)": "ProxyError.*HTTPS_PROXY" for name in HTTPX},
    **{f"httpx.get(SECURE, verify={made})": f"ConnectError.*{why}" for made, why in CONTEXTS.items()},
    **{f"mounted(WithContext({made})).get(SECURE)": f"SSLError.*{why}" for made, why in CONTEXTS.items()},
    **{f"by_urlopen(SECURE, context={made})": f"raises.*{why}" for made, why in CONTEXTS.items()},
    "httpx.get(SECURE + '/status/200', verify=CONTEXT).status_code": "200",
    "with_tls_on_a_socket(PLAIN)": "SSLError: a component has no TLS on sockets",
    "pymysql.connect(defer_connect=True).ssl": "False",
    **{
        f"frees_its_body(lambda body: sdk.request('POST', {url}, body=body))": "True"
        for url in ("PLAIN + '/bytes/1'", "PLAIN + '/early'", "PLAIN + '/cut'", "CLOSED", "DENIED")
    },
    "frees_its_body(lambda body: requests.post(PLAIN + '/bytes/1', data=body))": "True",
    # More than a guest may have open, and too large for the host to finish them.
    "{requests.get(PLAIN + '/events', stream=True).status_code for _ in range(600)}, requests.get(PLAIN + '/unfinished').text": "200.*'0 open",
    "{CLIENT.send(CLIENT.build_request('GET', PLAIN + '/events'), stream=True).status_code for _ in range(600)}": "^.200.$",
}


class Talking(Handler):
    def answer(self) -> None:
        name, *arguments = re.sub(r"^http://[^/]*|\?.*", "", self.path).split("/")[1:]
        if hasattr(self, f"with_{name}"):
            getattr(self, f"with_{name}")(*arguments)
        else:
            super().answer()

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = answer

    def chunks(self) -> Iterator[bytes]:
        if "transfer-encoding" not in self.headers:
            return iter([self.rfile.read(int(self.headers.get("content-length", 0)))])
        return iter(lambda: self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2], b"")

    def with_mirror(self) -> None:
        body = b"".join(self.chunks())
        headers = {name.lower(): value for name, value in self.headers.items() if name.lower() not in ("connection", "accept-encoding")}
        seen = {"method": self.command, "path": self.path, "headers": headers, "size": len(body), "sum": zlib.crc32(body)}
        self.reply(200, json.dumps(seen, sort_keys=True).encode())

    def with_login(self) -> None:
        self.wfile.write(b"HTTP/1.1 302 Found\r\nLocation: /echo\r\nSet-Cookie: a=1\r\nSet-Cookie: b=2\r\nContent-Length: 0\r\n\r\n")

    def with_digest(self) -> None:
        is_signed = self.headers.get("authorization", "").startswith("Digest ")
        self.reply(200 if is_signed else 401, b"text", {"www-authenticate": 'Digest realm="a", nonce="b", qop="auth"'})

    def with_busy(self) -> None:
        size, attempt = self.read_body(), len(ATTEMPTS) % 3 + 1
        ATTEMPTS.append(size)
        self.reply(200 if attempt == 3 else 503, f"{size} in attempt {attempt}".encode())

    def with_lines(self) -> None:
        chunks = self.chunks()
        first = next(chunks)
        SIGNAL.release()
        self.reply(200, first + b"".join(chunks))

    def with_has_line(self) -> None:
        self.reply(200, b"seen" if SIGNAL.acquire(timeout=PATIENCE) else b"missed")

    def with_dialogue(self, is_compressed: str = "") -> None:
        packer = zlib.compressobj(wbits=31)
        self.reply(200, None, {"transfer-encoding": "chunked"} | ({"content-encoding": "gzip"} if is_compressed else {}))
        for number in range(3):
            event = b"data: %d\n\n" % number
            self.write_chunk(packer.compress(event) + packer.flush(zlib.Z_SYNC_FLUSH) if is_compressed else event)
            assert SIGNAL.acquire(timeout=PATIENCE)
        for chunk in (packer.flush(), b"") if is_compressed else (b"",):
            self.write_chunk(chunk)

    def write_chunk(self, chunk: bytes) -> None:
        self.wfile.write(b"%x\r\n%b\r\n" % (len(chunk), chunk))

    def with_acknowledge(self) -> None:
        SIGNAL.release()
        self.reply(200, b"")

    def with_open_soon(self) -> None:
        late = LATE.pop()
        threading.Timer(0.5, late.open).start()
        self.reply(200, late.url.encode())


class Site(Server):
    """It refuses connections until `open`."""

    def __init__(self, certificate: Path | None = None) -> None:
        super().__init__()
        self.RequestHandlerClass, self.is_open = Talking, False
        self.url = f"{'https' if certificate else 'http'}://127.0.0.1:{self.server_port}"
        self.certificate = certificate

    def server_activate(self) -> None:
        pass

    def open(self) -> None:
        super().server_activate()
        if self.certificate:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(self.certificate)
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.is_open = True
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def __exit__(self, *exception: object) -> None:
        self.has_ended.set()
        if self.is_open:
            self.shutdown()
        self.server_close()


SIGNAL, ATTEMPTS, LATE = threading.Semaphore(0), list[int](), list[Site]()


def certificate(file: Path) -> Path:
    command = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={file.stem}"
    extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE"
    subprocess.run([*command.split(), *extensions.split(), "-keyout", file, "-out", file], check=True, capture_output=True)
    return file


SHARED = [(call, url) for call in SAME for url in ("PLAIN", "SECURE")] + [(call, "PLAIN") for call in SAME_ONCE]
OWN = [(call, "PLAIN") for call in ONLY_IN_A_COMPONENT]


@pytest.fixture(scope="module")
def results(component: Path, tmp_path_factory: pytest.TempPathFactory) -> list[dict[tuple[str, str], str]]:  # noqa: F811
    """Those of CPython, and those of the component."""
    folder = tmp_path_factory.mktemp("certificates")
    trusted = certificate(folder / "trusted.pem")
    sites = {"PLAIN": Site(), "SECURE": Site(trusted), "UNTRUSTED": Site(certificate(folder / "other.pem")), "DENIED": Site(), "CLOSED": Site()}
    LATE.extend(Site() for _ in range(4))
    everyone, names = [*sites.values(), *LATE], {name: site.url for name, site in sites.items()}
    allowed = [f"--allow=127.0.0.1:{site.server_port}" for site in everyone if site is not sites["DENIED"]]
    environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    environment |= dict.fromkeys(("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"), str(trusted))

    def orders(calls: list[tuple[str, str]]) -> str:
        return json.dumps([{"client": "calls", "times": 1, "call": call, "names": names | {"URL": names[url]}} for call, url in calls])

    def run(*command: str) -> str:
        ended = subprocess.run(command, cwd=PLUGIN, env=environment, capture_output=True, text=True, check=False, timeout=600)
        assert ended.returncode == 0 and "Warning" not in ended.stderr and "Exception ignored" not in ended.stderr, ended.stderr
        return ended.stdout

    with ExitStack() as stack:
        for site in everyone:
            stack.enter_context(site)
        for name in sites.keys() - {"CLOSED"}:
            sites[name].open()
        expected = json.loads(run(".venv/bin/python", "app.py", orders(SHARED)))
        call = f"greet({json.dumps(orders(SHARED + OWN))})"
        printed = run(BELLWETHER, "call", str(component), call, "--store=memory:", "--timeout=10m", *allowed)
        found = json.loads(json.loads(printed.strip().removeprefix("ok(").removesuffix(")").replace("\\'", "'")))
    return [{key: outcome for key, [outcome] in zip(SHARED + OWN, outcomes)} for outcomes in (expected, found)]


@pytest.mark.parametrize(("call", "url"), SHARED)
def test_call_has_the_result_of_cpython(results: list[dict[tuple[str, str], str]], call: str, url: str) -> None:
    expected, found = (outcomes[call, url] for outcomes in results)
    assert all(re.search((SAME | SAME_ONCE)[call], outcome) for outcome in (expected, found)), (expected, found)
    assert re.sub(r"(?s)^(raises \w+).*", r"\1", found) == re.sub(r"(?s)^(raises \w+).*", r"\1", expected)


@pytest.mark.parametrize(("call", "url"), OWN)
def test_call_meets_the_rules_of_a_component(results: list[dict[tuple[str, str], str]], call: str, url: str) -> None:
    assert re.search(ONLY_IN_A_COMPONENT[call], results[1][call, url]), results[1][call, url]
