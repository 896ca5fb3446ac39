"""Has `urllib.request.urlopen` send its requests through the host, because the Python of a component has no TLS."""

from __future__ import annotations

import io
import urllib.request
from http.client import HTTPMessage, responses
from typing import Any
from urllib.error import URLError
from urllib.response import addinfourl

from . import http
from ._bindings import Absent
from ._errors import Error


def install() -> None:
    """In a world without outgoing requests, plain HTTP still works over sockets. The host applies its own proxies."""
    if not isinstance(http._outgoing, Absent) and vars(urllib.request)["_opener"] is None:
        urllib.request.install_opener(urllib.request.build_opener(_Handler, urllib.request.ProxyHandler({})))


class _Handler(urllib.request.HTTPHandler):
    def http_open(self, req: Any) -> Any:
        body = req.data.read() if hasattr(req.data, "read") else req.data or b""
        body = bytes(body) if isinstance(body, (bytes, bytearray, memoryview)) else b"".join(body)
        timeout: dict[str, Any] = {"timeout": req.timeout} if isinstance(req.timeout, (int, float)) else {}
        try:
            response = http.request(req.get_method(), req.full_url, headers=req.header_items(), body=body, **timeout)
        except Error as error:
            raise URLError(error) from error
        headers = HTTPMessage()
        for name, value in response.headers:
            headers[name] = value
        result: Any = addinfourl(io.BytesIO(response.body), headers, req.full_url, response.status)
        result.msg = result.reason = responses.get(response.status, "")
        return result

    https_open = http_open
    https_request = urllib.request.HTTPHandler.http_request
