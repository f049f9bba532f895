"""The state of one gRPC call, shared between its caller and the I/O thread of its connection."""

from __future__ import annotations

import base64
import queue
from typing import TYPE_CHECKING, Any, Protocol
from urllib.parse import unquote

import grpc

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

MAX_MESSAGE_BYTES = 64 << 20
#: A message starts with a compression flag and its length.
PREFIX_BYTES = 5
_CODES = {str(code.value[0]): code for code in grpc.StatusCode}
# For responses of a proxy, which carry no gRPC status.
_HTTP_CODES = {
    "400": grpc.StatusCode.INTERNAL,
    "401": grpc.StatusCode.UNAUTHENTICATED,
    "403": grpc.StatusCode.PERMISSION_DENIED,
    "404": grpc.StatusCode.UNIMPLEMENTED,
    **dict.fromkeys(("429", "502", "503", "504"), grpc.StatusCode.UNAVAILABLE),
}


class Outbox(Protocol):
    """The sending half of a stream."""

    def put(self, message: Any, /) -> None:
        """Queue a message without blocking. None ends the request stream."""


class CallError(grpc.RpcError):
    """A failed call, with the interface of grpcio's errors."""

    def __init__(self, code: grpc.StatusCode, details: str, trailers: Mapping[str, str] | None = None) -> None:
        """Store the status and the trailers of the call."""
        super().__init__(code, details)
        self._code, self._details, self._trailers = code, details, trailers or {}

    def __str__(self) -> str:
        """Format the status."""
        return f"{self._code.name}: {self._details}"

    def code(self) -> grpc.StatusCode:
        """Return the status code."""
        return self._code

    def details(self) -> str:
        """Return the status message."""
        return self._details

    def trailing_metadata(self) -> Any:
        """Return the trailers as pairs, with binary values decoded."""
        return tuple((name, base64.b64decode(value + "==") if name.endswith("-bin") else value) for name, value in self._trailers.items())


class NotSentError(CallError):
    """The member has certainly not processed the request, which is therefore safe to send again."""


def encode_message(message: Any) -> bytes:
    """Serialize a protobuf message with its gRPC prefix."""
    data: bytes = message.SerializeToString()
    return len(data).to_bytes(PREFIX_BYTES, "big") + data


class Rpc:
    """A call in progress. The caller reads `inbox` and sets `notify`; only the I/O thread changes the other fields."""

    def __init__(self, headers: bytes, body: bytes, *, is_request_complete: bool) -> None:
        """Prepare a call whose request starts with `body`."""
        self.request_headers = headers
        self.unsent = bytearray(body)
        self.is_request_complete = is_request_complete
        self.is_half_closed = False
        self.stream_id = 0
        self.send_window = 0
        self.response_headers: dict[str, str] = {}
        self.inbox: queue.SimpleQueue[bytes | CallError | None] = queue.SimpleQueue()
        """The responses, followed by an error or None. The stream's flow control window limits the size."""
        self.notify: Callable[[], None] | None = None
        self._partial = bytearray()

    def deliver(self, item: bytes | CallError | None) -> None:
        """Pass an item to the caller."""
        self.inbox.put(item)
        if notify := self.notify:
            notify()

    def receive(self, data: bytes) -> CallError | None:
        """Deliver the messages that `data` completes, or return the reason to abort the call."""
        if self.response_headers.get(":status") != "200":
            return self.outcome()
        if not (content_type := self.response_headers.get("content-type", "")).startswith("application/grpc"):
            return CallError(grpc.StatusCode.UNKNOWN, f"expected a gRPC response, but received {content_type!r}: check the address")
        partial = self._partial
        partial += data
        while len(partial) >= PREFIX_BYTES:
            if partial[0]:
                return CallError(grpc.StatusCode.INTERNAL, "the response is compressed, which this client did not request")
            size = int.from_bytes(partial[:PREFIX_BYTES], "big")
            if size > MAX_MESSAGE_BYTES:
                return CallError(grpc.StatusCode.RESOURCE_EXHAUSTED, f"a response exceeds the limit of {MAX_MESSAGE_BYTES} bytes")
            end = PREFIX_BYTES + size
            if len(partial) < end:
                break
            self.deliver(bytes(partial[PREFIX_BYTES:end]))
            del partial[:end]
        return None

    def outcome(self) -> CallError | None:
        """Return the error of a call whose response has ended, or None if the call succeeded."""
        headers = self.response_headers
        status = headers.get("grpc-status")
        if status == "0":
            return CallError(grpc.StatusCode.INTERNAL, "the response is truncated") if self._partial else None
        if status is None:
            http_status = headers.get(":status", "")
            return CallError(_HTTP_CODES.get(http_status, grpc.StatusCode.UNKNOWN), f"HTTP status {http_status} without a gRPC status")
        return CallError(_CODES.get(status, grpc.StatusCode.UNKNOWN), unquote(headers.get("grpc-message", "")), headers)
