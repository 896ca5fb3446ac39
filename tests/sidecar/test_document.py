"""The served API against its own OpenAPI document, with requests that Schemathesis generates."""

import base64
import json
import math
import struct
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest
import schemathesis
from hypothesis import HealthCheck, given, settings
from serving import JSON, PATIENCE, TICKETS, serve

TOKEN = "token-of-the-test"
HEADERS = {"Authorization": f"Bearer {TOKEN}"}


@contextmanager
def document_of(component, folder):
    (folder / "token").write_text(TOKEN)
    with serve(component, "--token-file", folder / "token") as server:
        yield f"{server.url}/openapi.json"


def as_read(part):
    """A document with the forms that only a request can have. Generated clients need one form, so the served document lacks them."""
    match part:
        case {"type": "string", "format": "int64"}:
            return {"anyOf": [part, {"type": "integer", "minimum": -(2**63), "maximum": 2**63 - 1}]}
        case {"type": "string", "format": "uint64"}:
            return {"anyOf": [part, {"type": "integer", "minimum": 0, "maximum": 2**64 - 1}]}
        case {"contentEncoding": "base64"}:
            return {"anyOf": [part, {"type": "array", "items": {"type": "integer", "minimum": 0, "maximum": 255}}]}
        case dict():
            return {key: as_read(value) for key, value in part.items()}
        case list():
            return list(map(as_read, part))
    return part


def read(url):
    return httpx.get(url, headers=HEADERS, timeout=PATIENCE, trust_env=False).json()


# The other functions of test-json sleep, allocate or trap on purpose.
@pytest.mark.parametrize(("component", "paths", "count"), [(JSON, r"^/echo\.", 3), (TICKETS, "^/sell$", 1)], ids=["json", "tickets"])
def test_schemathesis_finds_no_fault(component, paths, count, tmp_path, capsys):
    with document_of(component, tmp_path) as url:
        (tmp_path / "openapi.json").write_text(json.dumps(as_read(read(url))))
        command = [Path(sys.executable).with_name("schemathesis"), "run", "openapi.json", "--url", url.removesuffix("/openapi.json"), "--no-color"]
        options = ["--header", f"Authorization: Bearer {TOKEN}", "--include-path-regex", paths, "--seed", "2", "--max-examples", "400"]
        # A busy machine is no fault of the API.
        options += ["--suppress-health-check", "too_slow", "--request-timeout", str(PATIENCE)]
        ended = subprocess.run([*command, *options], cwd=tmp_path, stdout=subprocess.PIPE, text=True, check=False)
    print(ended.stdout)
    assert ended.returncode == 0 and f"Tested: {count}\n" in ended.stdout
    with capsys.disabled():
        print(f"\n{component.name}:", *(line.strip() for line in ended.stdout.splitlines() if " generated" in line))


def test_f32_ends_exactly_at_the_bounds_of_the_document(tmp_path):
    """The next number rounds to the same `f32`, and Schemathesis tries it only in some runs."""
    others = {"truth": True, "small": [0] * 6, "id": 0, "offset": 0, "ratio": 0, "letter": "a", "text": "", "data": "", "colour": "red"}
    others |= {"rights": [], "outcome": {"ok": ""}, "done": {"ok": None}}
    with document_of(JSON, tmp_path) as url, httpx.Client(headers=HEADERS, timeout=PATIENCE, trust_env=False) as client:
        number = client.get(url).json()["components"]["schemas"]["F32"]["anyOf"][0]
        for bound in number["minimum"], number["maximum"]:
            for radius, status in (bound, 200), (math.nextafter(bound, 2 * bound), 400):
                body = {"value": others | {"shapes": [{"circle": radius}]}}
                assert client.post(httpx.URL(url).join("echo.value"), json=body).status_code == status, radius


def meaning(value):
    """The record `all` of json.wit in one form, whichever forms its JSON has. Floats are compared by their bits."""

    def data(form):
        return base64.b64decode(form, validate=True) if isinstance(form, str) else bytes(map(int, form))

    def shape(form):
        match form:
            case {"circle": radius}:
                return {"circle": struct.pack("<f", float(radius))}
            case {"path": steps}:
                return {"path": [(small, int(large)) for small, large in steps]}
        return form

    return {
        "note": None,
        "nested": None,
        **value,
        "id": int(value["id"]),
        "offset": int(value["offset"]),
        "ratio": struct.pack("<d", float(value["ratio"])),
        "data": data(value["data"]),
        "rights": sorted(value["rights"]),
        "shapes": [shape(it) for it in value["shapes"]],
        "outcome": {case: data(it) if case == "ok" else it for case, it in value["outcome"].items()},
    }


def forms(value):
    """The choices that a generator has made in a record `all`."""
    yield from (f"{field} as {type(value[field]).__name__}" for field in ["id", "offset", "ratio", "data"])
    yield from (f"shape {it if isinstance(it, str) else next(iter(it))}" for it in value["shapes"])
    yield from (f"{field} {case}" for field in ["outcome", "done"] for case in value[field])
    yield from (f"{field} beyond JavaScript" for field in ["id", "offset"] if abs(int(value[field])) > 2**53)
    if nested := value.get("nested"):
        yield "some none" if nested["some"] is None else "some some"


def test_values_of_every_type_come_back_equal_and_fit_the_document(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    seen = set()
    with document_of(JSON, tmp_path) as url:
        served, operation = (schemathesis.openapi.from_dict(it)["/echo.value"]["POST"] for it in (read(url), as_read(read(url))))

        @settings(max_examples=500, derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow])
        @given(operation.as_strategy(generation_mode=schemathesis.GenerationMode.POSITIVE))
        def echo(case):
            response = case.call(base_url=url.removesuffix("/openapi.json"), headers=HEADERS, timeout=PATIENCE)
            assert response.status_code == 200, response.text
            served.validate_response(response)
            assert meaning(response.json()) == meaning(case.body["value"])
            seen.update(forms(case.body["value"]))

        echo()
    # The generator has not left out the forms in which a fault is likely.
    assert seen >= {
        *("id as str", "id as int", "id beyond JavaScript", "offset as str", "offset as int", "offset beyond JavaScript"),
        *("ratio as str", "ratio as float", "data as str", "data as list", "shape point", "shape circle", "shape path"),
        *("outcome ok", "outcome err", "done ok", "done err", "some none", "some some"),
    }
