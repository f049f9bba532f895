"""gRPC client for a configured cluster, or for an embedded member that stores its state in the user's state directory."""

from __future__ import annotations

import asyncio
import contextlib
import difflib
import functools
import logging
import os
import queue
import re
import threading
import time
import weakref
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import grpc

from . import _embedded
from ._errors import ClusterError
from ._fork import after_fork
from ._transport import _native_stream
from ._transport._channel import Channel, Stream
from ._transport._dial import is_loopback, tls_from_environment
from ._transport._rpc import CallError, NotSentError, Outbox
from ._wire import api

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

_RETRY_TIMEOUT_SECONDS = 30.0
_RETRY_DELAY_SECONDS = 0.2
_UNARY_TIMEOUT_SECONDS = 10.0
_STREAM_TIMEOUT_SECONDS = 60.0
# How long a member's status is cached. Without the cache, every submission would need an extra status request.
_STATUS_TTL_SECONDS = 1.0
# The resolver would wrap a larger number around to another port.
_MAX_PORT = 65_535
_MAX_TOKEN_BYTES = 64 << 10
# Allows one wrong character in the name of a variable.
_MISSPELLING_SIMILARITY = 0.93
_SUBMIT = "/anneal.v1.Stacks/Submit"
_STATUS = "/anneal.v1.Cluster/Status"
# A submission with this base revision changes no stack. It only fetches the stored response for its request id.
_INQUIRY_BASE = 2**64 - 1
# The transport's errors for a member that has died or stalled.
_MEMBER_LOST_CODES = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.UNKNOWN, grpc.StatusCode.DEADLINE_EXCEEDED)
T = TypeVar("T")


class _MemberLostError(ClusterError):
    """A member stopped responding while compiling a submission. The submission may have crashed the member."""


