"""Tells a library's default CAs, which stand for the public ones as the host's certificates do, from those that a caller has chosen."""

from __future__ import annotations

import binascii
import functools
import hashlib
import os
import sys
from collections.abc import Iterable

from .._bindings import IN_COMPONENT
from .._report import PACKAGES

# The SHA-256 of one widely used root of each of five public CAs.
_PUBLIC_ROOTS = {
    "8ecde6884f3d87b1125ba31ac3fcb13d7016de7f57cc904fe1cb97c6ae98196e",  # Amazon Root CA 1
    "cb3ccbb76031e5e0138f8dd39a23f9de47ffc35e43c1144cea27d46a5ab1cb5f",  # DigiCert Global Root G2
    "4fa3126d8d3a11d1c4855a4f807cbad6cf919d3a5a88b03bea2c6372d93c40c9",  # GlobalSign Root R46
    "96bcec06264976f37460779acf28c5a7cfe8a3c0aae11a8ffcee05c0bddf08c6",  # ISRG Root X1
    "e793c9b02fd8aa13e21c31228accb08119643b749c898964b1746d46c3d4cbd2",  # USERTrust RSA Certification Authority
}

# A bundle with fewer of them pins the CAs of one service.
_LEAST_ROOTS = 3


def has_own(places: Iterable[object]) -> bool:
    """Each place is a file, a folder, the text of certificates, or nothing."""
    certifi = sys.modules.get("certifi")
    return any(place and not (certifi and str(place) == certifi.where()) and not _is_default(str(place)) for place in places)


@functools.lru_cache(maxsize=16)
def _is_default(path: str) -> bool:
    """Whether it is an installed package's copy of the public CAs. A file of the project is its author's choice, whatever it has."""
    path = os.path.normpath(path)
    if not (path.startswith(f"{PACKAGES}/") if IN_COMPONENT else {"site-packages", "dist-packages"} & set(path.split(os.sep))):
        return False
    try:
        with open(path, "rb") as file:
            certificates = file.read().split(b"-----BEGIN CERTIFICATE-----")[1:]
        roots = {hashlib.sha256(binascii.a2b_base64(text.partition(b"-")[0])).hexdigest() for text in certificates}
    except (OSError, ValueError):
        return False
    return len(roots & _PUBLIC_ROOTS) >= _LEAST_ROOTS
