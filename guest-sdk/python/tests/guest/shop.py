"""An application of Flask that does what passes under pytest, and so has to work in a component."""

import os
import urllib.request
from datetime import datetime
from pathlib import Path
from zoneinfo import ZoneInfo

from cases import cache
from flask import Flask, Response, render_template, request, session

from bellwether_guest import Error, http, lock, setting

app = Flask(__name__)


def configure():
    app.secret_key = setting("SECRET", None)


@app.get("/hello")
def hello():
    session["visits"] = session.get("visits", 0) + 1
    return render_template("hello.html", name=f"<{session['visits']}> at {request.remote_addr}")


@app.post("/upload")
def upload():
    return request.files["photo"].read()


@app.get("/settings")
def settings():
    return [setting(name, None) for name in ("SECRET", "CURRENCY", "REGION", "OTHER")]


@app.get("/modules")
def modules():
    import statistics

    import later
    from jinja2 import meta

    summer = datetime.strptime("1.7.2031", "%d.%m.%Y").replace(tzinfo=ZoneInfo("Europe/Oslo"))
    return [later.NAME, meta.__name__, statistics.mean([1, 3]), "€".encode("cp1252").hex(), summer.isoformat()]


@app.get("/files")
def files():
    here = Path(__file__).parent
    try:
        (here / "later.py").write_text("")
    except OSError as error:
        refusal = error.strerror
    assert os.access("later.py", os.R_OK) and not os.access("later.py", os.W_OK) and not os.access("key.pem", os.F_OK)
    found = [str(path.relative_to(here)) for path in here.rglob("*") if path.is_file() and path.suffix != ".py"]
    return {"found": sorted(found), "relative": Path("static/site.css").read_text(), "size": os.path.getsize("static/site.css"), "write": refusal}


@app.get("/missing/<id>")
@cache.cached()
def missing(id):
    return Response(os.urandom(8).hex(), headers={"X-Id": id}), 404


@app.get("/afterwards")
def afterwards():
    def work():
        with lock("afterwards"):
            cache.set("afterwards", "done")

    response = Response(cache.get("afterwards", "not yet"))
    response.call_on_close(work)
    return response


@app.post("/forward")
def forward():
    if "urllib" in request.args:
        with urllib.request.urlopen(request.args["url"], request.get_data()) as answer:
            return answer.read(), answer.status
    try:
        answer = http.request(
            "POST", request.args["url"], headers={"X-A": "1"}, body=request.get_data(), timeout=request.args.get("timeout", 60, float)
        )
    except Error as error:
        return f"{type(error).__name__}: {error}", 502
    return answer.body, answer.status, {"X-Seen": answer.header("X-Seen")}
