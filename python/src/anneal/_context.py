"""The context that a running step receives."""

from __future__ import annotations

import logging
import threading
import time
from typing import TYPE_CHECKING, Any

from ._loop import blocking

if TYPE_CHECKING:
    from collections.abc import Callable


class Context:
    """Execution context of a step, passed as its `ctx` argument."""

    def __init__(self, call: Any, on_progress: Callable[[str], None]) -> None:
        """Build the context from the cluster's call message."""
        self.key: str = call.known.private.decode(errors="replace") or call.key
        """Idempotency key, shared by all attempts of the step and by `read` and `undo` of the object that it created.
        Pass the key to services that deduplicate requests. Each `update` has its own key."""
        self.token: int = call.token
        """Fencing token, which increases with every call for the same object. A service that stores the highest can reject stale calls."""
        self.flow: str = call.stack
        self.step: str = call.resource
        self._on_progress = on_progress
        self._monotonic_deadline = time.monotonic() + call.ends_in_ms / 1000 if call.ends_in_ms else float("inf")
        self.deadline: float = time.time() + self.seconds_left
        """The `time.time()` timestamp at which `seconds_left` reaches zero."""
        self._cancelled = threading.Event()
        self._on_cancel: Callable[[], None] | None = None
        self.partial_result: Any = None
        """The value last passed to `record_partial`, or None."""

    @property
    def cancelled(self) -> bool:
        """Whether the step must stop because it is no longer needed, it timed out, or the worker lost its cluster."""
        return self._cancelled.is_set() or self.seconds_left <= 0

    @property
    def seconds_left(self) -> float:
        """Seconds until the deadline, after which the step must not cause side effects."""
        return self._monotonic_deadline - time.monotonic()

    def wait(self, seconds: float) -> bool:
        """Sleep for `seconds` or until the step is cancelled, and return whether it is cancelled.

        This method blocks the thread. In an async step, use `asyncio.sleep`.
        """
        with blocking():
            return self._cancelled.wait(min(seconds, max(self.seconds_left, 0))) or self.cancelled

    def log(self, text: object) -> None:
        """Report progress. The message is shown while the step runs and is stored with its outcome."""
        _flow_logger(self.flow).info("%s: %s", self.step, text)
        self._on_progress(str(text))

    def record_partial(self, result: Any) -> Any:
        """Record and return a partial result. If the step fails later, `undo` is called with that result."""
        self.partial_result = result
        return result

    def cancel(self) -> None:
        """Ask the step to stop. An async step receives `asyncio.CancelledError`."""
        self._cancelled.set()
        if on_cancel := self._on_cancel:
            on_cancel()


def _flow_logger(flow: str) -> logging.Logger:
    """Return the logger `anneal.FLOW` without registering it, because `logging` never frees a registered logger."""
    name = ancestor = f"anneal.{flow}"
    while ancestor != "anneal" and ancestor not in logging.root.manager.loggerDict:
        ancestor = ancestor.rpartition(".")[0]
    if ancestor == name:
        return logging.getLogger(name)
    logger = logging.Logger(name)  # noqa: LOG001 - must not be registered
    logger.parent = logging.getLogger(ancestor)
    return logger
