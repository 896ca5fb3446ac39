"""Generated clients for Python, Go and Java. Each compiles, and sends and receives the extremes of every type through a live plugin."""

import base64
import json
import re
import struct
import sys
from pathlib import Path

import generators
import pytest
from generators import run
from serving import BELLWETHER, EXTREMES, serve

TOKEN = "token-of-the-test"
LANGUAGES = [generators.python, generators.go, generators.java, generators.java_native]


class F32(float):
    """Languages write an `f32` with different digits."""


SPAN = {"start": 2**32 - 1, "end": 0}
NOT_FINITE = ["nan", "inf", "-inf"]
VALUES = {
    "truth": [True, False],
    **{f"int-s{bits}": [-(2 ** (bits - 1)), 0, 2 ** (bits - 1) - 1] for bits in (8, 16, 32)},
    **{f"int-u{bits}": [0, 2**bits - 1] for bits in (8, 16, 32)},
    "int-s64": [str(-(2**63)), "0", str(2**63 - 1)],
    "int-u64": ["0", str(2**64 - 1)],
    "single": [*map(F32, [3.4028235e38, -3.4028235e38, 1e-45, 0.1, -0.0]), *NOT_FINITE],
    "real": [sys.float_info.max, -sys.float_info.max, 5e-324, 0.1 + 0.2, -0.0, 1.0, *NOT_FINITE],
    "letter": ["\0", '"', "\U0010ffff"],
    "text": ["", "null", '\0\n"\\<é\u2028\U0001f3ad'],
    "data": [base64.b64encode(it).decode() for it in (b"", b"\xff", bytes(range(256)))],
    "paint": ["red", "dark-green"],
    "access": [[], ["read", "write"]],
    "figure": ["point", "origin", {"circle": F32(0.5)}, {"circle": "nan"}, {"path": []}, {"path": [SPAN]}, {"label": ""}, {"label": None}],
    "lamp": ["red", "off"],
    "sole": [{"one": 2**32 - 1}],
    "extent": [SPAN],
    "counts": [[], [0, 2**32 - 1]],
    "pair": [[2**32 - 1, str(2**64 - 1), SPAN]],
    "nested": [None, {"some": None}, {"some": 0}, {"some": 255}],
    "outcome": [{"ok": str(2**64 - 1)}, {"err": "red"}],
    "done": [{"ok": None}, {"err": None}],
}


def echoes():
    """Each value alone, in a list, in an option and in a result."""
    for name, values in VALUES.items():
        options = [None, *({"some": it} if name == "nested" else it for it in values)]
        yield from ((f"alone.{name}", it) for it in values)
        yield from ((f"in-list.{name}", it) for it in (["", "AP8="] if name == "int-u8" else [[], values]))
        yield from ((f"in-option.{name}", it) for it in options)
        yield from ((f"in-result.{name}", {"ok": it}) for it in options)
        yield from ((f"in-result.{name}", {"err": it}) for it in values)


# The faults of the generator that the manual names: `null` where a class has to check the value.
UNIONS = ["single", "real", "figure", "lamp", "outcome", "done"]
KNOWN_FAULTS = {
    generators.java: [("in-list.nested", VALUES["nested"])],
    generators.java_native: [(f"in-option.{name}", None) for name in UNIONS],
}


def is_same(sent, received):
    match sent, received:
        case (dict(), dict()):
            return sent.keys() == received.keys() and all(is_same(sent[key], received[key]) for key in sent)
        case (["read", "write"], list()):
            # Java has a set for flags.
            return sent == sorted(received)
        case (list(), list()):
            return len(sent) == len(received) and all(map(is_same, sent, received))
        case (bool(), _) | (_, bool()):
            return sent is received
        case (float(), int() | float()):
            form = "<f" if isinstance(sent, F32) else "<d"
            return struct.pack(form, sent) == struct.pack(form, received)
    return sent == received


def call(language, command, url, calls, token=TOKEN):
    """The results of these functions for these arguments."""

    def method(function):
        words = re.split(r"[.-]", function)
        return "_".join(words) if language is generators.python else "".join(map(str.capitalize, words))

    lines = "".join(f"{method(function)} {json.dumps(arguments)}\n" for function, arguments in calls)
    printed = run(*command, url, token, input=lines).removesuffix("\n").split("\n")
    return [json.loads(line, parse_int=lambda text: -0.0 if text == "-0" else int(text)) for line in printed]


