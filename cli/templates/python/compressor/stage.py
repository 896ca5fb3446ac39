"""The compression of cache entries: zlib, after the size of the original. Put your own algorithm in its place."""

from __future__ import annotations

import zlib

SIZE = 8


def compress(plain: bytes) -> bytes | None:
    """None for bytes that do not get smaller: they are stored as they are."""
    packed = len(plain).to_bytes(SIZE, "little") + zlib.compress(plain, 6)
    return packed if len(packed) < len(plain) else None


def decompress(packed: bytes, max_size: int) -> bytes:
    size = int.from_bytes(packed[:SIZE], "little")
    # Before memory is allocated: the entry can be damaged, and claim any size.
    if size > max_size:
        raise ValueError(f"the entry has {size} bytes, more than the {max_size} that are allowed")
    unpacking = zlib.decompressobj()
    try:
        plain = unpacking.decompress(packed[SIZE:], size + 1)
    except zlib.error as why:
        raise ValueError(f"the entry is damaged: {why}") from why
    if len(plain) != size or not unpacking.eof or unpacking.unused_data:
        raise ValueError("the entry is damaged")
    return plain
