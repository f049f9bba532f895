"""Startup and shutdown of long-running programs, which resume their open flows without defining them again."""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING

from ._cluster import Cluster, connect
from ._errors import AnnealError
from ._flows import _exit
from ._loop import adopt_running_loop
from ._ownership import previous_clusters
from ._steps import REGISTRY
from ._threads import in_thread
from ._workers._local_worker import DEFAULT_CAPACITY, start_serving, stop_serving
from ._workers._worker import GRACE_SECONDS, Worker

if TYPE_CHECKING:
    from collections.abc import AsyncIterator


def resume(*, cluster: Cluster | None = None, capacity: int = DEFAULT_CAPACITY, grace: float = GRACE_SECONDS) -> Worker:
    """Resume this program's open flows in the background, and return the worker that runs their steps.

    Call this function at startup, after the steps are defined. The program then no longer waits for its flows when it
    exits, because its next run resumes them. In an asyncio program, use `lifespan`.

    Args:
        cluster: The cluster to use. Defaults to `connect()`.
        capacity: The maximum number of steps that this process runs concurrently.
        grace: The seconds that running steps have to finish at exit, before they are cancelled.

    """
    _check_options(capacity, grace)
    _exit.install()
    with contextlib.ExitStack() as on_error:
        workers = []
        for served in _clusters(cluster):
            on_error.callback(stop_serving, served, 0)
            workers.append(start_serving(served, capacity, grace))
        on_error.pop_all()
    return workers[0]


@contextlib.asynccontextmanager
async def lifespan(
    app: object = None,  # noqa: ARG001 - passed by ASGI frameworks
    *,
    cluster: Cluster | None = None,
    capacity: int = DEFAULT_CAPACITY,
    grace: float = GRACE_SECONDS,
) -> AsyncIterator[None]:
    """Resume this program's open flows, and run async steps on the caller's event loop, until the block ends.

    Use as `FastAPI(lifespan=anneal.lifespan)` or `async with anneal.lifespan():`. See `resume` for the options.
    """
    _check_options(capacity, grace)
    adopt_running_loop(replace=True)
    async with contextlib.AsyncExitStack() as on_exit:
        for served in await in_thread(lambda: _clusters(cluster)):
            on_exit.push_async_callback(in_thread, functools.partial(stop_serving, served, grace))
            await in_thread(functools.partial(start_serving, served, capacity, grace))
        yield


def _clusters(cluster: Cluster | None) -> list[Cluster]:
    """Return the clusters that may have open flows of this program, starting with the cluster for new flows."""
    return [cluster] if cluster else [connect(), *previous_clusters()]


def _check_options(capacity: int, grace: float) -> None:
    if not REGISTRY:
        raise AnnealError("cannot resume flows, because no steps are defined: import the modules that define the steps first")
    if not isinstance(capacity, int) or capacity < 1:
        raise ValueError(f"capacity must be a positive integer, not {capacity!r}")
    if not 0 <= grace < float("inf"):
        raise ValueError(f"grace must be a non-negative number of seconds, not {grace!r}")