@pytest.fixture(scope="module")
def plugin(tmp_path_factory):
    """Its URL and its document."""
    folder = tmp_path_factory.mktemp("plugin")
    (folder / "token").write_text(TOKEN)
    (folder / "openapi.json").write_text(run(BELLWETHER, "openapi", EXTREMES))
    with serve(EXTREMES, "--token-file", folder / "token") as server:
        yield server.url, folder / "openapi.json"


@pytest.mark.parametrize("language", LANGUAGES)
def test_client_sends_and_receives_the_extremes_of_every_type(language, plugin, tmp_path):
    url, document = plugin
    sent = list(echoes())
    assert {f"/{function}" for function, _ in sent} == json.loads(document.read_text())["paths"].keys() - {"/nothing"}
    command = language(document, tmp_path)
    received = call(language, command, url, [(function, {"value": value}) for function, value in sent])
    faults = [(echo, it) for echo, it in zip(sent, received, strict=True) if not is_same(echo[1], it)]
    assert [echo for echo, _ in faults] == KNOWN_FAULTS.get(language, []), "\n".join(map(ascii, faults))
    assert all("failure" in it for _, it in faults), "a known fault has become silent"
    # Go has `false` for no result.
    assert not call(language, command, url, [("nothing", {})])[0]
    assert call(language, command, url, [("nothing", {})], "wrong")[0]["problem"] == "urn:bellwether:bad-request"


def names_in(folder):
    """What the generated code in this folder declares or imports, or takes from its language."""
    patterns = {
        "client/models/*.py": r"^from (?!\.\.models|\.\w).* import (.*)",
        "client/api/*/*.py": r"^from (?!\.\.\.models).* import (.*)",
        "openapi/*.go": r"^(?:type|func|var|const) (\w+)|^\t(\w+) += ",
        **dict.fromkeys(["src/main/**/model/*.java", "src/main/**/api/*.java"], r"^import .*\.(\w+);|(?<![\w.])([A-Z][a-z]\w*)"),
    }
    for files, pattern in patterns.items():
        for file in folder.glob(files):
            code = re.sub(r'"(?:\\.|[^"\\\n])*"|/\*.*?\*/|//[^\n]*', "", file.read_text(), flags=re.DOTALL)
            for found in re.finditer(pattern, code, re.MULTILINE):
                yield from re.findall(r"\b[A-Z][A-Za-z0-9]*\b", found[found.lastindex])


def describe(world, folder):
    (folder / "openapi.json").write_text(run(BELLWETHER, "openapi", "--world", world))
    return folder / "openapi.json", json.loads((folder / "openapi.json").read_text())


@pytest.mark.parametrize("language", LANGUAGES)
def test_client_compiles_whatever_the_types_are_called(language, tmp_path):
    file, document = describe(Path(__file__).with_name("awkward.wit"), tmp_path)
    language(file, tmp_path)
    if language is generators.python:
        assert len(list(tmp_path.glob("client/api/default/[!_]*.py"))) == len(document["paths"])
        run(Path(sys.executable).with_name("mypy"), "--cache-dir", Path(sys.prefix, "mypy"), "client", cwd=tmp_path)

    # A type with any other name of that code gives way too. Java declares its readers and writers within their classes.
    schemas = document["components"]["schemas"]
    inner = {name + end for name in schemas for end in ("", "Serializer", "Deserializer")} | {"TypeEnum"}
    derived = r"(New|Nullable|Allowed)\w+|\w+As[A-Z]\w+|Api\w+Request"
    names = {name for name in names_in(tmp_path) if name not in inner and not re.fullmatch(derived, name)}
    assert len(names) > 5
    words = sorted({re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "-", name).lower() for name in names})
    interfaces = [f"export i{at}: interface {{ enum %{it} {{ a }} call-it: func() -> %{it}; }}" for at, it in enumerate(words)]
    (tmp_path / "taken.wit").write_text(f"package test:taken; world taken {{ {' '.join(interfaces)} }}")
    taken = {name.lower() for name in describe(tmp_path / "taken.wit", tmp_path)[1]["components"]["schemas"]}
    assert not {name for name in names if name.lower() in taken}


def test_patterns_need_no_stack_in_v8(plugin):
    script = """
        const patterns = new Set();
        JSON.parse(fs.readFileSync(process.argv[1], "utf8"), (key, value) => (key === "pattern" && patterns.add(value), value));
        const fitting = (text) => [...patterns].filter((pattern) => new RegExp(pattern, "u").test(text)).length;
        const long = "A".repeat(64 << 20);
        console.log(JSON.stringify([long, long + "AA==", long + "AAA=", long + "A", long + "A===", long + "="].map(fitting)));
    """
    assert json.loads(run("node", "--eval", script, plugin[1])) == [1, 1, 1, 0, 0, 0]
