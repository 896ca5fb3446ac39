"""The format of cache entries: MessagePack. Put your own two functions in its place. An exception refuses a value or an entry."""

import msgpack  # type: ignore[import-untyped]
from bellwether_guest import exports


def dumps(value: object) -> bytes:
    return bytes(msgpack.packb(value))


def loads(stored: bytes) -> object:
    # The keys of a map need not be texts.
    return msgpack.unpackb(stored, strict_map_key=False)


Serializer = exports.serializer(dumps, loads)
