"""Recognizes private keys by their content, whatever their files are called."""

from __future__ import annotations

import base64
import re
from pathlib import Path

# A build refuses larger files anyway.
_MAX_BYTES = 64 << 20

_BEGIN = rb"BEGIN [A-Z0-9 ]{0,30}PRIVATE KEY(?: BLOCK)? ?-{4,5}"

# What code and markup put between the lines of a key.
_GAP = rb"""(?:[\s\\"'`,+#*>]|b["']|// |<br ?/?>|&#\w+;){0,200}"""

_FORMS = [
    # PEM and its relatives, also within a text of JSON or Python. Code that only mentions the first line has no data right after it.
    _BEGIN + _GAP + rb"(?:(?:Proc-Type|Version|Comment|Subject|Charset|Hash):(?s:.{0,300}?))?[A-Za-z0-9+/]{40}",
    # Short lines. A placeholder has several words in a line.
    _BEGIN + rb"\s*[A-Za-z0-9+/=]{4,}(?:\r?\n\s*[A-Za-z0-9+/=]+)*\s*-{4,5} ?END",
    rb"PuTTY-User-Key-File-\d: \S+\s+Encryption:",
    rb"AGE-SECRET-KEY-1[A-Z0-9]{58}",
    # A JSON Web Key with its private part.
    rb'"kty"\s*:[^{}]{0,9999}"d"\s*:\s*"',
    rb'"d"\s*:\s*"[^{}]{0,9999}"kty"\s*:',
]

# PKCS #1, #8 and #12, and SEC 1, are sequences that begin with their version. A certificate begins with another sequence.
_DER = rb"(?s)\x30(?:[\x20-\x7f]|\x81.|\x82..)\x02\x01(?:\x00[\x02\x30]|\x01[\x04\x30]|\x03\x30)"

# Encrypted PKCS #8 begins with the identifier of PBES2, and the format of OpenSSH with its name.
_BINARY = re.compile(_DER + rb"|\x30.{1,3}\x30.{1,2}\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0d|openssh-key-v1\x00")

# In one line or wrapped: the body of a PEM file, or a whole file, as Kubernetes has them.
_BASE64 = rb"(?<![A-Za-z0-9+/])[A-Za-z0-9+/]{40}[A-Za-z0-9+/\s]*"


def has_private_key(path: Path) -> bool:
    with path.open("rb") as file:
        return _has_key(file.read(_MAX_BYTES), layers=2)


def _has_key(data: bytes, layers: int) -> bool:
    if _BINARY.match(data):
        return True
    if data.startswith((b"\xff\xfe", b"\xfe\xff")):
        data = data.decode("utf-16", errors="ignore").encode()
    data = re.sub(rb"\\\\{0,7}[rn]", b"\n", data).replace(b"\\/", b"/")
    if any(re.search(form, data) for form in _FORMS):
        return True
    return layers > 0 and any(_has_key(_decode(found[0]), layers - 1) for found in re.finditer(_BASE64, data))


def _decode(text: bytes) -> bytes:
    text = b"".join(text.split())
    # Words that follow the data can give it any length.
    return base64.b64decode(text + b"A" * (-len(text) % 4))
