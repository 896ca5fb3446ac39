"""Recognizes private keys by their content, whatever their files are called."""

from __future__ import annotations

import base64
import re
from pathlib import Path

# A build refuses larger files anyway.
_MAX_BYTES = 64 << 20

_FORMS = [
    # PEM and its relatives, also within a text of JSON or Python. Code that only mentions the first line has no data after it.
    rb"(?s)BEGIN [A-Z0-9 ]{0,30}PRIVATE KEY(?: BLOCK)? ?-{4,5}(?:.{0,300}?[A-Za-z0-9+/]{40}|[\s\\rn]{0,99}\w[\w\s\\+/=]{3,300}-{4,5} ?END)",
    rb"PuTTY-User-Key-File-\d: \S+\s+Encryption:",
    rb"AGE-SECRET-KEY-1[A-Z0-9]{58}",
    # A JSON Web Key with its private part.
    rb'"kty"\s*:[^{}]{0,9999}"d"\s*:\s*"',
    rb'"d"\s*:\s*"[^{}]{0,9999}"kty"\s*:',
]

# PKCS #1, #8 and #12, and SEC 1, are sequences that begin with their version. A certificate begins with another sequence.
_DER = rb"(?s)\x30(?:[\x20-\x7f]|\x81.|\x82..)\x02\x01(?:\x00[\x02\x30]|\x01[\x04\x30]|\x03\x30)"

# PEM in Base64, as in the files of Kubernetes.
_ENCODED_PEM = rb"LS0tLS1CRUdJ(?:[A-Za-z0-9+/]{4})+"


def has_private_key(path: Path) -> bool:
    with path.open("rb") as file:
        data = file.read(_MAX_BYTES)
    if data.startswith((b"\xff\xfe", b"\xfe\xff")):
        data = data.decode("utf-16", errors="ignore").encode()
    texts = [data, *map(base64.b64decode, re.findall(_ENCODED_PEM, data))]
    return bool(re.match(_DER, data)) or any(re.search(form, text) for text in texts for form in _FORMS)
