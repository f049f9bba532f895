"""Opens sockets to members, with TLS and through HTTP proxies. Forked children do not inherit the sockets."""

from __future__ import annotations

import base64
import contextlib
import ipaddress
import os
import socket
import ssl
import threading
import weakref
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import SplitResult, unquote, urlsplit

from anneal._errors import ClusterError
from anneal._fork import after_fork

from ._listener import check_listener

_CONNECT_TIMEOUT_SECONDS = 10.0
_MAX_PROXY_RESPONSE_BYTES = 16 << 10
_SOCKETS: weakref.WeakSet[socket.socket] = weakref.WeakSet()
# Held during a fork, so that the child knows every socket that it inherits.
_LOCK = threading.RLock()
os.register_at_fork(before=lambda: _LOCK.acquire(), after_in_parent=lambda: _LOCK.release())  # noqa: PLW0108 - the lock is replaced


@after_fork
def _close_inherited_sockets() -> None:
    """Close the child's descriptors, which would hide the death of the parent from the member."""
    global _LOCK  # noqa: PLW0603 - reset after a fork
    _LOCK = threading.RLock()
    for inherited in list(_SOCKETS):
        with contextlib.suppress(OSError):
            inherited.close()


@dataclass(frozen=True)
class Tls:
    """The TLS configuration of a client."""

    context: ssl.SSLContext
    pem: tuple[bytes | None, ...] = field(repr=False)
    """The CA certificate, the client's key and the client's certificate."""


def tls_from_environment() -> Tls | None:
    """Load the files that `ANNEAL_TLS_CA`, `ANNEAL_TLS_KEY` and `ANNEAL_TLS_CERT` name."""
    paths = [os.environ.get(f"ANNEAL_TLS_{suffix}") for suffix in ("CA", "KEY", "CERT")]
    ca, key, certificate = paths
    if not ca:
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_alpn_protocols(["h2"])
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    try:
        context.load_verify_locations(ca)
        if certificate:
            context.load_cert_chain(certificate, key or None)
    except OSError as error:
        raise ClusterError(f"cannot load the TLS files {', '.join(filter(None, paths))} (set by ANNEAL_TLS_*): {error}") from error
    return Tls(context, tuple(Path(path).read_bytes() if path else None for path in paths))


def socket_pair() -> tuple[socket.socket, socket.socket]:
    """Return two connected non-blocking sockets."""
    with _LOCK:
        pair = socket.socketpair()
        _SOCKETS.update(pair)
    for end in pair:
        end.settimeout(0)
    return pair


def dial(address: str, tls: Tls | None, *, sends_token: bool) -> socket.socket:
    """Connect to `HOST:PORT` and return a non-blocking socket, on which a token is safe if `sends_token` is set."""
    host, _, port = address.rpartition(":")
    host = host.strip("[]")
    proxy = proxy_for(host)
    connection = _connect(proxy.hostname or "", proxy.port or 443) if proxy else _connect(host, int(port))
    try:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if sends_token and not tls:
            check_listener(connection, address)
        if proxy:
            _open_tunnel(connection, proxy, address)
        if tls:
            with _LOCK:
                connection = tls.context.wrap_socket(connection, server_hostname=host, do_handshake_on_connect=False)
                _SOCKETS.add(connection)
            connection.do_handshake()
    except BaseException:
        connection.close()
        raise
    connection.settimeout(0)
    return connection


def _connect(host: str, port: int) -> socket.socket:
    failure = OSError(f"{host} has no address")
    # A `str` host would import the IDNA codec on this thread, and a concurrent fork would inherit the import lock.
    for family, kind, protocol, _, target in socket.getaddrinfo(host.encode(), port, type=socket.SOCK_STREAM):
        try:
            with contextlib.ExitStack() as cleanup:
                with _LOCK:
                    connection = cleanup.enter_context(socket.socket(family, kind, protocol))
                    _SOCKETS.add(connection)
                connection.settimeout(_CONNECT_TIMEOUT_SECONDS)
                connection.connect(target)
                cleanup.pop_all()
                return connection
        except OSError as error:
            failure = error
    raise failure


def is_loopback(host: str) -> bool:
    """Return whether `host` is a loopback address, or `localhost`."""
    return any(_matches(host, pattern) for pattern in ("localhost", "127.0.0.0/8", "::1"))


def proxy_for(host: str) -> SplitResult | None:
    """Apply the proxy variables that gRPC libraries use. Only `grpc_proxy` applies to loopback addresses."""
    names = ("grpc_proxy",) if is_loopback(host) else ("grpc_proxy", "https_proxy", "http_proxy")
    proxy = urlsplit(next((os.environ[name] for name in names if name in os.environ), ""))
    exceptions = os.environ.get("no_grpc_proxy", os.environ.get("no_proxy", "")).replace(",", " ").split()  # noqa: SIM112 - gRPC uses lower case
    return proxy if proxy.scheme == "http" and not any(_matches(host, pattern) for pattern in exceptions) else None


def _matches(host: str, pattern: str) -> bool:
    try:
        return ipaddress.ip_address(host) in ipaddress.ip_network(pattern, strict=False)
    except ValueError:
        return pattern == "*" or f".{host}".lower().endswith(f".{pattern.lstrip('.')}".lower())


def _open_tunnel(connection: socket.socket, proxy: SplitResult, address: str) -> None:
    credentials = base64.b64encode(unquote(proxy.netloc.rpartition("@")[0]).encode()).decode()
    authorization = f"Proxy-Authorization: Basic {credentials}\r\n" if credentials else ""
    connection.sendall(f"CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n{authorization}\r\n".encode())
    response = b""
    # Read single bytes, because the member's first frame can follow immediately.
    while not response.endswith(b"\r\n\r\n") and len(response) < _MAX_PROXY_RESPONSE_BYTES and (byte := connection.recv(1)):
        response += byte
    status = response.partition(b"\r\n")[0].decode("latin-1")
    if not status.partition(" ")[2].startswith("2"):
        raise ConnectionError(f"the proxy {proxy.hostname} refused the connection: {status}")
