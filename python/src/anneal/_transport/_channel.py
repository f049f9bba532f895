"""gRPC calls to one member, which threads can wait for and coroutines can await."""

from __future__ import annotations

import asyncio
import contextlib
import os
import queue
import threading
import time
from typing import TYPE_CHECKING, Any

import grpc

from anneal._wire import response_class

from . import _hpack
from ._http2 import WINDOW_UPDATE_BYTES, Connection
from ._rpc import PREFIX_BYTES, CallError, Rpc, encode_message

if TYPE_CHECKING:
    from collections.abc import Sequence

    from ._dial import Tls


class Channel:
    """The connections of this process to one member. A single connection suffices unless the server limits concurrent calls."""

    def __init__(self, address: str, tls: Tls | None, metadata: Sequence[tuple[str, str]]) -> None:
        """Create a channel that connects on first use."""
        self._address, self._tls, self._metadata = address, tls, metadata
        self._headers: dict[str, bytes] = {}
        self._connections: list[Connection] = []
        self._lock = threading.Lock()

    def call(self, method: str, requests: Sequence[Any], seconds: float | None, *, is_request_complete: bool = True) -> Stream:
        """Start a call that lasts at most `seconds`, without blocking."""
        rpc = Rpc(self._request_headers(method), b"".join(map(encode_message, requests)), is_request_complete=is_request_complete)
        connection = self._connection()
        stream = Stream(connection, rpc, response_class(method), seconds)
        connection.start(rpc)
        return stream

    def close(self) -> None:
        """Close the connections."""
        for connection in self._connections:
            connection.close()
        self._connections = []

    __del__ = close

    def _request_headers(self, method: str) -> bytes:
        if method not in self._headers:
            target = {":method": "POST", ":scheme": "https" if self._tls else "http", ":path": method, ":authority": self._address}
            self._headers[method] = _hpack.encode(
                [*target.items(), ("te", "trailers"), ("content-type", "application/grpc"), *self._metadata]
            )
        return self._headers[method]

    def _connection(self) -> Connection:
        with self._lock:
            for connection in self._connections:
                if connection.has_capacity():
                    return connection
            connection = Connection(self._address, self._tls, sends_token=bool(self._metadata))
            self._connections = [*(other for other in self._connections if other.is_usable), connection]
            return connection


class Stream:
    """The responses of a call, for `for` or `async for`. Iteration raises `grpc.RpcError` if the call fails."""

    def __init__(self, connection: Connection, rpc: Rpc, response: Any, seconds: float | None) -> None:
        """Wrap a call whose responses have the protobuf class `response`."""
        self._connection, self._rpc, self._response = connection, rpc, response
        self._deadline = None if seconds is None else time.monotonic() + seconds
        self._consumed_bytes = 0
        self._has_ended = False
        self._pid = os.getpid()

    def put(self, message: Any, /) -> None:
        """Queue a request without blocking. None ends the request stream."""
        self._connection.send(self._rpc, None if message is None else encode_message(message))

    def cancel(self) -> None:
        """Cancel the call, from any thread."""
        self._connection.cancel(self._rpc)
        self._rpc.deliver(CallError(grpc.StatusCode.CANCELLED, "the call was cancelled"))

    def __del__(self) -> None:
        """Cancel an abandoned call."""
        self._connection.cancel(self._rpc)

    def __iter__(self) -> Stream:
        """Iterate over the responses."""
        return self

    def __next__(self) -> Any:
        """Block until the next response arrives."""
        while not self._has_ended:
            try:
                item = self._rpc.inbox.get(timeout=self._seconds_left())
            except queue.Empty:
                continue
            if (response := self._consume(item)) is not None:
                return response
        raise StopIteration

    def __aiter__(self) -> Stream:
        """Iterate over the responses without blocking the event loop."""
        return self

    async def __anext__(self) -> Any:
        """Await the next response."""
        while not self._has_ended:
            seconds = self._seconds_left()
            if self._rpc.inbox.empty():
                await self._await_delivery(seconds)
            elif (response := self._consume(self._rpc.inbox.get())) is not None:
                return response
        raise StopAsyncIteration

    async def _await_delivery(self, seconds: float | None) -> None:
        loop, delivered = asyncio.get_running_loop(), asyncio.Event()

        def notify() -> None:
            # The loop may have been closed without cancelling its tasks.
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(delivered.set)

        timer = None if seconds is None else loop.call_later(seconds, delivered.set)
        self._rpc.notify = notify
        try:
            if self._rpc.inbox.empty():
                await delivered.wait()
        finally:
            self._rpc.notify = None
            if timer:
                timer.cancel()

    def _seconds_left(self) -> float | None:
        """Return the time for which the caller may wait, or raise an error if waiting is pointless."""
        if os.getpid() != self._pid:
            raise CallError(grpc.StatusCode.UNAVAILABLE, "the call was started before fork(), and continues only in the parent")
        if self._deadline is None:
            return None
        seconds = self._deadline - time.monotonic()
        if seconds > 0:
            return min(seconds, threading.TIMEOUT_MAX)
        self._connection.cancel(self._rpc)
        if self._rpc.inbox.empty():
            raise CallError(grpc.StatusCode.DEADLINE_EXCEEDED, "the member did not respond in time")
        return 0

    def _consume(self, item: bytes | CallError | None) -> Any:
        if not isinstance(item, bytes):
            self._has_ended = True
            if item:
                raise item
            return None
        self._consumed_bytes += PREFIX_BYTES + len(item)
        if self._consumed_bytes >= WINDOW_UPDATE_BYTES:
            self._connection.acknowledge(self._rpc, self._consumed_bytes)
            self._consumed_bytes = 0
        return self._response.FromString(item)
