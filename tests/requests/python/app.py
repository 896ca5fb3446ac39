"""Carries out the orders of `situations.py`, as a plugin or under CPython."""

import json
import sys
from typing import Any

import calls
import httpx
import requests

from bellwether_guest import Error, exports, http

Order = dict[str, Any]


def body_of(order: Order) -> bytes | None:
    return None if order["body"] is None else b"x" * order["body"]


def shown(status: int, body: bytes) -> str:
    return f"{status} {len(body)} bytes" if len(body) > 100 else f"{status} {body.decode()}"


def by_sdk(order: Order) -> str:
    try:
        options = {"headers": order["headers"], "body": body_of(order) or b"", "timeout": order["timeout"]}
        if order["read"] == "all":
            whole = http.request(order["method"], order["url"], **options)
            return shown(whole.status, whole.body)
        reply = http.stream(order["method"], order["url"], **options)
        body = reply.body.read1() if order["read"] == "first" else b""
        if order["read"] != "none":
            reply.close()
        return shown(reply.status, body)
    except Error as why:
        return f"{'timeout' if 'timeout' in str(why) else 'failed'}: {why}"


def by_requests(order: Order) -> str:
    try:
        options = {"headers": order["headers"], "data": body_of(order), "timeout": order["timeout"], "stream": order["read"] != "all"}
        reply = requests.request(order["method"], order["url"], **options)
        body = reply.content if order["read"] == "all" else next(reply.iter_content(None)) if order["read"] == "first" else b""
        if order["read"] != "none":
            reply.close()
        return shown(reply.status_code, body)
    except requests.RequestException as why:
        # After the headers, requests reports a timeout as a ConnectionError.
        return f"{'timeout' if isinstance(why, requests.Timeout) or 'Read timed out' in str(why) else 'failed'}: {why}"


# Nothing gives the connection of an unread reply back to its pool.
CLIENT = httpx.Client(follow_redirects=True, limits=httpx.Limits(max_connections=None))


def by_httpx(order: Order) -> str:
    try:
        request = CLIENT.build_request(order["method"], order["url"], headers=order["headers"], content=body_of(order), timeout=order["timeout"])
        reply = CLIENT.send(request, stream=order["read"] != "all")
        body = reply.content if order["read"] == "all" else next(reply.iter_bytes()) if order["read"] == "first" else b""
        if order["read"] != "none":
            reply.close()
        return shown(reply.status_code, body)
    except httpx.HTTPError as why:
        return f"{'timeout' if isinstance(why, httpx.TimeoutException) else 'failed'}: {why}"


def carry_out(orders: str) -> str:
    clients = {"sdk": by_sdk, "requests": by_requests, "httpx": by_httpx, "calls": calls.evaluate}
    return json.dumps([sorted({clients[order["client"]](order) for _ in range(order["times"])}) for order in json.loads(orders)])


class WitWorld:
    @exports.fallible
    def greet(self, name: str) -> str:
        return carry_out(name)


if __name__ == "__main__":
    print(carry_out(sys.argv[1]))
