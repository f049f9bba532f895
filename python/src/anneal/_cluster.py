"""gRPC client for a configured cluster, or for an embedded member that stores its state in the user's state directory."""

from __future__ import annotations

import fcntl
import functools
import hashlib
import os
import re
import shutil
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, TypeVar

import grpc

from ._errors import ClusterError
from ._wire import api, response_class

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

_RETRY_TIMEOUT_SECONDS = 30.0
_RETRY_DELAY_SECONDS = 0.2
_CHANNEL_OPTIONS = [("grpc.max_receive_message_length", 64 << 20), ("grpc.keepalive_time_ms", 10_000)]
_SUBMIT = "/anneal.v1.Stacks/Submit"
_STATUS = "/anneal.v1.Cluster/Status"
# The base revision that turns a submission into an inquiry about its request id.
_INQUIRY_BASE = 2**64 - 1
# The transport's errors for a member that has died or stalled.
_MEMBER_LOST_CODES = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.UNKNOWN, grpc.StatusCode.DEADLINE_EXCEEDED)
T = TypeVar("T")


class _MemberLostError(ClusterError):
    """A member was lost while it compiled a submission, which may have crashed it."""


class Cluster:
    """A cluster client that fails over between members until one responds."""

    def __init__(self, endpoints: Sequence[str], namespace: str = "default", token: str | None = None) -> None:
        """Create a client for `endpoints`, each `HOST:PORT`. Connections are opened on first use."""
        self.namespace = namespace
        self.token = token
        self.endpoints = [endpoint.strip() for endpoint in endpoints]
        for endpoint in self.endpoints:
            if not re.fullmatch(r"(\[[0-9A-Fa-f:.]+\]|[^\s:/]+):\d{1,5}", endpoint):
                raise ClusterError(f"invalid member address {endpoint!r}: expected HOST:PORT")
        self._metadata = (("authorization", f"Bearer {token}"),) if token else ()
        self._credentials = _credentials()
        self._channels: dict[str, grpc.Channel] = {}
        self._current = 0
        self._lock = threading.Lock()

    def ask(self, method: str, request: Any, patience: float = _RETRY_TIMEOUT_SECONDS) -> Any:
        """Call a unary method by its path, retrying for up to `patience` seconds.

        Retries are safe because mutating requests carry a request id.
        """
        return self._try_each(
            lambda channel: _method(channel, "unary_unary", method)(request, timeout=10, metadata=self._metadata), patience
        )

    def ask_for_all(self, method: str, request: Any) -> list[Any]:
        """Call a server-streaming method and return all responses."""
        return self._try_each(lambda channel: list(_method(channel, "unary_stream", method)(request, timeout=60, metadata=self._metadata)))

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
                return self.ask(_SUBMIT, _inquiry(chunks[0]))
            except ClusterError as rejection:
                if rejection.reason != "stage_incomplete":
                    raise lost from None
        # Parts of the change are in the log, so the lost leader had finished compiling it.
        return self._try_once(lambda channel: self._stream(channel, _SUBMIT, chunks), is_forwarded=True)

    def send_for_all(self, method: str, chunks: Sequence[Any]) -> list[Any]:
        """Send a submission to a bidirectional streaming method and return all responses."""
        return self._try_once(
            lambda channel: list(_method(channel, "stream_stream", method)(iter(chunks), timeout=60, metadata=self._metadata)),
            is_forwarded=False,
        )

    def watch(self, method: str, request: Any, seconds: float) -> Iterator[Any]:
        """Open a response stream that lasts at most `seconds`."""
        responses: Iterator[Any] = self._try_each(
            lambda channel: _method(channel, "unary_stream", method)(request, timeout=seconds, metadata=self._metadata)
        )
        return responses

    def converse(self, method: str, said: Iterable[Any]) -> Any:
        """Open a bidirectional stream to the member that responded last, and send the requests in `said`."""
        channel = self._channel(self.endpoints[self._current])
        return _method(channel, "stream_stream", method)(iter(said), metadata=self._metadata)

    def go_elsewhere(self) -> None:
        """Switch to the next endpoint for subsequent requests."""
        self._current = (self._current + 1) % len(self.endpoints)

    def _unreachable_prefix(self) -> str:
        return f"cannot reach a member at {', '.join(self.endpoints)}: "

    def _channel(self, address: str) -> grpc.Channel:
        with self._lock:
            if address not in self._channels:
                self._channels[address] = (
                    grpc.secure_channel(address, self._credentials, _CHANNEL_OPTIONS)
                    if self._credentials
                    else grpc.insecure_channel(address, _CHANNEL_OPTIONS)
                )
            return self._channels[address]

    def _stream(self, channel: grpc.Channel, method: str, chunks: Sequence[Any]) -> Any:
        # gRPC starts a thread for each request stream; a single message needs none.
        if len(chunks) == 1:
            return _method(channel, "unary_unary", method)(chunks[0], timeout=60, metadata=self._metadata)
        return _method(channel, "stream_unary", method)(iter(chunks), timeout=60, metadata=self._metadata)

    def _try_once(self, send: Callable[[grpc.Channel], T], *, is_forwarded: bool) -> T:
        """Send a submission like `_try_each`, but not again after a member was lost while it compiled the submission."""

        def attempt(channel: grpc.Channel) -> T:
            # A member that is already down fails this request, so a later error means that the member was lost during the
            # submission.
            member = _method(channel, "unary_unary", _STATUS)(api.MembersRequest(local=True), timeout=10, metadata=self._metadata)
            compiles = not is_forwarded or member.leader in (0, member.answered_by)
            try:
                return send(channel)
            except grpc.RpcError as error:
                is_broken = error.code() in _MEMBER_LOST_CODES and not _detail(error).reason
                if (is_broken and compiles) or "anneal-leader-lost" in _trailers(error):
                    raise _MemberLostError(
                        f"a member was lost while it compiled this submission ({error.details()}). The submission may have crashed the "
                        "member, so it was not sent to another one. Check that member's log, and submit again if the failure had "
                        "another cause"
                    ) from error
                raise

        return self._try_each(attempt)

    def _try_each(self, send: Callable[[grpc.Channel], T], timeout: float = _RETRY_TIMEOUT_SECONDS) -> T:
        deadline = time.monotonic() + timeout
        while True:
            try:
                return send(self._channel(self.endpoints[self._current]))
            except grpc.RpcError as error:
                is_transient = error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
                if not is_transient or time.monotonic() > deadline:
                    message = f"{self._unreachable_prefix()}{error.details() or error.code().name}" if is_transient else error.details()
                    raise _cluster_error(message or "", error) from error
                self.go_elsewhere()
                time.sleep(_RETRY_DELAY_SECONDS)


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


