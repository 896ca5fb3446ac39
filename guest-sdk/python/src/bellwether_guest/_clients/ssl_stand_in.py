"""Stands in for `_ssl`, which the Python of a component lacks, so that the standard library's `ssl` can be imported.

A context only keeps its settings, which `routing` compares with what the host does. It cannot encrypt a socket.
"""

from __future__ import annotations

import os
from typing import Any, NoReturn

# urllib3 warns of any other library, and refuses an older version.
OPENSSL_VERSION, OPENSSL_VERSION_NUMBER = "OpenSSL 3.0.0 (a stand-in without TLS)", 0x3000_0000
OPENSSL_VERSION_INFO = _OPENSSL_API_VERSION = (3, 0, 0, 0, 0)
_DEFAULT_CIPHERS = "DEFAULT"

HAS_SNI = HAS_ALPN = HAS_ECDH = HAS_TLSv1_2 = HAS_TLSv1_3 = True
HAS_NPN = HAS_PSK = HAS_PHA = HAS_SSLv2 = HAS_SSLv3 = HAS_TLSv1 = HAS_TLSv1_1 = False

CERT_NONE, CERT_OPTIONAL, CERT_REQUIRED = range(3)
PROTOCOL_TLS, PROTOCOL_TLSv1, PROTOCOL_TLSv1_1, PROTOCOL_TLSv1_2, PROTOCOL_TLS_CLIENT, PROTOCOL_TLS_SERVER = 2, 3, 4, 5, 16, 17
PROTO_MINIMUM_SUPPORTED, PROTO_MAXIMUM_SUPPORTED = -2, -1
PROTO_SSLv3, PROTO_TLSv1, PROTO_TLSv1_1, PROTO_TLSv1_2, PROTO_TLSv1_3 = range(0x300, 0x305)
SSL_ERROR_SSL, SSL_ERROR_WANT_READ, SSL_ERROR_WANT_WRITE, SSL_ERROR_WANT_X509_LOOKUP = range(1, 5)
SSL_ERROR_SYSCALL, SSL_ERROR_ZERO_RETURN, SSL_ERROR_WANT_CONNECT, SSL_ERROR_EOF = range(5, 9)
SSL_ERROR_INVALID_ERROR_CODE = 10
ALERT_DESCRIPTION_CLOSE_NOTIFY, ALERT_DESCRIPTION_HANDSHAKE_FAILURE, ALERT_DESCRIPTION_INTERNAL_ERROR = 0, 40, 80
VERIFY_DEFAULT, VERIFY_CRL_CHECK_LEAF, VERIFY_CRL_CHECK_CHAIN, VERIFY_X509_STRICT, VERIFY_ALLOW_PROXY_CERTS = 0, 4, 12, 32, 64
VERIFY_X509_TRUSTED_FIRST, VERIFY_X509_PARTIAL_CHAIN = 1 << 15, 1 << 19
OP_NO_SSLv2 = OP_SINGLE_DH_USE = OP_SINGLE_ECDH_USE = 0
OP_NO_SSLv3, OP_NO_TLSv1, OP_NO_TLSv1_2, OP_NO_TLSv1_1, OP_NO_TLSv1_3, OP_NO_RENEGOTIATION = (1 << bit for bit in range(25, 31))
OP_ALL, OP_LEGACY_SERVER_CONNECT, OP_ENABLE_KTLS, OP_IGNORE_UNEXPECTED_EOF, OP_NO_TICKET = 0x8000_0050, 1 << 2, 1 << 3, 1 << 7, 1 << 14
OP_NO_COMPRESSION, OP_ENABLE_MIDDLEBOX_COMPAT, OP_CIPHER_SERVER_PREFERENCE = 1 << 17, 1 << 20, 1 << 22
HOSTFLAG_NEVER_CHECK_SUBJECT = 32
ENCODING_PEM, ENCODING_DER = 1, 2


class SSLError(OSError):
    __module__ = "ssl"
    library = reason = None

    def __str__(self) -> str:
        return self.strerror or super().__str__()


