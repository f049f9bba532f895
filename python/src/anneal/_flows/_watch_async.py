"""The asyncio form of `_watch`. A waiting flow holds a stream but no thread."""

from __future__ import annotations

import asyncio
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, TypeVar

import grpc

from anneal import _loop
from anneal._fork import after_fork
from anneal._threads import DaemonPool

from ._watch import UNDO_POLL_SECONDS, Completion, Deletion, Outputs, Watch, is_rejection, snapshot_in

if TYPE_CHECKING:
    from collections.abc import Callable

    from anneal._stacks._stack import StackClient

T = TypeVar("T")
# Limits the concurrent requests of all event loops. A member compiles only a few submissions at a time anyway.
_MAX_REQUEST_THREADS = 16
_pool = DaemonPool(_MAX_REQUEST_THREADS)


async def in_thread(function: Callable[..., T], *arguments: Any) -> T:
    """Run a function that sends requests. The function must not wait for a step, because the threads are shared."""
    outcome: Future[T] = Future()

    def run() -> None:
        if outcome.set_running_or_notify_cancel():
            try:
                outcome.set_result(function(*arguments))
            except BaseException as error:  # noqa: BLE001 - raised in the awaiting task
                outcome.set_exception(error)

    _pool.submit(run)
    return await asyncio.wrap_future(outcome)


async def wait_async(completion: Completion, seconds: float | None = None) -> Outputs:
    """Wait up to `seconds` until a run has ended, and return the stored form of its results."""
    _loop.adopt_running_loop()
    watch = Watch(completion, seconds)
    with watch.progress():
        while True:
            try:
                with watch.stream() as replies:
                    async for reply in replies:
                        if watch.receive(reply) and (outputs := await in_thread(completion.check, snapshot_in(reply))) is not None:
                            return outputs
            except grpc.RpcError as error:
                if is_rejection(error):
                    await in_thread(completion.check)
                await asyncio.sleep(watch.retry_delay(error))
            watch.check_deadlines()


async def undo_async(stack: StackClient, seconds: float | None = None) -> None:
    """Undo all steps of a flow, and wait up to `seconds` until its stack is gone."""
    _loop.adopt_running_loop()
    deletion = Deletion(stack, seconds)
    while not await in_thread(deletion.poll):  # noqa: ASYNC110 - polls the cluster
        await asyncio.sleep(UNDO_POLL_SECONDS)


@after_fork
def _reset() -> None:
    global _pool  # noqa: PLW0603 - the child has none of the pool's threads
    _pool = DaemonPool(_MAX_REQUEST_THREADS)
