"""The warm-up without a component, because each build takes half a minute. `test_host.py` has the tests that need one."""

import importlib
import sys
from pathlib import Path

import pytest

from bellwether_guest import build, testing
from bellwether_guest._memory import store
from bellwether_guest._snapshot.warm_up import Failure, warm_up

APP = """
import contextlib, dataclasses, enum, functools, random, socket, sys, types
from flask import Flask, request
from bellwether_guest import *
from bellwether_guest import http, testing, wsgi
app, cache = Flask(__name__), Cache("a")
IncomingHandler = wsgi.handler(app, on_start=sys.exit)
{top}
@app.get("/view")
def view():
    {body}
    return "done"
"""


@pytest.fixture
def run(tmp_path, monkeypatch):
    def run(target, body="pass", top=""):
        (tmp_path / "site_app.py").write_text(APP.format(top=top, body=body))
        app = importlib.import_module("site_app")
        warm_up(app, target.split(), str(tmp_path))
        return app

    (tmp_path / "lazy.py").touch()
    monkeypatch.syspath_prepend(tmp_path)
    yield run
    for name in ("site_app", "lazy"):
        sys.modules.pop(name, None)


def test_warm_up_has_misses_and_hits_and_leaves_no_entry(run, monkeypatch, capsys):
    monkeypatch.setattr(testing, "seen", [], raising=False)
    app = run("/view?a=%C3%A9", "print('noise'); testing.seen.append((request.args['a'], cache.increment('a')))")
    assert testing.seen == [("é", 1), ("é", 2)] * 10
    assert not store.entries and "_handle" not in vars(app.cache) and not capsys.readouterr().out


@pytest.mark.parametrize(
    ("body", "top"),
    [
        ("if not RateLimiter('a', Rate(1, 60)).take('a'): return '', 429", ""),
        ("return '', 302", ""),
        ("assert request.get_data() == b''", ""),
        ("Mode.A | Mode.B", "class Mode(enum.Flag): A, B = 1, 2"),
        ("cache.update('a', lambda row: row, ROW, type=Row)", "@dataclasses.dataclass\nclass Row: a: int\nROW = Row(1)"),
        ("double(1)", "@cache.cached()\ndef double(a: int) -> int: return 2 * a"),
        ("own.test_client().get('/')", "class Own(Flask): pass\nown = Own('own')"),
        ("pass", "class Dice(random.Random):\n    def __init__(self): pass\ndice = Dice()"),
        ("upper('a')", "upper = functools.cache(str.upper)"),
        ("one(1)", "one = functools.cache(lambda a: a); one(1)"),
    ],
)
def test_warm_up_accepts(run, body, top):
    run("/view", body, top)


@pytest.mark.parametrize(
    ("target", "body", "top", "error"),
    [
        ("/veiw", "pass", "", "`/veiw` has failed: the status is 404: correct the path"),
        ("/view", "print('printed'); 1 / 0", "", "printed.*the status is 500: correct the error"),
        ("/view", "return '', 200 if cache.set_if_absent('a', 1) else 503", "", "the status is 503"),
        ("/view", "return (str(1 / a) for a in (1, 0))", "", "it has raised ZeroDivisionError"),
        ("/view", "pass", "del IncomingHandler", "lacks `IncomingHandler.*give MODULE:FUNCTION"),
        ("site_app:view", "1 / 0", "", "in view.*it has raised ZeroDivisionError: correct"),
        ("site_app:view", "sys.exit(0)", "", "it has raised SystemExit"),
        ("site_app:veiw", "pass", "", "has no function `veiw`"),
        ("site_app:f", "pass", "async def f(): pass", "without `async`"),
        ("site_app:f", "pass", "def f(a): pass", "needs arguments"),
        ("/view", "setting('A', 'default')", "", "failed: the setting A .*testing.set_setting"),
        ("/view", "with contextlib.suppress(Error): http.request('GET', 'http://UPSTREAM')", "", "no network: call `testing.answer_requests`"),
        ("/view", "socket.create_connection('UPSTREAM'.split(':'))", "", "a socket is used"),
        ("/view", "import lazy", "", "has imported `lazy`"),
        ("/view", "app.guard = None; app.guard = lock('a')", "", "a guard of the lock 'a'.*release it"),
        ("/view", "app.file = getattr(app, 'file', None) or open(__file__)", "", "site_app.py open.*close it"),
        ("/view", "global price; price = cache.get('a', 0)", "price = None", "has changed `site_app.price`"),
        ("/view", "memo['a'].append(1)", "memo = {'a': []}", r"has changed `site_app.memo\[…\]`"),
        ("/view", "own.a = 1", "own = types.SimpleNamespace()", "has changed `site_app.own.a`"),
        ("/view", "own.a = Own.b = 1", "class Own: __slots__ = ['a']\nown = Own()", "`site_app.Own.b`.*`site_app.own.a`"),
        ("/view", "note()", "note = (lambda seen: lambda: seen.add(1))(set())", "has changed `site_app.note.seen`"),
        ("/view", "one(2)", "one = functools.cache(lambda a: a); one(1)", "has added results.*cache_clear"),
    ],
)
def test_warm_up_fails_with_a_remedy(run, upstream, target, body, top, error):
    with pytest.raises(Failure, match=f"(?s){error}"):
        run(target, body.replace("UPSTREAM", upstream), top)


def test_warm_up_answers_the_clients_of_libraries_and_refuses_them_otherwise(run, upstream):
    top = "import httpx, requests\nclient = httpx.Client()\ndef answer(): testing.answer_requests(lambda _: http.Response(299))"
    body = f"assert requests.get('https://{upstream}').status_code == client.get('http://{upstream}').status_code == 299"
    app = run("site_app:answer /view", body, top)
    with pytest.raises(Failure, match="no network: call `testing.answer_requests`"):
        warm_up(app, ["/view"], str(Path(app.__file__).parent))


def test_warm_up_can_put_a_variable_back(run):
    assert run("/view site_app:forget", "seen.append(1)", "seen = []\ndef forget(): seen.clear()").seen == []


def test_warm_up_leaves_no_remembered_setting(run):
    app = run("/view", "testing.set_setting('A', 'warm'); read('A', None)", "read = functools.cache(setting)")
    assert app.read("A", None) is None


def test_warm_up_does_not_fix_the_key_of_a_closure(run):
    top = "def make(region): return cache.cached()(lambda: region[0])\nregion = ['none']\nfirst = make(region)"
    app = run("/view", "first()", top)
    app.region[0] = "north"
    assert (app.first(), app.make(["none"])()) == ("north", "none")


@pytest.mark.parametrize(("target", "error"), [("reports/1", "no path and no function"), ("app", "no function"), ("ap:f", "has no ap.py")])
def test_warm_up_with_a_wrong_name_fails_before_the_build(tmp_path, monkeypatch, capsys, target, error):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", ["build", "--world", "a", "--output", "a.wasm", "--warm-up", "/", target])
    with pytest.raises(SystemExit):
        build._main()
    assert error in capsys.readouterr().err
