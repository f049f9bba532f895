"""An HTTP/2 client connection (RFC 9113) that carries gRPC calls.

grpcio's core has process-wide threads and pollers. Depending on `GRPC_ENABLE_FORK_SUPPORT`, either the child of a
`fork()` hangs in its first call, the parent stalls, or the fork handlers are skipped while a stream is open. A connection
here is one socket and one thread, which a child can simply forget. The `h2` package is not used because it doubles the
CPU time per call.

The I/O thread owns all protocol state. Other threads only queue commands, so they never block or hold a lock, and a
`KeyboardInterrupt` cannot leave a frame half written.
"""

from __future__ import annotations

import contextlib
import select
import ssl
import struct
import threading
import time
from collections import deque
from typing import TYPE_CHECKING, Any

import grpc

from . import _hpack
from ._dial import Tls, dial, socket_pair
from ._listener import UntrustedListenerError
from ._rpc import MAX_MESSAGE_BYTES, CallError, NotSentError, Rpc

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable

#: Received bytes are acknowledged in batches of this size.
WINDOW_UPDATE_BYTES = 1 << 20
# The largest message must fit in addition to the bytes that are not acknowledged yet.
_RECEIVE_WINDOW_BYTES = MAX_MESSAGE_BYTES + 2 * WINDOW_UPDATE_BYTES
# Larger than a TLS record, so that no decrypted bytes stay hidden from `poll`.
_IO_BYTES = 64 << 10
_PING_INTERVAL_SECONDS = 10.0
_MAX_UNANSWERED_PINGS = 2
# The lowest limit that the RFC recommends to servers. Applies until the server's settings arrive.
_ASSUMED_MAX_CALLS = 100
# Stream ids have 31 bits, so a connection is replaced well before they run out.
_MAX_STREAM_ID = 1 << 30