class Cluster:
    """A cluster client that fails over between members until one responds."""

    def __init__(self, endpoints: Sequence[str], namespace: str = "default", token: str | None = None) -> None:
        """Create a client for `endpoints`, each `HOST:PORT`. Connections are opened on first use."""
        self.namespace = namespace
        self.token = token
        self.endpoints = [endpoint.strip() for endpoint in endpoints]
        for endpoint in self.endpoints:
            if not re.fullmatch(r"(\[[0-9A-Fa-f:.]+\]|[^\s:/]+):\d{1,5}", endpoint) or int(endpoint.rpartition(":")[2]) > _MAX_PORT:
                raise ClusterError(f"invalid member address {endpoint!r}: expected HOST:PORT")
        # HTTP/2 forbids line breaks and surrounding whitespace in a header, and a token file usually ends with a newline.
        token = (token or "").strip()
        if not (token.isascii() and token.isprintable()):
            raise ClusterError("invalid token: expected one line of printable ASCII. Check ANNEAL_TOKEN or the `token` argument")
        self._metadata = (("authorization", f"Bearer {token}"),) if token else ()
        self._tls = None if all(map(_embedded.is_embedded, self.endpoints)) else tls_from_environment()
        for endpoint in self.endpoints:
            if token and not self._tls and not is_loopback(endpoint.rpartition(":")[0].strip("[]")):
                raise ClusterError(f"tokens are sent only over TLS or to a loopback address: set ANNEAL_TLS_CA for {endpoint}")
        self._channels: dict[str, Channel] = {}
        self._statuses: dict[Channel, tuple[float, Any]] = {}
        self._native_streams: weakref.WeakSet[Any] = weakref.WeakSet()
        self._current = 0
        self._is_closed = False
        _CLIENTS.add(self)

    def call(self, method: str, request: Any, timeout: float = _RETRY_TIMEOUT_SECONDS) -> Any:
        """Call a unary method by its path, retrying for up to `timeout` seconds.

        Retries are safe because mutating requests carry a request id.
        """
        return self._try_each(lambda channel: _single(channel.call(method, [request], _UNARY_TIMEOUT_SECONDS)), timeout)

    async def call_async(self, method: str, request: Any, timeout: float = _RETRY_TIMEOUT_SECONDS) -> Any:
        """Call a unary method like `call`, without blocking the event loop."""
        deadline = time.monotonic() + timeout
        while True:
            index = self._current
            try:
                return _single([response async for response in self._channel(index).call(method, [request], _UNARY_TIMEOUT_SECONDS)])
            except grpc.RpcError as error:
                self._fail_over(index, error, deadline)
            await asyncio.sleep(_RETRY_DELAY_SECONDS)

    def call_server_streaming(self, method: str, request: Any) -> list[Any]:
        """Call a server-streaming method and return all responses."""
        return self._try_each(lambda channel: list(channel.call(method, [request], _STREAM_TIMEOUT_SECONDS)))

    def send(self, method: str, chunks: Sequence[Any]) -> Any:
        """Call a client-streaming method and return its response."""
        return self._try_each(lambda channel: self._stream(channel, method, chunks))

    def submit(self, chunks: Sequence[Any]) -> Any:
        """Submit a change.

        If the member dies while compiling the change, query the next leader for the outcome instead of sending the
        change again.
        """
        try:
            return self._try_once(lambda channel: self._stream(channel, _SUBMIT, chunks), is_forwarded=True)
        except _MemberLostError as lost:
            try:
                return self.call(_SUBMIT, _inquiry(chunks[0]))
            except ClusterError as rejection:
                if rejection.reason != "stage_incomplete":
                    raise lost from None
        # Parts of the change are in the log, so the lost leader had finished compiling it.
        return self._try_once(lambda channel: self._stream(channel, _SUBMIT, chunks), is_forwarded=True)

    def call_bidirectional(self, method: str, chunks: Sequence[Any]) -> list[Any]:
        """Send a submission to a bidirectional streaming method and return all responses."""
        return self._try_once(
            lambda channel: list(channel.call(method, chunks, _STREAM_TIMEOUT_SECONDS)),
            is_forwarded=False,
        )

    def watch(self, method: str, request: Any, seconds: float) -> Stream:
        """Open a response stream that lasts at most `seconds`, and supports both `for` and `async for`."""
        return self._channel(self._current).call(method, [request], seconds)

    def open_stream(self, method: str) -> tuple[Outbox, Any]:
        """Open a bidirectional stream to the member that responded last, and return its outbox and its cancellable responses."""
        index = self._current
        channel = self._channel(index)
        address = self.endpoints[index] if _native_stream.is_safe() else None
        if address and self._metadata and not self._tls:
            # If this fails, the package's own transport reports why.
            address = _native_stream.target_for_token(address)
        if not address:
            stream = channel.call(method, [], None, is_request_complete=False)
            return stream, stream
        outbox: queue.SimpleQueue[Any] = queue.SimpleQueue()
        responses = _native_stream.open_stream(address, self._tls, self._metadata, method, iter(outbox.get, None))
        self._native_streams.add(responses)
        return outbox, responses

    def stream(self, method: str, requests: Iterable[Any]) -> Any:
        """Open a bidirectional stream to the member that responded last, and send `requests`."""
        outbox, responses = self.open_stream(method)

        def forward() -> None:
            try:
                for message in requests:
                    outbox.put(message)
            except BaseException:
                responses.cancel()
                raise
            finally:
                outbox.put(None)

        threading.Thread(target=forward, name="anneal-requests", daemon=True).start()
        return responses

    def close(self) -> None:
        """Stop the worker that this client's flows started, and disconnect. Later calls raise `ClusterError`."""
        for callback in _CLOSE_CALLBACKS:
            callback(self)
        self._is_closed = True
        for key, cluster in list(_CLUSTERS.items()):
            if cluster is self:
                _CLUSTERS.pop(key, None)
        for stream in list(self._native_streams):
            stream.cancel()
        for channel in list(self._channels.values()):
            channel.close()
        self._forget_connections()

    def _forget_connections(self) -> None:
        self._channels, self._statuses, self._native_streams = {}, {}, weakref.WeakSet()

    def switch_endpoint(self) -> None:
        """Switch to the next endpoint for subsequent requests."""
        self._current = (self._current + 1) % len(self.endpoints)

    def _unreachable_prefix(self) -> str:
        return f"cannot reach a member at {', '.join(self.endpoints)}: "

    def _channel(self, index: int) -> Channel:
        address = self.endpoints[index]
        if self._is_closed:
            raise ClusterError(f"the client for {address} is closed: call anneal.connect() for a new one")
        return self._channels.get(address) or self._channels.setdefault(address, Channel(address, self._tls, self._metadata))

    def _stream(self, channel: Channel, method: str, chunks: Sequence[Any]) -> Any:
        return _single(channel.call(method, chunks, _STREAM_TIMEOUT_SECONDS))

    def _recent_status(self, channel: Channel) -> Any:
        """Return a member's status, which is cached briefly.

        This request detects a member that has already stalled, so that the stall is not attributed to the next
        submission.
        """
        expiry, status = self._statuses.get(channel, (0.0, None))
        if time.monotonic() >= expiry:
            status = _single(channel.call(_STATUS, [api.MembersRequest(local=True)], _UNARY_TIMEOUT_SECONDS))
            self._statuses[channel] = (time.monotonic() + _STATUS_TTL_SECONDS, status)
        return status

    def _try_once(self, send: Callable[[Channel], T], *, is_forwarded: bool) -> T:
        """Send a submission with failover, unless a member stops responding while compiling the submission.

        Such a submission may have crashed the member, and a retry could crash the next member too.
        """

        def attempt(channel: Channel) -> T:
            member = self._recent_status(channel)
            compiles = not is_forwarded or member.leader in (0, member.answered_by)
            try:
                return send(channel)
            except grpc.RpcError as error:
                is_broken = error.code() in _MEMBER_LOST_CODES and not _detail(error).reason and not isinstance(error, NotSentError)
                if (is_broken and compiles) or "anneal-leader-lost" in _trailers(error):
                    self._statuses.clear()
                    raise _MemberLostError(
                        f"a member stopped responding while compiling this submission ({error.details()}). The submission may have "
                        "crashed the member, and was not sent to another member. Check the failed member's log before you submit again"
                    ) from error
                raise

        return self._try_each(attempt)

    def _try_each(self, send: Callable[[Channel], T], timeout: float = _RETRY_TIMEOUT_SECONDS) -> T:
        deadline = time.monotonic() + timeout
        while True:
            index = self._current
            try:
                return send(self._channel(index))
            except grpc.RpcError as error:
                self._fail_over(index, error, deadline)
            time.sleep(_RETRY_DELAY_SECONDS)

    def _fail_over(self, index: int, error: grpc.RpcError, deadline: float) -> None:
        """Select the endpoint after `index` for a retry, or raise `ClusterError` if the call must not be retried."""
        is_transient = error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
        # Another user may have taken the port of a member that is down.
        is_transient |= isinstance(error, NotSentError) and len(self.endpoints) > 1
        if not is_transient or time.monotonic() > deadline:
            message = f"{self._unreachable_prefix()}{error.details() or error.code().name}" if is_transient else error.details()
            raise _cluster_error(message or "", error) from error
        self._statuses.clear()
        # Concurrent calls that fail on the same member must advance by only one endpoint.
        if self._current == index:
            self.switch_endpoint()


