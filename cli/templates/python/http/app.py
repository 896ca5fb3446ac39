"""An HTTP handler with reports that are computed once, and counters and rate limits that any number of processes share."""

import math

from bellwether_guest import Cache, ComputeFailedError, Error, NotAcquiredError, Rate, RateLimiter, UnavailableError, wsgi
from flask import Flask, Response, abort, request

app = Flask(__name__)
IncomingHandler = wsgi.handler(app)
reports, counters = Cache("reports"), Cache("counters")
limiter = RateLimiter("limits", Rate(5, period=60))


@app.get("/reports/<id>")
def report(id: str) -> dict[str, object]:
    return reports.get_or_compute(id, lambda: {"id": id, "computation": counters.increment("computations", 1)}, expire=60)


@app.post("/counters/<name>")
def count(name: str) -> dict[str, int]:
    body = request.get_json(force=True, silent=True)
    if not isinstance(body, dict) or type(body.get("by")) is not int or abs(body["by"]) >= 2**31:
        abort(400, 'the body has to be JSON such as {"by": 1}')
    # `get` and then `set` could lose the write of another request. For other changes than a sum, use `counters.update`.
    return {"count": counters.increment(name, body["by"])}


@app.get("/limited/<user>")
def limited(user: str) -> dict[str, int]:
    decision = limiter.take(user)
    if not decision.allowed:
        # The header Retry-After has whole seconds. Rounding down would have the client return too early.
        abort(429, retry_after=math.ceil(decision.retry_after))
    return {"remaining": decision.remaining}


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
