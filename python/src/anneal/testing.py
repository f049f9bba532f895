"""Temporary members for tests. With pytest, use the `anneal_member` fixture, which wraps `member`."""

from __future__ import annotations

import contextlib
import functools
import os
import tempfile
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING

from . import _loop, _test_clock
from ._cluster import Cluster, default_cluster
from ._embedded import private_member
from ._errors import AnnealError
from ._steps import REGISTRY
from ._threads import in_thread

if TYPE_CHECKING:
    from collections.abc import Iterator

__all__ = ["Member", "member"]

_SKIP_TIMEOUT_SECONDS = 60.0
_CLOCK_FILE = "clock"
_CONNECTION_VARIABLES = [f"ANNEAL_{name}" for name in ("ENDPOINTS", "NAMESPACE", "TOKEN", "TOKEN_FILE", "TLS_CA", "TLS_CERT", "TLS_KEY")]


class Member:
    """A running member whose clock can be advanced."""

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        """Wrap a member that `member` has started."""
        self.cluster = cluster
        """The member's client, which `anneal.connect()` also returns."""
        self.address = cluster.endpoints[0]
        """The member's `HOST:PORT`."""
        self._directory = directory

    @property
    def log(self) -> str:
        """The member's log so far."""
        return self._file("log").read_text(errors="replace")

    def skip_time(self, duration: float | timedelta, *, timeout: float = _SKIP_TIMEOUT_SECONDS) -> None:
        """Advance the member's clock by `duration`, a number of seconds or a `timedelta`.

        Sleeps, signal timeouts and retry delays expire in order, and the steps between them run. The clock of this
        process does not change.

        Raises:
            TimeoutError: The steps took more than `timeout` real seconds.

        """
        seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
        with _loop.blocking():
            _test_clock.skip_time(self._file(_CLOCK_FILE), seconds, timeout)

    async def skip_time_async(self, duration: float | timedelta, *, timeout: float = _SKIP_TIMEOUT_SECONDS) -> None:
        """Advance the clock like `skip_time`, while async steps keep running on the caller's event loop."""
        _loop.adopt_running_loop()
        await in_thread(functools.partial(self.skip_time, duration, timeout=timeout))

    def _file(self, name: str) -> Path:
        if not self._directory.exists():
            raise AnnealError(f"the test member at {self.address} has stopped: use it only inside its test or `with` block")
        return self._directory / name


@contextlib.contextmanager
def member() -> Iterator[Member]:
    """Start an empty member, and make it the default cluster of this process and its subprocesses.

    When the block ends, running steps are cancelled and the member's state is deleted. No step is undone.
    """
    with tempfile.TemporaryDirectory(prefix="anneal-member-") as name:
        directory = Path(name)
        with (
            private_member(directory, ["--test-clock", str(directory / _CLOCK_FILE)]) as address,
            _connection_environment(address),
            _temporary_local_steps(),
            default_cluster(address) as cluster,
        ):
            yield Member(cluster, directory)


@contextlib.contextmanager
def _temporary_local_steps() -> Iterator[None]:
    """Forget the steps that a test defines in its body, so that the test can define them again when it is repeated."""
    existing = set(REGISTRY)
    try:
        yield
    finally:
        for name in REGISTRY.keys() - existing:
            if "<locals>" in REGISTRY[name].function.__qualname__:
                del REGISTRY[name]


@contextlib.contextmanager
def _connection_environment(address: str) -> Iterator[None]:
    """Replace the connection settings in the environment, which may name a production cluster."""
    previous = {name: os.environ.pop(name) for name in _CONNECTION_VARIABLES if name in os.environ}
    os.environ["ANNEAL_ENDPOINTS"] = address
    try:
        yield
    finally:
        os.environ.pop("ANNEAL_ENDPOINTS", None)
        os.environ.update(previous)
