"""Serves the calls of `calls.py`, and is a gateway that bills the tokens of each answer."""

from collections.abc import Iterator

import calls
import sentry_sdk
from flask import Flask, Response, request
from openai import OpenAI

from bellwether_guest import Cache, setting, wsgi

app = Flask(__name__)
IncomingHandler = wsgi.handler(app)
bills = Cache("bills")


@app.get("/calls/<package>")
def call(package: str) -> str:
    return calls.result(package, setting("UPSTREAM"))


@app.post("/answers/<customer>")
def answer(customer: str) -> Response:
    client = OpenAI(base_url=setting("UPSTREAM"), api_key="key", max_retries=0)
    chunks = client.chat.completions.create(model="held", messages=[], user=customer, stream=True, stream_options={"include_usage": True})

    def events() -> Iterator[str]:
        tokens = 0
        try:
            for chunk in chunks:
                tokens += chunk.usage.total_tokens if chunk.usage else 0
                yield from (f"data: {choice.model_dump_json()}\n\n" for choice in chunk.choices)
        finally:
            # The upstream reports the usage at the end, also of an answer that nobody has waited for.
            bills.increment(customer, tokens + sum(chunk.usage.total_tokens for chunk in chunks if chunk.usage))

    return Response(events(), mimetype="text/event-stream")


@app.get("/report")
def report() -> str:
    sentry_sdk.init(setting("UPSTREAM").replace("://", "://key@") + "/1", auto_enabling_integrations=False)
    return str([sentry_sdk.capture_message(text) for text in ("one", "two")])


@app.get("/bills")
def billed() -> list[object]:
    return [bills.get(customer, 0) for customer in request.args.getlist("customer")]