class SSLCertVerificationError(SSLError, ValueError): ...


class SSLEOFError(SSLError): ...


class SSLSyscallError(SSLError): ...


class SSLWantReadError(SSLError): ...


class SSLWantWriteError(SSLError): ...


class SSLZeroReturnError(SSLError): ...


class SSLSession: ...


def _refuse(*_: object, **__: object) -> NoReturn:
    raise SSLError(SSL_ERROR_SSL, "a component has no TLS on sockets: connect without TLS, or send HTTPS by requests, httpx or `urlopen`")


class MemoryBIO:
    __init__ = _refuse


def _setting(name: str, default: object) -> Any:
    """`ssl.SSLContext` has a property of the same name, which calls this one."""
    return property(lambda self: vars(self).get(name, default), lambda self, value: vars(self).update({name: value}))


class _SSLContext:
    protocol = _setting("protocol", PROTOCOL_TLS)
    options = _setting("options", OP_ALL | OP_NO_SSLv3 | OP_NO_COMPRESSION)
    verify_mode = _setting("verify_mode", CERT_NONE)
    verify_flags = _setting("verify_flags", VERIFY_X509_TRUSTED_FIRST)
    minimum_version = _setting("minimum_version", PROTO_TLSv1_2)
    maximum_version = _setting("maximum_version", PROTO_MAXIMUM_SUPPORTED)
    _msg_callback = _setting("_msg_callback", None)
    keylog_filename = sni_callback = None
    post_handshake_auth = False
    security_level = num_tickets = 2
    _host_flags = 0

    # What the methods were given. A context of OpenSSL does not tell.
    given_authorities: tuple[object, ...] = ()
    has_certificate = has_ciphers = False

    def __new__(cls, protocol: int = PROTOCOL_TLS, *_: object, **__: object) -> Any:
        self = super().__new__(cls)
        vars(self)["protocol"] = protocol
        _SSLContext.check_hostname.fset(self, protocol == PROTOCOL_TLS_CLIENT)  # type: ignore[attr-defined]
        return self

    @property
    def check_hostname(self) -> bool:
        return bool(vars(self)["check_hostname"])

    @check_hostname.setter
    def check_hostname(self, checks: bool) -> None:
        vars(self)["check_hostname"] = checks
        if checks and not vars(self).get("verify_mode"):
            vars(self)["verify_mode"] = CERT_REQUIRED

    def load_verify_locations(self, cafile: object = None, capath: object = None, cadata: object = None) -> None:
        self.given_authorities += (cafile, capath, cadata)

    def load_cert_chain(self, certfile: object, keyfile: object = None, password: object = None) -> None:
        self.has_certificate = True

    def set_ciphers(self, ciphers: str) -> None:
        self.has_ciphers = True

    set_ecdh_curve = load_dh_params = set_ciphers

    def set_default_verify_paths(self) -> None:
        """The host has its own trusted certificates."""

    def _set_alpn_protocols(self, protocols: bytes) -> None:
        """The host chooses the version of HTTP."""

    def cert_store_stats(self) -> dict[str, int]:
        return {"x509": 0, "crl": 0, "x509_ca": 0}

    def get_ca_certs(self, binary_form: bool = False) -> list[Any]:
        return []

    def get_ciphers(self) -> list[Any]:
        return []

    _wrap_socket = _wrap_bio = _refuse


def txt2obj(txt: str, name: bool = False) -> tuple[int, str, str, str]:
    """`ssl.Purpose` asks for these two."""
    if txt == "1.3.6.1.5.5.7.3.1":
        return 129, "serverAuth", "TLS Web Server Authentication", txt
    if txt == "1.3.6.1.5.5.7.3.2":
        return 130, "clientAuth", "TLS Web Client Authentication", txt
    _refuse()


def get_default_verify_paths() -> tuple[str, str, str, str]:
    return "SSL_CERT_FILE", "", "SSL_CERT_DIR", ""


def RAND_status() -> bool:
    return True


nid2obj = RAND_add = _refuse
RAND_bytes = os.urandom
