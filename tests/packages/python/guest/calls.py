"""A real call of each package. `python calls.py NAME URL` prints its result in CPython, and `app.py` serves it from a component."""

import datetime
import decimal
import hashlib
import io
import json
import os
import sys
import uuid
from collections.abc import Callable
from importlib import metadata
from typing import Any, Literal
from zoneinfo import ZoneInfo

import boto3
import botocore.config
import flask
import httpx
import jinja2
import jwt
import msgpack
import openai
import pydantic
import requests
import stripe
import tenacity
import yaml
from bs4 import BeautifulSoup
from dateutil import parser, rrule, tz
from werkzeug.test import Client


def raised(function: Callable[[], object]) -> str:
    try:
        function()
    except Exception as error:  # noqa: BLE001 - the error is the result
        return f"{type(error).__name__}: {error}"
    raise AssertionError("the call has not failed")


def call_requests(url: str) -> object:
    with requests.Session() as session:
        posted = session.post(f"{url}/echo", params={"q": "é"}, json={"a": [1]}, auth=("ann", "secret"), timeout=60)
        moved = session.get(f"{url}/moved", timeout=60)
        lines = list(session.get(f"{url}/lines", stream=True, timeout=60).iter_lines())
    # These load idna's tables and charset_normalizer.
    host = requests.Request("GET", "https://BÜCHER.example/").prepare().url
    return posted.json(), [step.status_code for step in moved.history], moved.json(), lines, host, posted.apparent_encoding


def call_httpx(url: str) -> object:
    with httpx.Client(base_url=url, follow_redirects=True, timeout=60) as client:
        posted = client.post("/echo", params={"q": "é"}, data={"a": "1 2"}, auth=("ann", "secret"))
        with client.stream("GET", "/lines") as response:
            lines = list(response.iter_lines())
        return posted.json(), client.get("/moved").json(), lines, httpx.URL("https://bücher.example/").raw_host


class Line(pydantic.BaseModel):
    kind: Literal["tea", "cup"]
    price: decimal.Decimal = pydantic.Field(gt=0)


class Order(pydantic.BaseModel):
    id: uuid.UUID
    code: str = pydantic.Field(pattern=r"^\p{Lu}\d+$")
    due: datetime.datetime
    count: int
    page: pydantic.HttpUrl
    buyer: pydantic.EmailStr
    lines: list[Line]

    @pydantic.field_validator("lines")
    @classmethod
    def has_lines(cls, lines: list[Line]) -> list[Line]:
        if not lines:
            raise ValueError("an order needs a line")
        return lines


def call_pydantic(_: str) -> object:
    data = {"id": "0" * 32, "code": "Ä7", "due": "2030-05-01T10:00:00+02:00", "count": 2**70, "page": "https://bücher.example"}
    order = Order.model_validate_json(json.dumps(data | {"buyer": "ann@bücher.de", "lines": [{"kind": "tea", "price": "1.50"}]}))
    refused = raised(lambda: Order.model_validate({"code": "x", "due": "soon", "lines": []}))
    # These are built during the call, from modules that pydantic loads on first use.
    late = pydantic.create_model("Late", size=(pydantic.ByteSize, ...))(size="2KiB"), pydantic.TypeAdapter(set[int]).validate_python(["1"])
    return order, order.model_dump_json(), Order.model_json_schema(), refused, late, metadata.version("pydantic")


def call_openai(url: str) -> object:
    client = openai.OpenAI(base_url=url, api_key="key", max_retries=0)
    question: Any = {"model": "small", "messages": [{"role": "user", "content": "tea"}]}
    answer = client.chat.completions.create(**question)
    parsed = client.chat.completions.parse(**question, response_format=Line).choices[0].message.parsed
    # This parses the unfinished JSON with jiter.
    with client.chat.completions.stream(**question, response_format=Line) as stream:
        partial = [event.parsed for event in stream if event.type == "content.delta"]
    vector = client.embeddings.create(model="small", input="tea").data[0].embedding
    return answer.model_dump(), parsed, partial, vector, raised(lambda: client.models.retrieve("missing"))


def call_boto3(url: str) -> object:
    config = botocore.config.Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "path"})
    s3 = boto3.client("s3", "eu-north-1", endpoint_url=url, aws_access_key_id="id", aws_secret_access_key="key", config=config)
    digests = []
    for body in (b"", b"\xff\n", io.BytesIO(bytes(range(256)) * 2000)):
        s3.put_object(Bucket="bucket", Key="key", Body=body)
        digests.append(hashlib.sha256(s3.get_object(Bucket="bucket", Key="key")["Body"].read()).hexdigest())
    return digests, raised(lambda: s3.get_object(Bucket="bucket", Key="missing")).partition(":")[0]


