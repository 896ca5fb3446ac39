"""An HTTP handler with reports that are computed once, and counters that any number of processes share."""

from bellwether_guest import Cache, ComputeFailedError, Error, NotAcquiredError, UnavailableError, lock, wsgi
from flask import Flask, Response, abort, request

app = Flask(__name__)
IncomingHandler = wsgi.handler(app)
reports, counters = Cache("reports"), Cache("counters")


def increment(name: str, by: int) -> int:
    with lock(name, wait=10):
        count = counters.get(name, 0, type=int) + by
        counters.set(name, count)
    return count


@app.get("/reports/<id>")
def report(id: str) -> dict[str, object]:
    return reports.get_or_compute(id, lambda: {"id": id, "computation": increment("computations", 1)}, expire=60)


@app.post("/counters/<name>")
def count(name: str) -> dict[str, int]:
    body = request.get_json(force=True, silent=True)
    if not isinstance(body, dict) or type(body.get("by")) is not int or abs(body["by"]) >= 2**31:
        abort(400, 'the body has to be JSON such as {"by": 1}')
    return {"count": increment(name, body["by"])}


@app.get("/large")
def large() -> Response:
    return Response(b"x" * 1_000_000, mimetype="text/plain", headers={"cache-control": "max-age=60"})


@app.errorhandler(UnavailableError)
@app.errorhandler(NotAcquiredError)
@app.errorhandler(ComputeFailedError)
def unavailable(error: Error) -> Response:
    """These errors pass with time. Flask logs all others, and answers with 500."""
    app.logger.error("%s %s failed", request.method, request.path, exc_info=error)
    return Response("the store is unavailable or busy: try again\n", 503, mimetype="text/plain")