_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_FRAME_HEADER = struct.Struct(">IBI")
_SETTING = struct.Struct(">HI")
_DEFAULT_WINDOW_BYTES, _MAX_FRAME_BYTES, _LOW_31_BITS = 65_535, 16_384, 0x7FFF_FFFF
_DATA, _HEADERS, _RST_STREAM, _SETTINGS, _PING, _GOAWAY, _WINDOW_UPDATE, _CONTINUATION = 0, 1, 3, 4, 6, 7, 8, 9
_END_STREAM, _ACK, _END_HEADERS, _PADDED, _PRIORITY = 1, 1, 4, 8, 32
_HEADER_TABLE_SIZE, _ENABLE_PUSH, _MAX_CONCURRENT_STREAMS, _INITIAL_WINDOW_SIZE = 1, 2, 3, 4
_REFUSED_STREAM, _CANCEL = 7, 8
# gRPC's statuses for RST_STREAM codes. Unlike in gRPC, NO_ERROR, INTERNAL_ERROR and CANCEL are retried as UNAVAILABLE, because
# they can mean that the member behind a proxy has stopped.
_RESET_STATUSES = {
    **dict.fromkeys((1, 3, 4, 6, 9, 10), grpc.StatusCode.INTERNAL),
    11: grpc.StatusCode.RESOURCE_EXHAUSTED,
    12: grpc.StatusCode.PERMISSION_DENIED,
}
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class Connection:
    """A connection that is established in the background. A failed connection fails its calls and is not reused."""

    def __init__(self, address: str, tls: Tls | None, *, sends_token: bool) -> None:
        """Start the I/O thread."""
        self._sends_token = sends_token
        self._failure_code = grpc.StatusCode.UNAVAILABLE
        self.is_usable = True
        self._failure: str | None = None
        self._calls: set[Rpc] = set()
        self._max_calls = _ASSUMED_MAX_CALLS
        self._commands: deque[tuple[Callable[..., None], tuple[Any, ...]]] = deque()
        self._wake_reader, self._wake_writer = socket_pair()
        self._is_sleeping = False
        self._is_established = self._has_settings = False
        self._streams: dict[int, Rpc] = {}
        self._blocked: dict[int, Rpc] = {}
        self._next_stream_id = 1
        self._send_window = self._initial_stream_window = _DEFAULT_WINDOW_BYTES
        self._unacknowledged_bytes = 0
        self._header_block, self._header_flags = b"", 0
        self._input, self._output = b"", bytearray(_PREFACE)
        settings = {_HEADER_TABLE_SIZE: 0, _ENABLE_PUSH: 0, _INITIAL_WINDOW_SIZE: _RECEIVE_WINDOW_BYTES}
        self._write(_SETTINGS, 0, 0, b"".join(_SETTING.pack(*setting) for setting in settings.items()))
        self._write(_WINDOW_UPDATE, 0, 0, _RECEIVE_WINDOW_BYTES.to_bytes(4, "big"))
        threading.Thread(target=self._run, args=(address, tls), name="anneal-io", daemon=True).start()

    def has_capacity(self) -> bool:
        """Return whether the server would accept another call on this connection."""
        return self.is_usable and len(self._calls) < self._max_calls

    def start(self, rpc: Rpc) -> None:
        """Start a call."""
        self._calls.add(rpc)
        self._command(self._open, rpc)
        if self._failure is not None:
            self._fail(rpc, self._failure)

    def send(self, rpc: Rpc, data: bytes | None) -> None:
        """Extend the request of a call. None completes the request."""
        self._command(self._extend, rpc, data)

    def acknowledge(self, rpc: Rpc, size: int) -> None:
        """Allow the server to send `size` more bytes, because the caller has consumed as many."""
        self._command(self._grant, rpc, size)

    def cancel(self, rpc: Rpc) -> None:
        """Cancel a call without notifying its caller. Safe to call from a finalizer."""
        if rpc in self._calls:
            self._calls.discard(rpc)
            self._command(self._reset, rpc)

    def close(self) -> None:
        """Disconnect, and fail the calls in progress."""
        self.is_usable = False
        self._command(self._abort)

    def _command(self, function: Callable[..., None], *arguments: Any) -> None:
        if self._failure is None:
            self._commands.append((function, arguments))
            if self._is_sleeping:
                self._is_sleeping = False
                with contextlib.suppress(OSError):
                    self._wake_writer.send(b"\0")

    def __del__(self) -> None:
        """Close the wake-up sockets. Closing them earlier would race with threads that queue a command."""
        with contextlib.suppress(AttributeError):
            self._wake_reader.close()
            self._wake_writer.close()

    def _run(self, address: str, tls: Tls | None) -> None:
        failure = "the connection was closed"
        try:
            with dial(address, tls, sends_token=self._sends_token) as peer:
                self._serve(peer)
        except UntrustedListenerError as error:
            failure, self._failure_code = str(error), grpc.StatusCode.PERMISSION_DENIED
        except Exception as error:  # noqa: BLE001 - reported to every caller
            failure = str(error) or type(error).__name__
        self.is_usable, self._failure = False, failure
        self._commands.clear()
        for rpc in self._calls.copy():
            self._fail(rpc, failure)

    def _fail(self, rpc: Rpc, reason: str) -> None:
        self._calls.discard(rpc)
        rpc.deliver((CallError if rpc.stream_id else NotSentError)(self._failure_code, reason))

    def _serve(self, peer: socket.socket) -> None:
        poller = select.poll()
        poller.register(self._wake_reader, select.POLLIN)
        # Counting pings instead of seconds tolerates a pause of this process.
        pings, next_ping = 0, time.monotonic() + _PING_INTERVAL_SECONDS
        while self.is_usable or self._calls:
            while self._is_established and self._commands:
                function, arguments = self._commands.popleft()
                function(*arguments)
            if self._output:
                with contextlib.suppress(*_WOULD_BLOCK):
                    del self._output[: peer.send(self._output[:_IO_BYTES])]
            poller.register(peer, select.POLLIN | (select.POLLOUT if self._output else 0))
            self._is_sleeping = True
            events = poller.poll(0 if self._is_established and self._commands else max(next_ping - time.monotonic(), 0) * 1000)
            self._is_sleeping = False
            for descriptor, event in events:
                if descriptor != peer.fileno():
                    self._wake_reader.recv(_IO_BYTES)
                elif event != select.POLLOUT and self._read(peer):
                    pings, next_ping = 0, time.monotonic() + _PING_INTERVAL_SECONDS
            if time.monotonic() >= next_ping:
                if pings == _MAX_UNANSWERED_PINGS:
                    raise ConnectionError("the member stopped responding")
                self._write(_PING, 0, 0, bytes(8))
                pings, next_ping = pings + 1, time.monotonic() + _PING_INTERVAL_SECONDS

    def _abort(self) -> None:
        raise ConnectionError("the client was closed")

    def _write(self, kind: int, flags: int, stream_id: int, payload: bytes | bytearray) -> None:
        self._output += _FRAME_HEADER.pack(len(payload) << 8 | kind, flags, stream_id) + payload

    def _open(self, rpc: Rpc) -> None:
        if rpc not in self._calls:
            return
        if not self.is_usable or len(self._streams) >= self._max_calls:
            self._fail(rpc, "the connection accepts no more calls")
            return
        rpc.stream_id, rpc.send_window = self._next_stream_id, self._initial_stream_window
        self._streams[rpc.stream_id] = rpc
        self._next_stream_id += 2
        if self._next_stream_id > _MAX_STREAM_ID:
            self.is_usable = False
        block = _hpack.DISABLE_DYNAMIC_TABLE + rpc.request_headers if rpc.stream_id == 1 else rpc.request_headers
        for start in range(0, len(block), _MAX_FRAME_BYTES):
            end = start + _MAX_FRAME_BYTES
            self._write(_CONTINUATION if start else _HEADERS, _END_HEADERS if end >= len(block) else 0, rpc.stream_id, block[start:end])
        self._write_request(rpc)

    def _extend(self, rpc: Rpc, data: bytes | None) -> None:
        if rpc.stream_id in self._streams and not rpc.is_request_complete:
            rpc.unsent += data or b""
            rpc.is_request_complete = data is None
            self._write_request(rpc)

    def _write_request(self, rpc: Rpc) -> None:
        """Write as much of the request as flow control allows."""
        while rpc.unsent or (rpc.is_request_complete and not rpc.is_half_closed):
            size = max(min(len(rpc.unsent), rpc.send_window, self._send_window, _MAX_FRAME_BYTES), 0)
            if rpc.unsent and not size:
                self._blocked[rpc.stream_id] = rpc
                return
            rpc.is_half_closed = rpc.is_request_complete and size == len(rpc.unsent)
            self._write(_DATA, _END_STREAM if rpc.is_half_closed else 0, rpc.stream_id, rpc.unsent[:size])
            del rpc.unsent[:size]
            rpc.send_window -= size
            self._send_window -= size

    def _resume_requests(self) -> None:
        blocked, self._blocked = self._blocked, {}
        for rpc in blocked.values():
            self._write_request(rpc)

    def _grant(self, rpc: Rpc, size: int) -> None:
        if rpc.stream_id in self._streams:
            self._write(_WINDOW_UPDATE, 0, rpc.stream_id, size.to_bytes(4, "big"))

    def _reset(self, rpc: Rpc) -> None:
        self._blocked.pop(rpc.stream_id, None)
        if self._streams.pop(rpc.stream_id, None):
            self._write(_RST_STREAM, 0, rpc.stream_id, _CANCEL.to_bytes(4, "big"))

    def _finish(self, rpc: Rpc, error: CallError | None, *, is_stream_closed: bool) -> None:
        if is_stream_closed:
            del self._streams[rpc.stream_id]
        self._reset(rpc)
        self._calls.discard(rpc)
        rpc.deliver(error)

    def _read(self, peer: socket.socket) -> bool:
        """Handle the frames that have arrived, and return whether any bytes were available."""
        try:
            received = peer.recv(_IO_BYTES)
        except _WOULD_BLOCK:
            return False
        if not received:
            raise ConnectionError("the member closed the connection")
        data, offset = self._input + received, 0
        while (start := offset + _FRAME_HEADER.size) <= len(data):
            size_and_kind, flags, stream_id = _FRAME_HEADER.unpack_from(data, offset)
            size, kind = divmod(size_and_kind, 256)
            if size > _MAX_FRAME_BYTES:
                raise ConnectionError("the response is not HTTP/2: check the address, and set ANNEAL_TLS_CA if the member uses TLS")
            if start + size > len(data):
                break
            offset = start + size
            if stream_id & _LOW_31_BITS:
                self._on_stream_frame(kind, flags, self._streams.get(stream_id & _LOW_31_BITS), data[start:offset])
            else:
                self._on_connection_frame(kind, flags, data[start:offset])
        self._input = data[offset:]
        return True

    def _on_connection_frame(self, kind: int, flags: int, payload: bytes) -> None:
        if kind == _PING and not flags & _ACK:
            self._write(_PING, _ACK, 0, payload)
        elif kind == _WINDOW_UPDATE:
            self._send_window += _integer(payload)
            self._resume_requests()
        elif kind == _SETTINGS and flags & _ACK:
            # Calls wait for this acknowledgement, which proves that the server is alive and has disabled the dynamic table.
            self._is_established = True
        elif kind == _SETTINGS:
            self._on_settings(dict(_SETTING.iter_unpack(payload)))
        elif kind == _GOAWAY:
            self.is_usable = False
            for rpc in [rpc for stream_id, rpc in self._streams.items() if stream_id > _integer(payload)]:
                self._finish(rpc, NotSentError(grpc.StatusCode.UNAVAILABLE, "the member is closing the connection"), is_stream_closed=True)
            if code := _integer(payload[4:]):
                raise ConnectionError(f"the connection was closed with HTTP/2 error {code} {payload[8:].decode('latin-1')!r}")

    def _on_settings(self, settings: dict[int, int]) -> None:
        self._max_calls = settings.get(_MAX_CONCURRENT_STREAMS, self._max_calls if self._has_settings else _MAX_STREAM_ID)
        self._has_settings = True
        if not self._max_calls:
            # Otherwise every retry would leave another idle connection open.
            self.is_usable = False
        change = settings.get(_INITIAL_WINDOW_SIZE, self._initial_stream_window) - self._initial_stream_window
        self._initial_stream_window += change
        for rpc in self._streams.values():
            rpc.send_window += change
        self._write(_SETTINGS, _ACK, 0, b"")
        self._resume_requests()

    def _on_stream_frame(self, kind: int, flags: int, rpc: Rpc | None, payload: bytes) -> None:
        if kind == _DATA:
            self._on_data(flags, rpc, payload)
        elif rpc is None:
            return
        elif kind in (_HEADERS, _CONTINUATION):
            self._on_headers(kind, flags, rpc, payload)
        elif kind == _WINDOW_UPDATE:
            rpc.send_window += _integer(payload)
            self._write_request(rpc)
        elif kind == _RST_STREAM:
            code = _integer(payload)
            error = NotSentError if code == _REFUSED_STREAM else CallError
            status = _RESET_STATUSES.get(code, grpc.StatusCode.UNAVAILABLE)
            self._finish(rpc, error(status, f"the stream was reset with HTTP/2 error {code}"), is_stream_closed=True)

    def _on_data(self, flags: int, rpc: Rpc | None, payload: bytes) -> None:
        # The data of cancelled calls also counts against the connection's window.
        self._unacknowledged_bytes += len(payload)
        if self._unacknowledged_bytes >= WINDOW_UPDATE_BYTES:
            self._write(_WINDOW_UPDATE, 0, 0, self._unacknowledged_bytes.to_bytes(4, "big"))
            self._unacknowledged_bytes = 0
        if rpc is None:
            return
        if error := rpc.receive(_unpadded(flags, payload)):
            self._finish(rpc, error, is_stream_closed=False)
        elif flags & _END_STREAM:
            self._finish(rpc, rpc.outcome(), is_stream_closed=rpc.is_half_closed)
        elif flags & _PADDED:
            self._grant(rpc, payload[0] + 1)

    def _on_headers(self, kind: int, flags: int, rpc: Rpc, payload: bytes) -> None:
        if kind == _HEADERS:
            self._header_block, self._header_flags = _unpadded(flags, payload)[5 if flags & _PRIORITY else 0 :], flags
        else:
            self._header_block += payload
        if len(self._header_block) > _hpack.MAX_HEADER_BYTES:
            error = CallError(
                grpc.StatusCode.RESOURCE_EXHAUSTED, f"the response headers exceed the limit of {_hpack.MAX_HEADER_BYTES} bytes"
            )
            self._finish(rpc, error, is_stream_closed=False)
        elif flags & _END_HEADERS:
            rpc.response_headers.update(_hpack.decode(self._header_block))
            if self._header_flags & _END_STREAM:
                self._finish(rpc, rpc.outcome(), is_stream_closed=rpc.is_half_closed)


def _integer(payload: bytes) -> int:
    return int.from_bytes(payload[:4], "big") & _LOW_31_BITS


def _unpadded(flags: int, payload: bytes) -> bytes:
    return payload[1 : len(payload) - payload[0]] if flags & _PADDED else payload
