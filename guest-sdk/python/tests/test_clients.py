"""requests, urllib3 and httpx with the answers of a test. `tests/requests/python` of the repository runs them in a component."""

import asyncio
import gzip
import io
import shutil
import socket
import ssl
import subprocess
import sys
from contextlib import closing
from http import client
from urllib.error import URLError
from urllib.request import urlopen

import certifi
import httpx
import httpx2
import pytest
import requests
import urllib3
from requests.adapters import HTTPAdapter

from bellwether_guest import DeniedError, InvalidError, UnavailableError, http, testing

LIBRARIES = pytest.mark.parametrize("library", [requests, httpx, httpx2])


@pytest.fixture
def url(upstream, monkeypatch):
    """A request that is wrongly not answered ends at this server."""
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    return f"https://{upstream}"


def answering(*answers):
    """Gives the answers in turn, and the last one from then on. Returns the list of the requests."""

    def answer(request):
        seen.append(request)
        given = answers[min(len(seen), len(answers)) - 1]
        if isinstance(given, Exception):
            raise given
        return given

    seen = []
    testing.answer_requests(answer)
    return seen


def post(library, url, body, **options):
    return library.post(url, **{"data" if library is requests else "content": body}, **options)


def retrying(library, times):
    if library is not requests:
        return library.Client(transport=library.HTTPTransport(retries=times))
    session = requests.Session()
    session.mount("https://", HTTPAdapter(max_retries=urllib3.Retry(times, allowed_methods=None, status_forcelist=[503])))
    return session


@LIBRARIES
def test_client_gets_the_answer_of_a_test(library, url):
    seen = answering(http.Response(201, [("Content-Encoding", "gzip"), ("X-A", "1")], gzip.compress(b"[1]")))
    response = library.post(f"{url}/a?b=é", json=[2], auth=("ann", "secret"))
    assert (response.status_code, response.headers["x-a"], response.json()) == (201, "1", [1])
    [request] = seen
    assert (request.method, request.url, request.body) == ("POST", f"{url}/a?b=%C3%A9", b"[2]")
    assert request.header("Authorization") == "Basic YW5uOnNlY3JldA==" and all(name.islower() for name, _ in request.headers)


@LIBRARIES
@pytest.mark.parametrize("make", [lambda: iter([b"a", b"", b"b"]), lambda: io.BytesIO(b"ab"), lambda: "ab"])
def test_answer_gets_a_streamed_body_whole(library, url, make):
    seen = answering(http.Response(204))
    assert post(library, url, make()).content == b""
    assert seen[0].body == b"ab"


@LIBRARIES
def test_client_follows_an_answered_redirect_with_its_cookies(library, url):
    seen = answering(http.Response(302, [("Location", "/new"), ("Set-Cookie", "a=1"), ("Set-Cookie", "b=2")]), http.Response(200, body=b"new"))
    assert library.get(url, **({} if library is requests else {"follow_redirects": True})).text == "new"
    assert (seen[1].url, seen[1].header("cookie")) == (f"{url}/new", "a=1; b=2")


@pytest.mark.parametrize("kind", [requests.Session, httpx.Client])
def test_client_that_exists_is_answered_until_reset(kind, url):
    url = url.replace("https", "http") + "/ok"
    with kind() as client:
        assert client.post(url, json=1).text == "1"
        answering(http.Response(200, body=b"answered"))
        assert client.post(url, json=1).text == "answered"
        testing.reset()
        assert client.post(url, json=1).text == "1"


def test_library_that_is_imported_after_the_answer_gets_it(url):
    program = f"""
import sys
from bellwether_guest import http, testing
testing.answer_requests(lambda _: http.Response(299))
assert not {{"urllib3", "httpcore", "pydantic"}} & set(sys.modules)
import httpx, requests
assert requests.get({url!r}).status_code == httpx.get({url!r}).status_code == 299
"""
    subprocess.run([sys.executable, "-c", program], check=True)


