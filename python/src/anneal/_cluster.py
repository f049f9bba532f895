"""The way to a cluster: one that is named, or a member that is started here and keeps what it knows beside the program's user."""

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
from ._wire import answer_of, api

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

_PATIENCE = 30.0
_BETWEEN = 0.2
_SMALL_MESSAGES = [("grpc.max_receive_message_length", 64 << 20), ("grpc.keepalive_time_ms", 10_000)]
_SUBMIT = "/anneal.v1.Stacks/Submit"
_STATUS = "/anneal.v1.Cluster/Status"
# The base revision that turns a submission into an inquiry about its request id.
_INQUIRY_BASE = 2**64 - 1
# The transport's errors for a member that has died or stalled.
_LOST = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.UNKNOWN, grpc.StatusCode.DEADLINE_EXCEEDED)
T = TypeVar("T")


class _MemberLostError(ClusterError):
    """A member was lost while it compiled a submission, which may have crashed it."""


class Cluster:
    """Members that are asked in turn, until one answers."""

    def __init__(self, endpoints: Sequence[str], namespace: str = "default", token: str | None = None) -> None:
        """Connect when it is first asked. `endpoints`: HOST:PORT each."""
        self.namespace = namespace
        self.token = token
        self.endpoints = [endpoint.strip() for endpoint in endpoints]
        for endpoint in self.endpoints:
            if not re.fullmatch(r"(\[[0-9A-Fa-f:.]+\]|[^\s:/]+):\d{1,5}", endpoint):
                raise ClusterError(f"{endpoint!r} is no HOST:PORT of a member")
        self._metadata = (("authorization", f"Bearer {token}"),) if token else ()
        self._credentials = _credentials()
        self._channels: dict[str, grpc.Channel] = {}
        self._good = 0
        self._lock = threading.Lock()

    def ask(self, method: str, request: Any, patience: float = _PATIENCE) -> Any:
        """Call a method by its path. A request that changes something has an id, so that asking again does it once."""
        return self._try_each(
            lambda channel: _method(channel, "unary_unary", method)(request, timeout=10, metadata=self._metadata), patience
        )

    def ask_for_all(self, method: str, request: Any) -> list[Any]:
        """Call a method that answers in pieces."""
        return self._try_each(lambda channel: list(_method(channel, "unary_stream", method)(request, timeout=60, metadata=self._metadata)))

    def send(self, method: str, chunks: Sequence[Any]) -> Any:
        """Call a method that takes its request in pieces."""
        return self._try_each(lambda channel: self._stream(channel, method, chunks))

    def submit(self, chunks: Sequence[Any]) -> Any:
        """Submit a change. If the member that compiles it dies, ask the next leader what became of it instead of sending it again."""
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
        """Send a submission to a method that answers in pieces."""
        return self._try_once(
            lambda channel: list(_method(channel, "stream_stream", method)(iter(chunks), timeout=60, metadata=self._metadata)),
            is_forwarded=False,
        )

    def watch(self, method: str, request: Any, seconds: float) -> Iterator[Any]:
        """Open a stream of answers, for so long at most."""
        answers: Iterator[Any] = self._try_each(
            lambda channel: _method(channel, "unary_stream", method)(request, timeout=seconds, metadata=self._metadata)
        )
        return answers

    def converse(self, method: str, said: Iterable[Any]) -> Any:
        """Open a stream in both directions, to the member that answered last."""
        channel = self._channel(self.endpoints[self._good])
        return _method(channel, "stream_stream", method)(iter(said), metadata=self._metadata)

    def go_elsewhere(self) -> None:
        """Ask another member first from now on."""
        self._good = (self._good + 1) % len(self.endpoints)

    def _asked(self) -> str:
        return f"nobody answers at {', '.join(self.endpoints)}: "

    def _channel(self, address: str) -> grpc.Channel:
        with self._lock:
            if address not in self._channels:
                self._channels[address] = (
                    grpc.secure_channel(address, self._credentials, _SMALL_MESSAGES)
                    if self._credentials
                    else grpc.insecure_channel(address, _SMALL_MESSAGES)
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
            # A member that is down already fails here, so that a later error means that it has just been lost.
            member = _method(channel, "unary_unary", _STATUS)(api.MembersRequest(local=True), timeout=10, metadata=self._metadata)
            compiles = not is_forwarded or member.leader in (0, member.answered_by)
            try:
                return send(channel)
            except grpc.RpcError as error:
                is_broken = error.code() in _LOST and not _detail(error).reason
                if (is_broken and compiles) or "anneal-leader-lost" in _trailers(error):
                    raise _MemberLostError(
                        f"a member was lost while it compiled this submission ({error.details()}). The submission may have crashed the "
                        "member, so it was not sent to another one. Check that member's log, and submit again if the failure had "
                        "another cause"
                    ) from error
                raise

        return self._try_each(attempt)

    def _try_each(self, ask: Callable[[grpc.Channel], T], patience: float = _PATIENCE) -> T:
        until = time.monotonic() + patience
        while True:
            try:
                return ask(self._channel(self.endpoints[self._good]))
            except grpc.RpcError as error:
                passes = error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
                if not passes or time.monotonic() > until:
                    message = f"{self._asked()}{error.details() or error.code().name}" if passes else error.details()
                    raise _cluster_error(message, error) from error
                self.go_elsewhere()
                time.sleep(_BETWEEN)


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
    """Build a request that returns the stored response to the submission that begins with this chunk, and is rejected if there is none."""
    asked = first.whole.header if first.HasField("whole") else first.header
    header = api.SubmitHeader(
        request_id=asked.request_id, namespace=asked.namespace, name=asked.name, verb=asked.verb, by=asked.by, base_revision=_INQUIRY_BASE
    )
    return api.SubmitChunk(whole=api.SubmitWhole(header=header, texts=[api.TextPart(kind="KIND_TEMPLATE", name="inquiry")]))


@functools.cache
def _method(channel: grpc.Channel, form: str, method: str) -> Any:
    """Give what calls a method. `form`: as gRPC names it, what goes out and what comes back."""
    return getattr(channel, form)(method, _serialize, answer_of(method).FromString)


def _serialize(message: Any) -> bytes:
    serialized: bytes = message.SerializeToString()
    return serialized


def _credentials() -> grpc.ChannelCredentials | None:
    paths = [os.environ.get(f"ANNEAL_TLS_{what}") for what in ("CA", "KEY", "CERT")]
    if not paths[0]:
        return None
    return grpc.ssl_channel_credentials(*[Path(path).read_bytes() if path else None for path in paths])


_NAMED: Cluster | None = None
_HELD: list[IO[str]] = []
_DEFAULT_LOCK = threading.Lock()


def connect(endpoints: str | Sequence[str] | None = None, namespace: str | None = None, token: str | None = None) -> Cluster:
    """Use the members at these addresses, as `anneal` does by `ANNEAL_ENDPOINTS`, `ANNEAL_NAMESPACE` and `ANNEAL_TOKEN`.

    Flows and workers use those that were named last. If none is named, one is started here, and ends with the program. What it
    knows stays, so that the program goes on where it stopped when it is run again.
    """
    global _NAMED  # noqa: PLW0603 - the cluster of the program
    with _DEFAULT_LOCK:
        if _NAMED and not endpoints:
            return _cluster(tuple(_NAMED.endpoints), namespace or _NAMED.namespace, token or _NAMED.token)
        named = endpoints or os.environ.get("ANNEAL_ENDPOINTS") or _embedded()
        addresses = tuple(address.strip() for address in (named.split(",") if isinstance(named, str) else named))
        within = namespace or os.environ.get("ANNEAL_NAMESPACE") or "default"
        cluster = _cluster(addresses, within, token or os.environ.get("ANNEAL_TOKEN"))
        if endpoints:
            _NAMED = cluster
        return cluster


@functools.cache
def _cluster(endpoints: tuple[str, ...], namespace: str, token: str | None) -> Cluster:
    """Give the same one each time: each has connections and a worker of its own, which stay until the program ends."""
    return Cluster(endpoints, namespace, token)


@functools.cache
def _embedded() -> str:
    """Use the member of this program, which other runs of it may use too; start it if there is none."""
    directory = _own_directory()
    directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    # Held until this process has ended.
    users = (directory / "users").open("w")
    _HELD.append(users)
    with (directory / "starting").open("w") as starting:
        fcntl.flock(starting, fcntl.LOCK_EX)
        fcntl.flock(users, fcntl.LOCK_SH)
        return (directory / "address").read_text() if _is_kept(directory) else _start(directory)


def _start(directory: Path) -> str:
    named = os.environ.get("ANNEAL_BINARY")
    program = shutil.which(named or "anneal")
    if named and not program:
        raise ClusterError(f"there is no program {named}, which ANNEAL_BINARY names")
    if not program:
        raise ClusterError("there is no program `anneal` in PATH: install it, or name a cluster by ANNEAL_ENDPOINTS")
    command = [program, "serve", "--data-dir", str(directory / "member"), "--capacity", "8"]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ANNEAL_")}
    environment["ANNEAL_HOST_DIR"] = str(directory / "host")
    keeper = subprocess.Popen(  # noqa: S603 - the program is the one that was installed
        [sys.executable, str(Path(__file__).with_name("_keeper.py")), str(directory), *command],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
        env=environment,
    )
    address = keeper.stdout.readline().decode().strip() if keeper.stdout else ""
    # It ends by itself, and is nobody's child then.
    keeper.returncode = 0
    if not address:
        raise ClusterError(f"the member of this program does not start: {(directory / 'log').read_text()[-2000:].strip()}")
    return address


def _own_directory() -> Path:
    state = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state")
    script = Path(sys.argv[0] or "interactive").resolve()
    name = f"{script.stem}-{hashlib.sha256(str(script).encode()).hexdigest()[:8]}"
    return Path(os.environ.get("ANNEAL_FLOWS_DIR") or state / "anneal" / "flows") / name


def _is_kept(directory: Path) -> bool:
    """Say whether a keeper runs there."""
    with (directory / "keeper").open("w") as keeper:
        try:
            fcntl.flock(keeper, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False
