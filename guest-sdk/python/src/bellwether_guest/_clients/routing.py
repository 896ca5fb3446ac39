"""Decides whether a library's request goes through the host, and refuses the options that the host cannot apply."""

from __future__ import annotations

import socket
import sys
from collections.abc import Iterable
from typing import Any

from .. import _exchange, _warming, http
from .._bindings import IN_COMPONENT, Absent
from .._errors import InvalidError
from . import authorities

PROXY = "a proxy: leave it out, and set `HTTPS_PROXY` for the host"
UNVERIFIED = "an unverified certificate or host name, as with `verify=False`: leave that option out, and have the host trust the certificate"
AUTHORITY = "a CA of the guest: leave that option out, and have the host trust the CA"
CERTIFICATE = "a client certificate: leave it out, or send the request to a gateway that has it"
TUNING = "chosen versions, ciphers or checks of TLS: leave these options out"
SOCKET = "a chosen socket, address or server name: leave that option out"

_TLS_1_2, _TLS_1_3 = 0x303, 0x304


def is_answered() -> bool:
    return http._answer is not None or _warming.is_running


def takes(*, is_secure: bool, needs_socket: bool) -> bool:
    """Plain HTTP keeps its socket wherever the host cannot send it. HTTPS has no other way, so it fails with the reason then."""
    return is_answered() or (IN_COMPONENT and (is_secure or not (needs_socket or isinstance(_exchange.outgoing, Absent))))


def has_own_sockets(*functions: object) -> bool:
    """Whether the program has replaced one of these functions of a library, or one of `socket`, as guards against private addresses do."""
    # `functools.wraps` copies the name of the module, but not its globals.
    modules = {getattr(function, "__globals__", {}).get("__name__", "") for function in (*functions, socket.getaddrinfo, socket.create_connection)}
    is_replaced = not {module.partition(".")[0] for module in modules} <= {"urllib3", "http", "socket", __name__.partition(".")[0]}
    return not is_answered() and (is_replaced or socket.socket.connect is not socket.SocketType.connect)


def refuse(obstacle: str | None) -> None:
    if obstacle is not None:
        raise InvalidError(f"the host sends a component's HTTPS requests, and cannot do that with {obstacle}")


def obstacle_in_head(method: str, headers: Iterable[tuple[str, str]], authority: str, default_port: int) -> str | None:
    """The host would drop these headers."""

    def host(text: str) -> str:
        return text.lower().removesuffix(f":{default_port}").rstrip(".")

    for name, value in headers:
        if name.lower() == "host" and host(value) != host(authority):
            return "a header `Host` that differs from the URL: leave the header out"
        if name.lower() == "upgrade":
            return "a header `Upgrade`, as for a WebSocket: send ordinary requests"
    return "the method CONNECT: use another one" if method == "CONNECT" else None


def obstacle_in_context(context: Any, *, is_name_checked: bool = False) -> str | None:
    """The last checks need the stand-in for `_ssl`, so a unit test passes them."""
    if context is None:
        return None
    ssl = sys.modules["ssl"]
    if context.verify_mode == ssl.CERT_NONE or not (is_name_checked or context.check_hostname):
        return UNVERIFIED
    excludes_version = context.options & (ssl.OP_NO_TLSv1_2 | ssl.OP_NO_TLSv1_3)
    if excludes_version or context.verify_flags & ssl.VERIFY_CRL_CHECK_LEAF or limits_versions(context.minimum_version, context.maximum_version):
        return TUNING
    # A context of truststore keeps its settings in another one.
    context = getattr(context, "_ctx", context)
    if authorities.has_own(getattr(context, "given_authorities", ())):
        return AUTHORITY
    if getattr(context, "has_certificate", False):
        return CERTIFICATE
    return TUNING if getattr(context, "has_ciphers", False) else None


def limits_versions(least: int | None, most: int | None) -> bool:
    """The host speaks TLS 1.2 and 1.3. -2 and -1 stand for the oldest and the newest version."""
    return least in (_TLS_1_3, -1) or most not in (None, _TLS_1_3, -1)