@LIBRARIES
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_answered_client_passes_by_the_proxy_of_the_machine(library, upstream, monkeypatch, scheme):
    monkeypatch.setenv("no_proxy", "other.test")
    monkeypatch.setenv(f"{scheme}_proxy", f"http://{upstream}")
    seen = answering(http.Response(200))
    library.get(f"{scheme}://{upstream}/a?b")
    assert seen[0].url == f"{scheme}://{upstream}/a?b"


@LIBRARIES
@pytest.mark.parametrize("error", [UnavailableError("the reason"), DeniedError("the reason")])
def test_error_of_an_answer_becomes_the_connection_error_of_the_library(library, url, error):
    answering(error)
    with pytest.raises(requests.ConnectionError if library is requests else library.ConnectError, match="the reason"):
        library.get(url)


@LIBRARIES
def test_failed_assertion_of_an_answer_reaches_the_test(library, url):
    answering(AssertionError("of the answer"))
    with pytest.raises(AssertionError, match="of the answer"):
        library.get(url)


@LIBRARIES
def test_retry_sends_the_whole_of_a_generator(library, url):
    seen = answering(UnavailableError("refused"), UnavailableError("refused"), http.Response(200))
    body = (part for part in (b"a", b"b"))
    assert retrying(library, 2).post(url, **{"data" if library is requests else "content": body}).status_code == 200
    assert [request.body for request in seen] == [b"ab"] * 3


@LIBRARIES
def test_retry_never_sends_the_rest_of_a_generator_as_the_whole(library, url):
    seen = answering(UnavailableError("refused"), http.Response(200))
    body = (bytes(1 << 20) for _ in range(8))
    with pytest.raises(urllib3.exceptions.UnrewindableBodyError if library is requests else library.ConnectError):
        retrying(library, 2).post(url, **{"data" if library is requests else "content": body})
    assert len(seen) == 1


def test_retry_of_urllib3_sees_the_status_and_ends(url):
    seen = answering(http.Response(503))
    with pytest.raises(requests.exceptions.RetryError):
        retrying(requests, 2).get(url)
    assert len(seen) == 3


def test_option_of_tls_is_refused_as_in_a_component(url):
    seen = answering(http.Response(200))
    for send, error in [
        (lambda: requests.get(url, verify=False), requests.exceptions.SSLError),
        (lambda: requests.get(url, verify=__file__), requests.exceptions.SSLError),
        (lambda: requests.get(url, cert=__file__), requests.exceptions.SSLError),
        (lambda: httpx.get(url, verify=False), httpx.ConnectError),
        (lambda: httpx.get(url, headers={"Host": "other"}), httpx.ConnectError),
        (lambda: urlopen(url, context=ssl._create_unverified_context()), URLError),
    ]:
        with pytest.raises(error, match="the host sends a component's HTTPS requests"):
            send()
    assert not seen
    assert requests.get(url.replace("https", "http"), verify=False).ok


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_library_with_its_own_connections_is_answered(upstream, scheme):
    base = urllib3.connection_from_url(f"{scheme}://{upstream}")

    class Signing(getattr(urllib3.connection, f"{scheme.upper()}Connection")):
        def request(self, method, url, body=None, headers=None, **options):
            super().request(method, f"{url}?signed", body.upper(), headers, **options)
            # As for `100 Continue`.
            assert not urllib3.util.wait_for_read(self.sock, 1)

    pool = type("Pool", (type(base),), {"ConnectionCls": Signing})(base.host, base.port)
    seen = answering(http.Response(200, body=b"answered"))
    assert [pool.request("POST", "/ok", body=b"a").data for _ in range(2)] == [b"answered"] * 2
    assert [(request.url, request.body) for request in seen] == [(f"{scheme}://{upstream}/ok?signed", b"A")] * 2


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_own_connection_learns_its_peer_only_from_the_url(upstream, scheme):
    base, peers = urllib3.connection_from_url(f"{scheme}://{upstream}"), []

    class Checking(getattr(urllib3.connection, f"{scheme.upper()}Connection")):
        def getresponse(self):
            self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            peers.append((self.sock.getpeername(), self.sock.gettimeout()))
            response = super().getresponse()
            peers.append((self.sock.getpeername(), self.sock.gettimeout()))
            return response

    kind = type("Pool", (type(base),), {"ConnectionCls": Checking})
    answering(http.Response(200, body=b"answered"))
    pool = kind(base.host, base.port, timeout=7)
    assert [pool.request("GET", "/ok").data for _ in range(2)] == [b"answered"] * 2
    assert peers == [(("127.0.0.1", base.port), 7)] * 4
    # A socket would have another address for these.
    for host in ("localhost", "0.0.0.0"):
        with pytest.raises(AttributeError, match=r"no `getpeername`.*IP address"):
            kind(host, base.port).request("GET", "/ok")


