"""An HTTP handler that responds with an entry. It takes the place of `app.py` in what `bellwether new http` creates."""

from functools import cache as once

from componentize_py_types import Ok
from wit_world import exports
from wit_world.imports import bellwether_sync_types as types
from wit_world.imports import cache
from wit_world.imports.wasi_http_types import (
    Fields,
    IncomingRequest,
    OutgoingBody,
    OutgoingResponse,
    ResponseOutparam,
)

# The head of a text of 24 to 255 bytes in CBOR.
HEAD = 2

OPTIONS = cache.GetOptions(content=None, joined=False, extension=None)


@once
def pages() -> cache.Cache:
    """Opened by the first request of an instance, as the SDK does."""
    stage = cache.Stage_Default()
    return cache.Cache.open("pages", cache.Options(None, types.Expiry_Default(), cache.Herd_Default(), stage, stage, stage, None))


class IncomingHandler(exports.IncomingHandler):
    def handle(self, request: IncomingRequest, response_out: ResponseOutparam) -> None:
        key = (request.path_with_query() or "").removeprefix("/read/")
        [found] = pages().get([key], OPTIONS)
        page = found.value.value if isinstance(found.value, cache.Reading_Hit) else b""
        response = OutgoingResponse(Fields())
        body = response.body()
        ResponseOutparam.set(response_out, Ok(response))
        with body.write() as stream:
            stream.blocking_write_and_flush(page[HEAD:])
        OutgoingBody.finish(body, None)