@functools.cache
def _method(channel: grpc.Channel, form: str, method: str) -> Any:
    """Return the gRPC callable for a method. `form` is the name of the channel's factory, such as `unary_stream`."""
    return getattr(channel, form)(method, _serialize, response_class(method).FromString)


def _serialize(message: Any) -> bytes:
    serialized: bytes = message.SerializeToString()
    return serialized


def _credentials() -> grpc.ChannelCredentials | None:
    paths = [os.environ.get(f"ANNEAL_TLS_{suffix}") for suffix in ("CA", "KEY", "CERT")]
    if not paths[0]:
        return None
    return grpc.ssl_channel_credentials(*[Path(path).read_bytes() if path else None for path in paths])


_default_cluster: Cluster | None = None
_HELD_LOCKS: list[IO[str]] = []
_DEFAULT_LOCK = threading.Lock()


def connect(endpoints: str | Sequence[str] | None = None, namespace: str | None = None, token: str | None = None) -> Cluster:
    """Return a client for the members at `endpoints`.

    Like the `anneal` command, the arguments default to `ANNEAL_ENDPOINTS`, `ANNEAL_NAMESPACE` and `ANNEAL_TOKEN`. Flows
    and workers use the endpoints that were passed most recently.

    If no endpoints are configured, an embedded member is started, and stops when the program exits. Its state is
    persisted, so the next run of the program resumes where this one stopped.
    """
    global _default_cluster  # noqa: PLW0603 - process-wide default
    with _DEFAULT_LOCK:
        if _default_cluster and not endpoints:
            return _cluster(tuple(_default_cluster.endpoints), namespace or _default_cluster.namespace, token or _default_cluster.token)
        configured = endpoints or os.environ.get("ANNEAL_ENDPOINTS") or _embedded_address()
        addresses = tuple(address.strip() for address in (configured.split(",") if isinstance(configured, str) else configured))
        effective_namespace = namespace or os.environ.get("ANNEAL_NAMESPACE") or "default"
        cluster = _cluster(addresses, effective_namespace, token or os.environ.get("ANNEAL_TOKEN"))
        if endpoints:
            _default_cluster = cluster
        return cluster


@functools.cache
def _cluster(endpoints: tuple[str, ...], namespace: str, token: str | None) -> Cluster:
    """Return a cached client, because each client has connections and a worker that live until the process exits."""
    return Cluster(endpoints, namespace, token)


@functools.cache
def _embedded_address() -> str:
    """Return the address of this script's embedded member, starting it if needed. Concurrent runs share the member."""
    directory = _state_directory()
    directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    # The lock is held until this process exits.
    users = (directory / "users").open("w")
    _HELD_LOCKS.append(users)
    with (directory / "starting").open("w") as starting:
        fcntl.flock(starting, fcntl.LOCK_EX)
        fcntl.flock(users, fcntl.LOCK_SH)
        return (directory / "address").read_text() if _is_supervised(directory) else _start(directory)


def _start(directory: Path) -> str:
    override = os.environ.get("ANNEAL_BINARY")
    executable = shutil.which(override or "anneal")
    if override and not executable:
        raise ClusterError(f"executable {override} not found (set by ANNEAL_BINARY)")
    if not executable:
        raise ClusterError("`anneal` not found in PATH: install it, or set ANNEAL_ENDPOINTS to use an existing cluster")
    command = [executable, "serve", "--data-dir", str(directory / "member"), "--capacity", "8"]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ANNEAL_")}
    environment["ANNEAL_HOST_DIR"] = str(directory / "host")
    supervisor = subprocess.Popen(  # noqa: S603 - runs the installed `anneal` executable
        [sys.executable, str(Path(__file__).with_name("_supervisor.py")), str(directory), *command],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
        env=environment,
    )
    address = supervisor.stdout.readline().decode().strip() if supervisor.stdout else ""
    # The supervisor is detached and exits by itself, so `Popen` must not track it as a running child.
    supervisor.returncode = 0
    if not address:
        raise ClusterError(f"failed to start the embedded member: {(directory / 'log').read_text()[-2000:].strip()}")
    return address


def _state_directory() -> Path:
    state = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state")
    script = Path(sys.argv[0] or "interactive").resolve()
    name = f"{script.stem}-{hashlib.sha256(str(script).encode()).hexdigest()[:8]}"
    return Path(os.environ.get("ANNEAL_FLOWS_DIR") or state / "anneal" / "flows") / name


def _is_supervised(directory: Path) -> bool:
    """Return whether a supervisor is running for `directory`."""
    with (directory / "keeper").open("w") as supervisor:
        try:
            fcntl.flock(supervisor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False
