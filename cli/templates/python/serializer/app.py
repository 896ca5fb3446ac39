"""The format of cache entries: JSON. Put your own two functions in its place. An exception refuses a value or an entry.

Bytes, and maps whose keys are no texts, become objects with one key that begins with `$`. A component has `json` as compiled code.
Packages with code in C, such as msgpack, run as plain Python there, and take ten times as long.
"""

import base64
import json
from typing import Any

from bellwether_guest import exports


def dumps(value: object) -> bytes:
    return json.dumps(pack(value), ensure_ascii=False, separators=(",", ":")).encode()


def loads(stored: bytes) -> object:
    return json.loads(stored.decode(), object_hook=unpack if b'{"$' in stored else None)


def pack(value: object) -> object:
    if isinstance(value, bytes):
        return {"$bytes": base64.b64encode(value).decode()}
    if isinstance(value, list):
        return [pack(item) for item in value]
    if not isinstance(value, dict):
        return value
    if all(isinstance(key, str) for key in value) and value.keys().isdisjoint(("$bytes", "$map")):
        return {key: pack(item) for key, item in value.items()}
    return {"$map": [[pack(key), pack(item)] for key, item in value.items()]}


def unpack(fields: dict[str, Any]) -> object:
    if "$bytes" in fields:
        return base64.b64decode(fields["$bytes"], validate=True)
    return dict(fields["$map"]) if "$map" in fields else fields


# It also refuses each value that `loads` does not give back.
Serializer = exports.serializer(dumps, loads)