def _single(responses: Iterable[Any]) -> Any:
    received = list(responses)
    if len(received) != 1:
        raise CallError(grpc.StatusCode.INTERNAL, f"expected one response, but received {len(received)}")
    return received[0]


def _trailers(error: BaseException | None) -> dict[str, Any]:
    trailers: Any = error.trailing_metadata() if isinstance(error, grpc.RpcError) else None
    return dict(trailers or ())


def _detail(error: BaseException | None) -> Any:
    """Return the detail of a member's error. The detail of a transport error is empty."""
    return api.ErrorDetail.FromString(_trailers(error).get("grpc-status-details-bin", b""))


def _cluster_error(message: str, error: grpc.RpcError) -> ClusterError:
    """Build an error with the codes that the member sent."""
    detail = _detail(error)
    built = ClusterError(message)
    built.reason = detail.reason
    built.problem_codes = tuple(problem.code for problem in detail.problems)
    return built


def _inquiry(first: Any) -> Any:
    """Build a request for the stored response to the submission that starts with the chunk `first`.

    The cluster rejects the request if no response is stored.
    """
    original = first.whole.header if first.HasField("whole") else first.header
    header = api.SubmitHeader(
        request_id=original.request_id,
        namespace=original.namespace,
        name=original.name,
        verb=original.verb,
        by=original.by,
        base_revision=_INQUIRY_BASE,
    )
    return api.SubmitChunk(whole=api.SubmitWhole(header=header, texts=[api.TextPart(kind="KIND_TEMPLATE", name="inquiry")]))


_CLIENTS: weakref.WeakSet[Cluster] = weakref.WeakSet()
_default_cluster: Cluster | None = None
_CLUSTERS: dict[tuple[tuple[str, ...], str, str | None], Cluster] = {}
_CLOSE_CALLBACKS: list[Callable[[Cluster], None]] = []


