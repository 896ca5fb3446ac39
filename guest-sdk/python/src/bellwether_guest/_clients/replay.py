"""Lets a client repeat a request whose body can be read only once."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

# Far more than the host takes before it has a connection.
_KEPT_BYTES = 4 << 20


class Replay:
    """A client with a socket connects before it reads the body, so its next attempt has all of it. The host takes the first chunks earlier."""

    def __init__(self, chunks: Iterable[bytes]) -> None:
        self._source = iter(chunks)
        self._kept: list[bytes] = []
        self._size = 0
        self.is_whole = True

    def __iter__(self) -> Iterator[bytes]:
        yield from self._kept
        try:
            for chunk in self._source:
                if self._size > _KEPT_BYTES:
                    self._kept, self.is_whole = [], False
                else:
                    self._kept.append(chunk)
                    self._size += len(chunk)
                yield chunk
        except Exception:
            self.is_whole = False
            raise
