"""Worker streams on grpcio, whose native threads answer a member's pings even while a step holds the GIL.

A member disconnects a worker that leaves a ping unanswered for ten seconds, and can then assign the worker's steps to
another worker. A forked child never uses or finalizes the grpcio objects that it inherits.
"""

from __future__ import annotations

import contextlib
import ctypes
import functools
import os
import socket
import sys
import weakref
from typing import TYPE_CHECKING, Any

import grpc

from anneal._fork import after_fork, is_forked
from anneal._wire import response_class

from ._dial import dial, proxy_for
from ._listener import Address, canonical_address
from ._rpc import MAX_MESSAGE_BYTES

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from ._dial import Tls

_OPTIONS = [
    ("grpc.max_receive_message_length", MAX_MESSAGE_BYTES),
    ("grpc.keepalive_time_ms", 10_000),
    # A shared subchannel would carry its backoff, which grows to two minutes, from one reconnection to the next.
    ("grpc.use_local_subchannel_pool", 1),
]
_FORK_SUPPORT = "GRPC_ENABLE_FORK_SUPPORT"
_SOCKADDR_IN_BYTES, _SOCKADDR_IN6_BYTES = 16, 28
_getpeername = ctypes.CDLL(None).getpeername
# Each call, with the addresses of its member.
_CALLS: weakref.WeakKeyDictionary[Any, set[Address]] = weakref.WeakKeyDictionary()


@after_fork
def _leak_inherited_calls() -> None:
    """Prevent the calls' finalizers from running, because they would cancel the parent's streams over the shared sockets."""
    for call in list(_CALLS):
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(call))


@after_fork
def _release_inherited_sockets() -> None:
    """Give up the child's descriptors of the calls' sockets, which would hide the death of the parent from the member."""
    members = {address for addresses in _CALLS.values() for address in addresses}
    _CALLS.clear()
    if not members:
        return
    with contextlib.suppress(OSError), open(os.devnull, "rb") as null:  # noqa: PTH123 - a device
        # grpcio does not reveal its sockets.
        for descriptor in map(int, os.listdir("/dev/fd")):  # noqa: PTH208 - the names are numbers
            if _peer_of(descriptor) in members:
                # The number stays in use, because grpcio's objects still refer to it.
                os.dup2(null.fileno(), descriptor, inheritable=False)


def _peer_of(descriptor: int) -> Address | None:
    """Return the peer of an IP socket. A `socket.socket` could change the blocking mode, which the parent shares."""
    peer, size = ctypes.create_string_buffer(128), ctypes.c_uint32(128)
    if _getpeername(descriptor, peer, ctypes.byref(size)) != 0:
        return None
    ip = {_SOCKADDR_IN_BYTES: peer.raw[4:8], _SOCKADDR_IN6_BYTES: peer.raw[8:24]}.get(size.value)
    return canonical_address(ip, int.from_bytes(peer.raw[2:4], "big")) if ip else None


def _resolve(address: str) -> set[Address]:
    host, _, port = address.rpartition(":")
    try:
        found = socket.getaddrinfo(host.strip("[]").encode(), port, type=socket.SOCK_STREAM)
    except OSError:
        return set()
    return {canonical_address(str(target[0]), int(target[1])) for *_, target in found}


def is_safe() -> bool:
    """Return whether this process can use grpcio. With grpcio's fork support enabled, an open stream stalls every fork."""
    # grpcio's blocking calls would stop all green threads.
    if "gevent.monkey" in sys.modules or "eventlet" in sys.modules:
        return False
    return not is_forked() and os.environ.get(_FORK_SUPPORT, "0").lower() in ("0", "false")


@functools.cache
def _disable_fork_handlers() -> None:
    """Initialize grpcio's native core without fork handlers, which it installs unless the variable is set.

    The handlers stop the core's threads for every fork, and start them in the child, which shares the parent's sockets.
    """
    if _FORK_SUPPORT in os.environ:
        return
    os.environ[_FORK_SUPPORT] = "0"
    try:
        # The core reads its settings once, for the first channel. A channel without calls never connects.
        grpc.insecure_channel("127.0.0.1:0").close()
    finally:
        os.environ.pop(_FORK_SUPPORT, None)


def target_for_token(address: str) -> str | None:
    """Return the address at which grpcio may send a token without TLS, or None if no trusted listener is there.

    grpcio does not reveal its socket, so a separate connection is checked. The result is that connection's IP address,
    because grpcio could resolve `localhost` to another one.
    """
    try:
        with dial(address, None, sends_token=True) as connection:
            ip, port = connection.getpeername()[:2]
    except OSError:
        return None
    if proxy_for(address.rpartition(":")[0].strip("[]")):
        return address
    return f"[{ip}]:{port}" if ":" in ip else f"{ip}:{port}"


def open_stream(address: str, tls: Tls | None, metadata: Sequence[tuple[str, str]], method: str, requests: Iterable[Any]) -> Any:
    """Open a bidirectional stream on a connection that lives as long as the stream."""
    _disable_fork_handlers()
    # By itself, grpcio would apply `http_proxy` to loopback addresses too.
    uses_proxy = proxy_for(address.rpartition(":")[0].strip("[]")) is not None
    options = [*_OPTIONS, ("grpc.enable_http_proxy", int(uses_proxy))]
    if tls:
        channel = grpc.secure_channel(address, grpc.ssl_channel_credentials(*tls.pem), options)
    else:
        channel = grpc.insecure_channel(address, options)
    start: Any = channel.stream_stream(method, lambda message: message.SerializeToString(), response_class(method).FromString)
    # A connection to a proxy may belong to the application.
    members = set() if uses_proxy else _resolve(address)
    call = start(iter(requests), metadata=metadata)
    _CALLS[call] = members
    return call