def test_context_that_leaves_the_host_name_to_urllib3_is_accepted(url):
    answering(http.Response(200))
    context = ssl.create_default_context()
    context.check_hostname = False
    assert urllib3.PoolManager(ssl_context=context).request("GET", url).status == 200
    with pytest.raises(urllib3.exceptions.SSLError, match="unverified"):
        urllib3.PoolManager(ssl_context=context, assert_hostname=False).request("GET", url, retries=False)


def test_only_a_copy_of_the_public_cas_in_a_package_counts_as_the_default(url, tls, tmp_path):
    answering(http.Response(200))
    (package := tmp_path / "site-packages/shop").mkdir(parents=True)
    assert requests.get(url, verify=shutil.copy(certifi.where(), package / "public.pem")).ok
    (package / "pinned.pem").write_text(next(part for part in certifi.contents().split("\n\n") if "CN=ISRG Root X1" in part))
    own = shutil.copy(certifi.where(), tmp_path / "own.pem")
    for chosen in (shutil.copy(tmp_path / "certificate.pem", package), package / "pinned.pem", own, package / "../../own.pem"):
        with pytest.raises(requests.exceptions.SSLError, match="a CA of the guest"):
            requests.get(url, verify=str(chosen))


def by_http_client(address):
    with closing(client.HTTPConnection(address)) as connection:
        connection.request("POST", "/ok", b"a")
        return connection.getresponse().read()


def by_socket(address, data=b"POST /ok HTTP/1.0\r\nContent-Length: 1\r\n\r\na", wrap=lambda sock: sock):
    with socket.create_connection(address.split(":")) as plain, wrap(plain) as sock:
        sock.sendall(data)
        return sock.makefile("rb").read()[-1:]


def by_tls(address):
    return by_socket(address, wrap=lambda sock: ssl.create_default_context().wrap_socket(sock, server_hostname="127.0.0.1"))


def by_asyncio(address):
    async def send():
        async with httpx.AsyncClient(trust_env=False) as sender:
            return (await sender.post(f"http://{address}/ok", content=b"a")).content

    return asyncio.run(send())


@pytest.mark.parametrize("send", [by_http_client, by_socket, by_tls, by_asyncio])
def test_request_past_the_answer_needs_the_permission_of_the_test(send, upstream, secure_upstream):
    address = secure_upstream if send is by_tls else upstream
    answering(http.Response(200))
    with pytest.raises((PermissionError, httpx.TransportError)):
        send(address)
    testing.answer_requests(lambda _: http.Response(200), sockets="all")
    assert send(address) == b"a"
    answering(http.Response(200))
    testing.reset()
    assert send(address) == b"a"


@pytest.mark.parametrize("library", [httpx, httpx2])
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_asynchronous_client_names_why_it_is_refused(library, scheme, upstream, secure_upstream):
    async def send():
        async with library.AsyncClient(trust_env=False) as sender:
            await sender.get(f"{scheme}://{secure_upstream if scheme == 'https' else upstream}/ok")

    answering(http.Response(200))
    with pytest.raises(library.ConnectError, match='`sockets="all"`'):
        asyncio.run(send())


def test_other_protocol_keeps_its_socket_unless_the_test_refuses_all(upstream):
    answering(http.Response(200))
    assert by_socket(upstream, b"PING\r\n")
    testing.answer_requests(lambda _: http.Response(200), sockets="none")
    with pytest.raises(PermissionError, match='`sockets="all"`'):
        by_socket(upstream, b"PING\r\n")
    with pytest.raises(InvalidError, match="without-http"):
        testing.answer_requests(None, sockets=True)
