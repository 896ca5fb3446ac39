"""Settings and outgoing requests, outside a component."""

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


def test_request_goes_by_https(secure_upstream):
    assert http.request("POST", f"https://{secure_upstream}/ok", body=b"sent").body == b"sent"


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
        {"body": "text"},
        {"timeout": 0},
    ],
)
def test_malformed_request_is_refused(wrong):
    testing.answer_requests(lambda _: http.Response(200))
    with pytest.raises(InvalidError):
        http.request(**{"method": "GET", "url": "http://127.0.0.1/"} | wrong)
