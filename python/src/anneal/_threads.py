"""Daemon threads for steps and blocking calls, so that a hung call does not prevent the process from exiting."""

from __future__ import annotations

import asyncio
import contextvars
import queue
import threading
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from collections.abc import Callable

T = TypeVar("T")


class DaemonPool:
    """A bounded pool of daemon threads that are started on demand."""

    def __init__(self, max_threads: int) -> None:
        """Create an empty pool."""
        self._max_threads = max_threads
        self._jobs: queue.SimpleQueue[Callable[[], Any] | None] = queue.SimpleQueue()
        self._lock = threading.Lock()
        self._started = 0
        self._unfinished = 0

    def submit(self, job: Callable[[], Any]) -> None:
        """Queue a job, and start a new thread if all threads are busy and the limit allows."""
        with self._lock:
            self._unfinished += 1
            if self._unfinished > self._started < self._max_threads:
                self._started += 1
                threading.Thread(target=self._work, name="anneal-step", daemon=True).start()
        self._jobs.put(job)

    def close(self) -> None:
        """End the threads once the queued jobs have finished. No job may be submitted afterward."""
        for _ in range(self._started):
            self._jobs.put(None)

    def _work(self) -> None:
        while job := self._jobs.get():
            job()
            # An idle thread must not retain the arguments of its last call.
            del job
            with self._lock:
                self._unfinished -= 1


async def in_thread(function: Callable[[], T]) -> T:
    """Call a blocking function in a new thread. Unlike `asyncio.to_thread`, an abandoned call does not delay shutdown."""
    outcome: Future[T] = Future()
    outcome.set_running_or_notify_cancel()

    def run() -> None:
        try:
            outcome.set_result(function())
        except BaseException as error:  # noqa: BLE001 - raised in the awaiting task
            outcome.set_exception(error)

    threading.Thread(target=contextvars.copy_context().run, args=(run,), name="anneal-call", daemon=True).start()
    return await asyncio.wrap_future(outcome)
