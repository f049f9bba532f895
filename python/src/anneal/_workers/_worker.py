"""Workers, which run steps on behalf of a cluster."""

from __future__ import annotations

import contextlib
import os
import socket
import threading
import time
from typing import TYPE_CHECKING, Any

from anneal._cluster import Cluster, connect
from anneal._errors import Fail
from anneal._identity import label
from anneal._loop import adopt_running_loop, blocking
from anneal._steps import REGISTRY, Step
from anneal._threads import in_thread
from anneal._wire import work

from ._executor import Executor
from ._maps import BUILTIN_TYPES
from ._worker_stream import WorkerStream

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from types import TracebackType

#: Time for running steps to finish at shutdown. With the cleanup time, this is less than the 10 seconds that Docker allows.
GRACE_SECONDS = 5.0
# Time for cancelled steps to clean up and for their outcomes to be committed.
_CLEANUP_SECONDS = 2.0
# Time for an idle or aborted stream to end.
_DISCONNECT_SECONDS = 1.0
# Default time for the cluster to register a new worker.
_READY_SECONDS = 30.0


class Worker:
    """Runs steps for a cluster until it is closed."""

    def __init__(self, steps: Sequence[Step[Any]] | None, cluster: Cluster, capacity: int, labels: dict[str, str]) -> None:
        """Start the worker in a background thread. If `steps` is None, run the latest definition of every step."""
        self._follows_registry = steps is None
        self._steps = steps_by_type(list(REGISTRY.values()) if steps is None else steps)
        self._cluster = cluster
        self._labels = labels
        self._executor = Executor(cluster, self._find_step)
        self.errors: dict[tuple[str, str], BaseException] = self._executor.errors
        """The exceptions of recently failed steps, by flow and step."""
        self._pid = os.getpid()
        self._lock = threading.Lock()
        self._is_closed = False
        # The last stream receives calls. Earlier streams have outdated declarations, and only finish their running calls.
        self._streams = [WorkerStream(cluster, self._hello(capacity), self._executor.execute)]

    def ready(self, timeout: float = _READY_SECONDS) -> Worker:
        """Wait up to `timeout` seconds until the cluster has registered this worker's steps."""
        deadline = time.monotonic() + timeout
        while not (stream := self._streams[-1]).registered.wait(0.05):
            if stream.stopped.is_set() and stream is self._streams[-1]:
                raise Fail(f"failed to start the worker: {stream.rejection or 'the worker is closed'}")
            if time.monotonic() > deadline:
                reason = f": {stream.last_error}" if stream.last_error else ""
                raise Fail(f"failed to start the worker: no member at {', '.join(self._cluster.endpoints)} accepted the connection{reason}")
        return self

    @property
    def closed(self) -> bool:
        """Whether the worker was closed, or rejected by the cluster."""
        return self._is_closed or self._streams[-1].rejection is not None

    def close(self, timeout: float | None = None) -> None:
        """Finish the running steps and disconnect, waiting at most `timeout` seconds."""
        if not self._own_streams():
            return
        with self._lock:
            self._is_closed = True
        self._streams[-1].drain()
        deadline = None if timeout is None else time.monotonic() + timeout
        with blocking():
            for stream in self._streams:
                stream.stopped.wait(None if deadline is None else max(deadline - time.monotonic(), 0))

    def shutdown(self, grace: float = GRACE_SECONDS) -> None:
        """Close the worker, and cancel the steps that still run after `grace` seconds. The next worker resumes those steps."""
        self.close(grace)
        self._executor.is_shutting_down = True
        self.cancel()
        self.close(_CLEANUP_SECONDS)
        for stream in self._own_streams():
            stream.abort()
        self.close(_DISCONNECT_SECONDS)

    def cancel(self) -> None:
        """Cancel all running steps. A step that is not async stops only if it checks `ctx.cancelled`."""
        for stream in self._own_streams():
            stream.cancel()

    def __enter__(self) -> Worker:  # noqa: PYI034 - not subclassed
        """Wait until the cluster has registered this worker's steps."""
        return self.ready()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Close the worker."""
        self.close()

    async def __aenter__(self) -> Worker:  # noqa: PYI034 - not subclassed
        """Run async steps on the caller's event loop, and wait until the cluster has registered this worker's steps."""
        adopt_running_loop()
        return await in_thread(self.ready)

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Shut the worker down."""
        await in_thread(self.shutdown)

    def serve_forever(self) -> None:
        """Block until the process is interrupted or the worker stops."""
        with contextlib.suppress(KeyboardInterrupt), blocking():
            stream = None
            while stream is not self._streams[-1]:
                stream = self._streams[-1]
                stream.stopped.wait()
        if rejection := self._streams[-1].rejection:
            raise Fail(f"the cluster rejected this worker: {rejection}")
        self.close()

    def _redeclare(self, steps: Sequence[Step[Any]], capacity: int) -> None:
        """Serve `steps`. A member reads declarations only when a stream opens, so a change needs a new stream."""
        with self._lock:
            self._steps = self._steps | steps_by_type(steps)
            previous, hello = self._streams[-1], self._hello(capacity)
            if self._is_closed or hello == previous.hello:
                return
            unfinished = [stream for stream in self._streams if not stream.stopped.is_set()]
            self._streams = [*unfinished, WorkerStream(self._cluster, hello, self._executor.execute)]
            previous.drain()
        if previous.is_idle:
            previous.stopped.wait(_DISCONNECT_SECONDS)

    def _own_streams(self) -> list[WorkerStream]:
        """Return the streams, or none in a forked child, where their threads do not exist."""
        return self._streams if self._pid == os.getpid() else []

    def _find_step(self, type_name: str) -> Step[Any]:
        step = self._steps[type_name]
        return REGISTRY.get(step.type, step) if self._follows_registry else step

    def _hello(self, capacity: int) -> Any:
        hello = work.Hello(name=f"{label()}@{socket.gethostname()}", capacity=capacity, namespace=self._cluster.namespace)
        hello.answers_pings = True
        for name, value in self._labels.items():
            hello.labels.add(name=name, value=value)
        hello.types.extend(type_declarations(self._steps))
        return hello


def worker(
    steps: Sequence[Step[Any]] | None = None,
    *,
    cluster: Cluster | None = None,
    capacity: int = 16,
    labels: dict[str, str] | None = None,
) -> Worker:
    """Start a worker for `steps`, or for all steps defined in this process."""
    return Worker(steps or None, cluster or connect(), capacity, labels or {})


def steps_by_type(steps: Iterable[Step[Any]]) -> dict[str, Step[Any]]:
    """Index steps by their current and previous type names."""
    return {name: step for step in steps for name in (step.type, *step.previous_names)}


def type_declarations(steps: dict[str, Step[Any]]) -> list[Any]:
    """Return the resource type declarations of the steps, and of the built-in steps that every worker serves."""
    types = []
    for name, step in steps.items():
        declaration = step.declaration()
        declaration.name = name
        types.append(declaration)
    return [*types, *BUILTIN_TYPES]
