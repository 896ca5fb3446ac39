import hmac
import json
from dataclasses import dataclass, field

import pytest
from bellwether_guest import Cache, UnavailableError, http, testing
from wit_world import Outcome, record_usage

from app import WitWorld


@dataclass
class Upstream:
    tokens: int = 0
    requests: list[http.Request] = field(default_factory=list)
    # What /events answers next, before it answers 200 again.
    statuses: list[int] = field(default_factory=list)

    def answer(self, request: http.Request) -> http.Response:
        if request.url == "http://api.test/token":
            self.tokens += 1
            return http.Response(200, body=json.dumps({"access_token": f"t{self.tokens}", "expires_in": 100}).encode())
        self.requests.append(request)
        return http.Response(self.statuses.pop(0) if self.statuses else 200)

    def sent_tokens(self) -> list[str | None]:
        return [request.header("authorization") for request in self.requests]


@pytest.fixture(autouse=True)
def upstream(empty_store: None) -> Upstream:
    upstream = Upstream()
    testing.set_setting("webhook-secret", "secret")
    testing.set_setting("upstream", "http://api.test")
    testing.answer_requests(upstream.answer)
    return upstream


@pytest.fixture(autouse=True)
def usage(empty_store: None) -> list[str]:
    events: list[str] = []
    testing.answer_imports({record_usage: events.append})
    return events


def event(id: object) -> bytes:
    return json.dumps({"id": id}).encode()


def sign(body: bytes) -> str:
    return hmac.new(b"secret", body, "sha256").hexdigest()


def send(id: object) -> Outcome:
    return WitWorld().deliver(event(id), sign(event(id)))


def test_event_is_forwarded_and_the_platform_is_told(upstream: Upstream, usage: list[str]) -> None:
    assert send("a") is Outcome.FORWARDED
    [request] = upstream.requests
    assert (request.method, request.url, request.header("idempotency-key")) == ("POST", "http://api.test/events", "a")
    assert (request.body, usage) == (event("a"), ["a"])


@pytest.mark.parametrize("signature", [sign(event("b")), sign(event("a")) + "x", "é", ""])
def test_wrong_signature_is_rejected(upstream: Upstream, signature: str) -> None:
    assert WitWorld().deliver(event("a"), signature) is Outcome.REJECTED
    assert (upstream.tokens, upstream.requests) == (0, [])


def test_event_without_an_id_is_an_error() -> None:
    with pytest.raises(TypeError, match="has no id"):
        send(None)


def test_duplicate_is_not_forwarded(upstream: Upstream, usage: list[str]) -> None:
    assert [send("a"), send("a")] == [Outcome.FORWARDED, Outcome.DUPLICATE]
    assert (len(upstream.requests), usage) == (1, ["a"])


def test_token_serves_until_it_expires(upstream: Upstream) -> None:
    send("a")
    testing.advance(89.999)
    send("b")
    testing.advance(0.001)
    send("c")
    assert upstream.sent_tokens() == ["Bearer t1", "Bearer t1", "Bearer t2"]


def test_401_replaces_the_token_once_for_each_delivery(upstream: Upstream) -> None:
    upstream.statuses = [401, 200, 401, 401]
    assert send("a") is Outcome.FORWARDED
    with pytest.raises(ConnectionError, match="401"):
        send("b")
    assert upstream.sent_tokens() == ["Bearer t1", "Bearer t2", "Bearer t2", "Bearer t3"]


def test_401_keeps_the_newer_token_of_another_caller(upstream: Upstream) -> None:
    def answer(request: http.Request) -> http.Response:
        if request.url.endswith("/events"):
            Cache("tokens").set("api", "newer")
        return upstream.answer(request)

    upstream.statuses = [401]
    testing.answer_requests(answer)
    send("a")
    assert upstream.sent_tokens() == ["Bearer t1", "Bearer newer"]


def test_429_is_an_error_and_the_next_delivery_succeeds(upstream: Upstream, usage: list[str]) -> None:
    upstream.statuses = [429]
    with pytest.raises(ConnectionError, match="429"):
        send("a")
    assert (send("a"), usage) == (Outcome.FORWARDED, ["a"])


def test_events_beyond_the_first_five_wait_20_ms_each() -> None:
    for id in "abcdefg":
        send(id)
    assert Cache("tokens").ttl("api") == 89.96


def test_outage_of_the_store_is_an_error_and_nothing_is_sent(upstream: Upstream) -> None:
    with testing.outage(), pytest.raises(UnavailableError):
        send("a")
    assert (upstream.tokens, upstream.requests) == (0, [])
