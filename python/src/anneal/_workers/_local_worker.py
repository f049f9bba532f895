"""The worker that a program runs for its own flows: one for each cluster, serving every step that the process defines."""

from __future__ import annotations

import os
import sys
import threading
from typing import Any

from anneal._cluster import Cluster, on_close
from anneal._fork import after_fork
from anneal._identity import is_server
from anneal._steps import REGISTRY, Step

from ._worker import Worker, steps_by_type, type_declarations
from ._worker_stream import declare

#: Maximum number of steps that a program runs concurrently, unless it passes `capacity` to `resume` or `lifespan`.
DEFAULT_CAPACITY = 32


class _LocalWorker:
    """A cluster's worker, and the step definitions that the cluster and the worker have received."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.lock = threading.Lock()
        self.worker: Worker | None = None
        self.capacity = DEFAULT_CAPACITY
        # Seconds that a server's running steps have to finish at exit. None for a script, which waits without a limit.
        self.grace: float | None = None
        self.servers = 0
        self.declared: list[Step[Any]] = []
        self.served: list[Step[Any]] = []

    def serve(self, steps: list[Step[Any]]) -> Worker:
        """Start or update the worker. The caller holds `lock`."""
        if self.worker is None or self.worker.closed:
            self.worker, self.served = Worker(None, self.cluster, self.capacity, {}), []
        if steps != self.served:
            self.worker._redeclare(steps, self.capacity)  # noqa: SLF001 - internal to the package
            self.worker.ready()
            self.served = steps
        return self.worker


_LOCAL: dict[Cluster, _LocalWorker] = {}
# Never freed in a forked child, because finalizing a gRPC stream would affect the parent's connection.
_INHERITED: list[_LocalWorker] = []


def _local(cluster: Cluster) -> _LocalWorker:
    return _LOCAL.get(cluster) or _LOCAL.setdefault(cluster, _LocalWorker(cluster))


def register_types(cluster: Cluster) -> None:
    """Register the defined steps with the cluster before a submission, without starting a worker."""
    local = _local(cluster)
    with local.lock:
        steps = list(REGISTRY.values())
        if steps == local.declared:
            return
        if local.worker and not local.worker.closed and not set(local.served) <= set(steps):
            # A step was redefined, and the submission's calls must not use its previous parameters or timeout.
            local.serve(steps)
        declare(cluster, type_declarations(steps_by_type(steps)))
        local.declared = steps


def ensure_worker(cluster: Cluster) -> Worker | None:
    """Start or update the cluster's local worker. Return None if the process defines no steps."""
    local = _local(cluster)
    with local.lock:
        return local.serve(list(REGISTRY.values())) if REGISTRY else None


def start_serving(cluster: Cluster, capacity: int, grace: float) -> Worker:
    """Start the local worker for a server, which leaves its open flows to its next run when it exits."""
    local = _local(cluster)
    with local.lock:
        local.capacity, local.grace, local.served = capacity, grace, []
        local.servers += 1
        return local.serve(list(REGISTRY.values()))


def stop_serving(cluster: Cluster, grace: float) -> None:
    """Revert one call of `start_serving`, and shut the worker down after the last."""
    if local := _LOCAL.get(cluster):
        with local.lock:
            local.servers -= 1
            is_last = local.servers == 0
        if is_last:
            close_worker(cluster, grace)


def is_serving() -> bool:
    """Return whether this process is a server, which does not wait for its flows at exit."""
    return any(local.servers for local in list(_LOCAL.values()))


def step_error(cluster: Cluster, flow: str, step: str) -> BaseException | None:
    """Return the exception of a step that recently failed in this process."""
    local = _LOCAL.get(cluster)
    return local.worker.errors.get((flow, step)) if local and local.worker else None


def cancel_steps() -> None:
    """Cancel the steps that the local workers are running."""
    for local in list(_LOCAL.values()):
        if local.worker:
            local.worker.cancel()


def close_worker(cluster: Cluster, grace: float = 0.0) -> None:
    """Shut down the cluster's local worker, and forget the cluster."""
    if local := _LOCAL.get(cluster):
        if local.worker:
            local.worker.shutdown(grace)
        _LOCAL.pop(cluster, None)
        # A flow that started during the shutdown has started another worker.
        if local.worker and not local.worker.closed:
            local.worker.shutdown(0)


def close_all() -> None:
    """Close every local worker, because the process is exiting."""
    for local in list(_LOCAL.values()):
        if local.grace is not None:
            close_worker(local.cluster, local.grace)
        elif local.worker:
            local.worker.close()


@after_fork
def _reset_after_fork() -> None:
    inherited = list(_LOCAL.values())
    _INHERITED.extend(inherited)
    _LOCAL.clear()
    # The children of a preforking web server are servers too. Other children finish their flows before they exit.
    for parent in inherited:
        if parent.servers and is_server():
            child = _local(parent.cluster)
            child.capacity, child.grace, child.servers = parent.capacity, parent.grace, parent.servers


def _retire_in_gunicorn_master() -> None:
    """Close the worker of a flow that ran during `gunicorn --preload`, when the master forks.

    The master never runs the application's startup, so it lacks the event loop and the clients that later steps expect.
    """
    caller = sys._getframe().f_back  # noqa: SLF001 - gunicorn offers libraries no hook
    if caller and caller.f_globals.get("__name__") == "gunicorn.arbiter":
        for local in list(_LOCAL.values()):
            if local.worker and not local.servers:
                local.worker.close(0)


os.register_at_fork(after_in_parent=_retire_in_gunicorn_master)
on_close(close_worker)
