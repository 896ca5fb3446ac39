"""Settings and outgoing requests, outside a component."""

import io
from urllib.error import HTTPError, URLError
from urllib.request import ProxyHandler, Request, build_opener, urlopen

import pytest

from bellwether_guest import InvalidError, UnavailableError, http, setting, testing


def test_setting_of_a_test_comes_before_the_environment(monkeypatch):
    assert setting("CURRENCY", None) is None
    with pytest.raises(InvalidError, match="--env CURRENCY="):
        setting("CURRENCY")
    monkeypatch.setenv("CURRENCY", "NOK")
    testing.set_setting("CURRENCY", "")
    assert setting("CURRENCY", "EUR") == ""
    testing.reset()
    assert setting("CURRENCY") == "NOK"


def test_request_goes_to_the_network(upstream):
    response = http.request("post", f"http://{upstream}/a é?b=1", headers={"X-A": "1"}, json={"é": 1})
    assert (response.status, response.header("x-seen"), response.json()) == (418, "POST /a%20%C3%A9?b=1 1", {"é": 1})
    for url, timeout in [(f"http://{upstream}/cut", 60), (f"http://{upstream}/silent", 0.05), (f"https://{upstream}/", 60)]:
        with pytest.raises(UnavailableError, match=upstream):
            http.request("POST", url, timeout=timeout)


def test_request_has_a_user_agent(addresses):
    def agents(**options):
        return [value for name, value in http.request("GET", addresses["URL"], **options).json()["headers"] if name == "user-agent"]

    assert agents() + agents(headers={"User-Agent": "own"}) == ["bellwether", "own"]


def test_request_goes_by_https(secure_upstream):
    assert http.request("POST", f"https://{secure_upstream}/ok", body=b"sent").body == b"sent"


@pytest.mark.parametrize("make", [lambda: "é", lambda: bytearray("é".encode()), lambda: io.BytesIO("é".encode()), lambda: [b"\xc3", b"\xa9"]])
def test_body_can_be_a_text_a_file_or_an_iterable(upstream, make):
    assert http.request("POST", f"http://{upstream}/ok", body=make(), headers={"content-length": "2"}).text == "é"


def test_stream_gives_what_has_arrived_and_then_keeps_failing(upstream):
    with http.stream("POST", f"http://{upstream}/cut", body=b"one\n") as response:
        assert (response.status, response.header("Content-Length"), next(response.body)) == (418, "5", b"one\n")
        for _ in range(2):
            with pytest.raises(UnavailableError, match="incomplete"):
                response.body.read()


def test_stream_can_be_answered_by_a_test(upstream):
    testing.answer_requests(lambda request: http.Response(200, body=request.body))
    with http.stream("POST", f"https://{upstream}", body=iter([b"one\nt", b"wo\n"])) as response:
        assert list(response.body) == [b"one\n", b"two\n"]


def test_request_can_be_answered_by_a_test(upstream):
    testing.answer_requests(lambda request: http.Response(200, [("Content-Type", "text/plain; charset=latin-1")], request.body))
    assert http.request("PUT", f"https://{upstream}", body=b"\xe9").text == "é"


@pytest.mark.parametrize(
    "wrong",
    [
        {"url": "127.0.0.1/a"},
        {"url": "http://a:b@127.0.0.1/"},
        {"url": "http://127.0.0.1:x/"},
        {"method": "G T"},
        {"headers": {"a": "\n"}},
        {"body": {"a": 1}},
        {"body": b"a", "json": 1},
        {"body": [b"ab"], "headers": {"content-length": "1"}},
        {"body": [b"ab"], "headers": {"content-length": "3"}},
        {"timeout": 0},
    ],
)
def test_malformed_request_is_refused(wrong):
    testing.answer_requests(lambda _: http.Response(200))
    with pytest.raises(InvalidError):
        http.request(**{"method": "GET", "url": "http://127.0.0.1/"} | wrong)


def test_urlopen_is_answered_by_a_test_until_reset(upstream, monkeypatch):
    def answer(request):
        seen.append((request.method, request.url, request.header("X-A"), request.body))
        return http.Response(302, [("Location", "/new")]) if request.url.endswith("/old") else http.Response(200, body=b"answered")

    monkeypatch.setenv("no_proxy", "127.0.0.1")
    seen, url = [], f"http://{upstream}/ok"
    testing.answer_requests(answer)
    assert urlopen(Request(url, b"sent", {"X-A": "1"})).read() == b"answered"
    assert build_opener().open(f"https://{upstream}/old").url == f"https://{upstream}/new"
    assert seen[0] == ("POST", url, "1", b"sent")
    testing.reset()
    assert urlopen(url, b"sent").read() == b"sent"


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_answered_urlopen_passes_by_a_proxy(upstream, monkeypatch, scheme):
    monkeypatch.setenv("no_proxy", "other.test")
    testing.answer_requests(lambda request: http.Response(200, body=request.url.encode()))
    url = f"{scheme}://{upstream}/a?b"
    assert build_opener(ProxyHandler({scheme: f"http://{upstream}"})).open(url).read() == url.encode()


def test_answered_urlopen_raises_the_errors_of_urllib(upstream):
    def fail(_):
        raise UnavailableError("no answer")

    testing.answer_requests(lambda _: http.Response(429, [("Retry-After", "2")]))
    with pytest.raises(HTTPError) as caught:
        urlopen(f"http://{upstream}/", b"")
    assert (caught.value.code, caught.value.headers["retry-after"]) == (429, "2")
    testing.answer_requests(fail)
    with pytest.raises(URLError, match="no answer"):
        urlopen(f"http://{upstream}/", b"")
