"""What the program computes, and texts as CBOR, which is what caches store."""


def greeting(name: str) -> str:
    return f"Hello {name}"


def encode(text: str) -> bytes:
    data = text.encode()
    return b"\x7a" + len(data).to_bytes(4, "big") + data


def decode(cbor: bytes) -> str:
    """The length of a text is in the first byte, or in the 1, 2, 4 or 8 bytes after it."""
    if not 0x60 <= cbor[0] <= 0x7B:
        raise ValueError("the cached value is not a text")
    start = 1 if cbor[0] < 0x78 else 1 + (1 << (cbor[0] - 0x78))
    return cbor[start:].decode()
