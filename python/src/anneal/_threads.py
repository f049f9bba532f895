"""Thread pool for steps. The threads are daemons, so a hung step does not prevent the process from exiting."""

from __future__ import annotations

import queue
import threading
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable


class DaemonPool:
    """A bounded pool of daemon threads that are started on demand."""

    def __init__(self, max_threads: int) -> None:
        """Create an empty pool."""
        self._max_threads = max_threads
        self._jobs: queue.SimpleQueue[Callable[[], Any]] = queue.SimpleQueue()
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

    def _work(self) -> None:
        while True:
            self._jobs.get()()
            with self._lock:
                self._unfinished -= 1
