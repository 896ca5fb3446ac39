"""Takes items of CBOR apart and puts them together, so that each part keeps its bytes."""

from __future__ import annotations

from typing import NamedTuple

from ._classes import MAX_DEPTH

# The major types of CBOR.
UNSIGNED, BYTES, TEXT, ARRAY, MAP, TAG = 0, 2, 3, 4, 5, 6

_NO_LENGTH, _BREAK = 31, 0xFF

# The starts of the tagged items that stand for a map: a `Map` of TypeScript, and an object of Python with one part, such as a dataclass.
_TAGGED_MAPS = (bytes.fromhex("d90103"), bytes.fromhex("d81b82"))


class Item(NamedTuple):
    data: bytes
    # The items of an array, or those of a map by the bytes of their keys. An item without parts changes only as a whole.
    parts: list[Item] | dict[bytes, Item] | None = None
    # What comes before the map in one of `_TAGGED_MAPS`.
    prefix: bytes = b""
    # The container or the dataclass that was encoded as this item.
    source: object = None
    # The dataclass or `TypedDict` that has read this map.
    record: type | None = None
    # The bytes of an item of a list as the function of an update gets it, with its defaults.
    given: bytes = b""

    @property
    def major(self) -> int:
        return self.data[0] >> 5


def parse(data: bytes, start: int = 0, depth: int = 0) -> Item:
    """The well-formed item that begins at `start`. Raises `ValueError` if it is nested too deeply."""
    if depth > MAX_DEPTH:
        raise ValueError("it is nested too deeply")
    major, small = divmod(data[start], 32)
    at = start + 1 + (1 << (small - 24) if 24 <= small < 28 else 0)
    argument = small if small < 24 else int.from_bytes(data[start + 1 : at], "big")
    has_length = small != _NO_LENGTH
    if has_length and major not in (ARRAY, MAP, TAG):
        return Item(data[start : at + argument if major in (BYTES, TEXT) else at])
    count = {MAP: 2 * argument, TAG: 1}.get(major, argument)
    parts: list[Item] = []
    while len(parts) < count if has_length else data[at] != _BREAK:
        parts.append(parse(data, at, depth + 1))
        at += len(parts[-1].data)
    whole = data[start : at if has_length else at + 1]
    if major == MAP:
        return Item(whole, {key.data: item for key, item in zip(parts[::2], parts[1::2])})
    if whole.startswith(_TAGGED_MAPS):
        last = parts[0].parts[-1] if isinstance(parts[0].parts, list) and parts[0].parts else parts[0]
        if last.major == MAP:
            return Item(whole, last.parts, whole[: -len(last.data)])
    return Item(whole, parts if major == ARRAY else None)


def array_of(items: list[Item]) -> Item:
    return Item(head(ARRAY, len(items)) + b"".join([item.data for item in items]), items)


def map_of(items: dict[bytes, Item], prefix: bytes = b"") -> Item:
    return Item(prefix + head(MAP, len(items)) + b"".join([key + item.data for key, item in items.items()]), items, prefix)


def head(major: int, argument: int) -> bytes:
    if argument < 24:
        return bytes([major << 5 | argument])
    power = ((argument.bit_length() - 1) // 8).bit_length()
    return bytes([major << 5 | 24 + power]) + argument.to_bytes(1 << power, "big")
