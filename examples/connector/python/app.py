"""Forwards each signed webhook to an API once, with one token and one rate for the whole fleet."""

import hmac
import json
import sys

from bellwether_guest import DELETE, KEEP, Cache, Computed, Rate, RateLimiter, exports, http, lock, setting, sleep
from wit_world import Outcome, record_usage

DAY = 86_400

delivered = Cache("delivered")
# Herd protection would serve a token after its expiry.
tokens = Cache("tokens", herd=None)
limiter = RateLimiter("upstream", Rate(50, period=1, capacity=5))


class WitWorld:
    @exports.fallible
    def deliver(self, body: bytes, signature: str) -> Outcome:
        if not is_signed(body, signature):
            return Outcome.REJECTED
        event = json.loads(body)
        id = event.get("id") if isinstance(event, dict) else None
        if not isinstance(id, str):
            raise TypeError("the event has no id: send a JSON object whose `id` is a string")

        with lock(f"event:{id}", wait=30):
            if delivered.exists(id):
                return Outcome.DUPLICATE
            answer = forward(id, body)
            if answer.status == 401:
                answer = forward(id, body)
            check(answer, "/events")
            delivered.set(id, True, expire=DAY)
            record_usage(id)
            print(f"forwarded the event {id}", file=sys.stderr)
            return Outcome.FORWARDED


def is_signed(body: bytes, signature: str) -> bool:
    expected = hmac.new(setting("webhook-secret").encode(), body, "sha256").hexdigest()
    return hmac.compare_digest(expected.encode(), signature.encode().lower())


def forward(id: str, body: bytes) -> http.Response:
    token = tokens.get_or_compute("api", request_token)
    while not (decision := limiter.take("api")):
        sleep(decision.retry_after)
    answer = http.request("POST", f"{setting('upstream')}/events", body=body, headers={"authorization": f"Bearer {token}", "idempotency-key": id})
    if answer.status == 401:
        # Another caller may already have stored the next token, which has to stay.
        tokens.update("api", lambda stored: DELETE if stored == token else KEEP)
    return answer


def request_token() -> Computed[str]:
    # The platform adds the credentials.
    answer = http.request("POST", f"{setting('upstream')}/token")
    check(answer, "/token")
    grant = answer.json()
    return Computed(grant["access_token"], expire=0.9 * grant["expires_in"])


def check(answer: http.Response, path: str) -> None:
    if not 200 <= answer.status < 300:
        raise ConnectionError(f"{path} has answered {answer.status}")
