"""The names of cache entries.

Different entries need different names, so a name begins with the length of the key. Put your own rule in its place.
"""

from bellwether_guest import exports


class Identity:
    @exports.fallible
    def generate(self, cache: str, key: str, content: bytes | None) -> str:
        """`content` is canonical CBOR: equal contents have equal bytes."""
        return f"{len(key)}:{key}{(content or b'').hex()}"
