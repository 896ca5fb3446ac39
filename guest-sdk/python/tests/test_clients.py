"""requests, urllib3 and httpx with the answers of a test. `tests/requests/python` of the repository runs them in a component."""

import gzip
import io
import ssl
import subprocess
import sys
from urllib.error import URLError
from urllib.request import urlopen

import httpx
import httpx2
import pytest
import requests
import urllib3
from requests.adapters import HTTPAdapter

from bellwether_guest import DeniedError, UnavailableError, http, testing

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
