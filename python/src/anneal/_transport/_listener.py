"""Checks which Unix user would receive a token that is sent to a loopback address without TLS.

Any local user can bind the port of a member that is down. The kernel's socket tables tell who owns the other end of a
connection. Only Linux has these tables, so other systems go unchecked.
"""

from __future__ import annotations

import contextlib
import ipaddress
import os
import pwd
import sys
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import socket

Address = tuple[ipaddress.IPv4Address | ipaddress.IPv6Address, int]

# Belongs to the user of the packaged service. Only root can create it.
_SERVICE_DIRECTORY = Path("/var/lib/anneal")
_TABLES = Path("/proc/net")
_LISTENING = "0A"


class UntrustedListenerError(ConnectionError):
    """The other end of a connection belongs to a user who must not receive the token, or cannot be checked."""


def check_listener(connection: socket.socket, address: str) -> None:
    """Raise `UntrustedListenerError` if `connection` leads to a loopback address of an untrusted user."""
    server, client = canonical_address(*connection.getpeername()[:2]), canonical_address(*connection.getsockname()[:2])
    if not server[0].is_loopback or sys.platform != "linux":
        return
    try:
        tables = (_TABLES / "tcp").read_bytes().decode()
        # This table is missing if IPv6 is disabled.
        with contextlib.suppress(FileNotFoundError):
            tables += (_TABLES / "tcp6").read_bytes().decode()
    except (FileNotFoundError, PermissionError) as error:
        raise UntrustedListenerError(
            f"the token was not sent, because {address} has no TLS and /proc/net, which names its owner, cannot be "
            f"read: {error}; mount /proc, or use TLS"
        ) from error
    if untrusted := _owners(tables, server, client) - _trusted_users():
        user = min(untrusted)
        raise UntrustedListenerError(
            f"the token was not sent, because {address} has no TLS and belongs to the Unix user with id {user}: "
            f"if that user runs the member, set ANNEAL_MEMBER_USER={user}"
        )


def _trusted_users() -> set[int]:
    users = {0, os.geteuid()}
    with contextlib.suppress(OSError):
        users.add(_SERVICE_DIRECTORY.stat().st_uid)
    for name in filter(None, map(str.strip, os.environ.get("ANNEAL_MEMBER_USER", "").split(","))):
        with contextlib.suppress(KeyError):
            users.add(int(name) if name.isdecimal() else pwd.getpwnam(name).pw_uid)
    return users


def _owners(tables: str, server: Address, client: Address) -> set[int]:
    """Return the users who can read what `client` sends to `server`, or nobody if the firewall forwards the port."""
    listeners = set()
    for line in tables.splitlines():
        _, local, remote, state, _, _, _, user, _, inode, *_ = line.split()
        if not local.endswith(f":{server[1]:04X}"):
            continue
        own = _parse(local)
        # The kernel may report a socket that no process holds as root's.
        if inode != "0" and (own, _parse(remote)) == (server, client):
            return {int(user)}
        if state == _LISTENING and (own == server or own[0].is_unspecified):
            listeners.add(int(user))
    # Nobody has accepted the connection yet. A table lists its listeners first, so a listener that has accepted it and
    # closed in the meantime would have been found above.
    return listeners


def _parse(text: str) -> Address:
    """Parse `IP:PORT` in hexadecimal, where each four bytes of `IP` are a native-endian integer."""
    ip, _, port = text.partition(":")
    octets = b"".join(int(ip[start : start + 8], 16).to_bytes(4, sys.byteorder) for start in range(0, len(ip), 8))
    return canonical_address(octets, int(port, 16))


def canonical_address(host: str | bytes, port: int) -> Address:
    """Undo the IPv6 form in which a dual-stack socket shows an IPv4 address."""
    ip = ipaddress.ip_address(host)
    return getattr(ip, "ipv4_mapped", None) or ip, port
