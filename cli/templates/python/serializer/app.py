"""The format of cache entries: MessagePack. Put your own two functions in its place. An exception refuses a value or an entry."""

import msgpack  # type: ignore[import-untyped]
from bellwether_guest import exports


def dumps(value: object) -> bytes:
    return bytes(msgpack.packb(value, default=refuse))


def refuse(part: object) -> None:
    raise TypeError(f"MessagePack cannot hold this {type(part).__name__}")


def loads(stored: bytes) -> object:
    # The keys of a map need not be texts.
    return msgpack.unpackb(stored, strict_map_key=False)


# It also refuses each value that `loads` does not give back.
Serializer = exports.serializer(dumps, loads)