@after_fork
def _forget_connections() -> None:
    for cluster in list(_CLIENTS):
        cluster._forget_connections()  # noqa: SLF001 - defined in this module


def connect(endpoints: str | Sequence[str] | None = None, namespace: str | None = None, token: str | None = None) -> Cluster:
    """Return a client for the members at `endpoints`.

    Like the `anneal` command, the arguments default to `ANNEAL_ENDPOINTS`, `ANNEAL_NAMESPACE`, and `ANNEAL_TOKEN`
    or `ANNEAL_TOKEN_FILE`. Flows and workers use the endpoints that were passed most recently.

    If no endpoints are configured, an embedded member is started, and stops when the program exits. Its state is
    persisted, so the next run of the program resumes where this one stopped.
    """
    global _default_cluster  # noqa: PLW0603 - process-wide default
    if _default_cluster and not endpoints:
        return cached_cluster(tuple(_default_cluster.endpoints), namespace or _default_cluster.namespace, token or _default_cluster.token)
    configured = endpoints or _selector("ANNEAL_ENDPOINTS") or _embedded.default_address()
    addresses = tuple(address.strip() for address in (configured.split(",") if isinstance(configured, str) else configured))
    effective_namespace = namespace or _selector("ANNEAL_NAMESPACE") or "default"
    cluster = cached_cluster(addresses, effective_namespace, token or _token_from_environment())
    if endpoints:
        _default_cluster = cluster
    return cluster


def _selector(name: str) -> str | None:
    """Return a variable that selects the state. Warn about a misspelt variable, because flows may run again elsewhere."""
    if name not in os.environ:
        others = [other for other in os.environ if abs(len(other) - len(name)) <= 1 and os.environ[other]]
        if similar := difflib.get_close_matches(name, others, 1, _MISSPELLING_SIMILARITY):
            _warn_once_about_misspelling(similar[0], name)
    return os.environ.get(name)


@functools.cache
def _warn_once_about_misspelling(given: str, name: str) -> None:
    logging.getLogger("anneal").warning("%s is not a variable of Anneal, and is ignored; did you mean %s?", given, name)


def _token_from_environment() -> str | None:
    """Return the configured token. An unusable token file is an error, because a local user could otherwise act as an administrator."""
    token, path = os.environ.get("ANNEAL_TOKEN"), os.environ.get("ANNEAL_TOKEN_FILE")
    if not path:
        return token
    try:
        with Path(path).open("rb") as file:
            content = file.read(_MAX_TOKEN_BYTES + 1)
    except OSError as error:
        raise ClusterError(f"cannot read the token in {path} (ANNEAL_TOKEN_FILE): {error.strerror}") from error
    token = content.decode("utf-8-sig", errors="replace").strip()
    if not (token and token.isascii() and token.isprintable()) or len(content) > _MAX_TOKEN_BYTES:
        raise ClusterError(f"{path} (ANNEAL_TOKEN_FILE) must contain one token, as printed by `anneal token create`")
    return token


def is_configured() -> bool:
    """Return whether endpoints are configured, so that `connect()` does not start an embedded member."""
    return bool(_default_cluster or os.environ.get("ANNEAL_ENDPOINTS"))


def cached_cluster(endpoints: tuple[str, ...], namespace: str, token: str | None) -> Cluster:
    """Return a shared client, because each client has connections and a worker that live until the client is closed."""
    key = (endpoints, namespace, token)
    return _CLUSTERS.get(key) or _CLUSTERS.setdefault(key, Cluster(*key))


def on_close(callback: Callable[[Cluster], None]) -> Callable[[Cluster], None]:
    """Register a function that releases a module's state for a client, before that client disconnects."""
    _CLOSE_CALLBACKS.append(callback)
    return callback


@contextlib.contextmanager
def default_cluster(address: str) -> Iterator[Cluster]:
    """Make the member at `address` the default cluster until the block ends, and then close the member's clients."""
    global _default_cluster  # noqa: PLW0603 - process-wide default
    previous, _default_cluster = _default_cluster, cached_cluster((address,), "default", None)
    try:
        yield _default_cluster
    finally:
        _default_cluster = previous
        for key in list(_CLUSTERS):
            if key[0] == (address,):
                _CLUSTERS.pop(key).close()