def call_stripe(url: str) -> object:
    client = stripe.StripeClient("key", base_addresses={"api": url}, max_network_retries=0)
    return client.v1.customers.create({"name": "Änn"}).to_dict(), raised(lambda: client.v1.prices.retrieve("missing")).partition(":")[0]


def call_pyjwt(_: str) -> object:
    key = "k" * 32
    token, old = jwt.encode({"sub": "ann", "exp": 2**33}, key, "HS256"), jwt.encode({"exp": 1}, key, "HS256")
    return (
        token,
        jwt.decode(token, key, ["HS256"]),
        raised(lambda: jwt.decode(token, "x" * 32, ["HS256"])),
        raised(lambda: jwt.decode(old, key, ["HS256"])),
    )


def call_jsonschema(_: str) -> object:
    # Only a function imports it, and it has an extension in Rust. Its schemas are package data.
    import jsonschema

    schema = {"$defs": {"count": {"type": "integer", "minimum": 1}}, "items": {"$ref": "#/$defs/count"}}
    jsonschema.Draft202012Validator.check_schema(schema)
    return [(error.json_path, error.message) for error in jsonschema.Draft202012Validator(schema).iter_errors([1, 0, "a"])]


def call_flask(_: str) -> object:
    app = flask.Flask("shop")
    app.secret_key = "key"

    @app.post("/<int:number>")
    def add(number: int) -> dict[str, object]:
        flask.session["sum"] = flask.session.get("sum", 0) + number
        return {"sum": flask.session["sum"], "note": flask.request.form["note"]}

    # Flask's own test client imports the debugger, which a component lacks.
    client = Client(app)
    return [client.post(f"/{number}", data={"note": "é"}).json for number in (1, 2)], client.get("/1").status


def call_jinja2(_: str) -> object:
    templates = {
        "base": "<p>{% block text %}{% endblock %}</p>",
        "page": "{% extends 'base' %}{% block text %}{{ names | join(', ') }}{% endblock %}",
    }
    environment = jinja2.Environment(loader=jinja2.DictLoader(templates), autoescape=True, extensions=["jinja2.ext.loopcontrols"])
    return environment.get_template("page").render(names=["<Ann>", "Bob"])


def call_pyyaml(_: str) -> object:
    data = yaml.safe_load("base: &base {day: 2030-05-01, size: 0x10}\nmore: {<<: *base, name: é}")
    return data, yaml.safe_dump(data)


def call_python_dateutil(_: str) -> object:
    start = parser.parse("March 30, 2030 at 12:00").replace(tzinfo=tz.gettz("Europe/Oslo"))
    return [day.isoformat() for day in rrule.rrule(rrule.DAILY, start, count=2)]


def call_tzdata(_: str) -> object:
    return datetime.datetime(2030, 7, 1, tzinfo=datetime.timezone.utc).astimezone(ZoneInfo("America/New_York")).isoformat()


def call_babel(_: str) -> object:
    from babel import dates, numbers

    return dates.format_date(datetime.date(2030, 5, 1), "full", "de"), numbers.format_currency(1234.5, "EUR", locale="fr")


def call_beautifulsoup4(_: str) -> object:
    page = BeautifulSoup('<meta charset="koi8-r"><p class=a>чай<p>cup'.encode("koi8-r"), "html.parser")
    return page.original_encoding, [next(item.strings) for item in page.select("p.a")]


def call_markdown(_: str) -> object:
    import markdown

    # It finds its extensions by their entry points.
    return markdown.markdown("# Tea\n\n| a |\n| - |\n| *1* |", extensions=["tables", "toc"])


def call_msgpack(_: str) -> object:
    data = msgpack.packb({"a": [1, 2**40, 0.5, b"x", None]})
    return data, msgpack.unpackb(data)


def call_tenacity(_: str) -> object:
    divisors = [0, 0, 4]
    retrying = tenacity.Retrying(stop=tenacity.stop_after_attempt(5), wait=tenacity.wait_fixed(0.01))
    return retrying(lambda: 1 / divisors.pop(0)), retrying.statistics["attempt_number"]


def result(package: str, url: str) -> str:
    return ascii(globals()[f"call_{package.lower().replace('-', '_')}"](url))


if __name__ == "__main__":
    # The package's own CAs lack that of the server. A host has it.
    stripe.ca_bundle_path = os.environ["SSL_CERT_FILE"]
    print(result(*sys.argv[1:]), end="")
