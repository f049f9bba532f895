"""Outcomes by idempotency key, so that a call that is resent after a reconnect runs only once."""

from __future__ import annotations

import threading
from collections import OrderedDict
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, NamedTuple

from ._preliminary_read import Before

if TYPE_CHECKING:
    from collections.abc import Callable

# An outcome is needed only until the cluster has committed it. An evicted outcome is recovered like a lost call.
_MAX_OUTCOMES = 10_000
_MAX_BYTES = 64 << 20


class Outcome(NamedTuple):
    """The answer to a mutating call, and the step definition that produced the answer."""

    answer: Any
    definition: object
    is_interrupted: bool = False
    before: Before = Before()
    """For a failed create, the result of the `read` that preceded the step."""
    is_final: bool = False
    """Whether the call failed, may have had an effect, and must not be repeated until a user asks for that."""


class OutcomeCache:
    """The outcomes of running and recently finished calls. Running calls are never evicted."""

    def __init__(self) -> None:
        """Create an empty cache."""
        self._lock = threading.Lock()
        self._running: dict[str, Future[Outcome]] = {}
        self._finished: OrderedDict[str, tuple[Outcome, int]] = OrderedDict()
        self._bytes = 0

    def get(self, key: str) -> Outcome | None:
        """Return the outcome of a call, waiting if the call is still running."""
        with self._lock:
            running, finished = self._running.get(key), self._finished.get(key)
        if running:
            return running.result()
        return finished[0] if finished else None

    def last_finished(self, key: str) -> Outcome | None:
        """Return the outcome of a call's last finished attempt, without waiting."""
        with self._lock:
            finished = self._finished.get(key)
        return finished[0] if finished else None

    def run_once(self, key: str, run: Callable[[], Outcome]) -> Outcome:
        """Call `run`, unless a call with the same key has succeeded or is running."""
        own: Future[Outcome] = Future()
        with self._lock:
            if (finished := self._finished.get(key)) and not finished[0].answer.HasField("failure"):
                return finished[0]
            running = self._running.setdefault(key, own)
        if running is own:
            try:
                own.set_result(self._store(key, run()))
            except BaseException as error:  # noqa: BLE001 - raised below, in every waiting thread
                own.set_exception(error)
            with self._lock:
                del self._running[key]
        return running.result()

    def _store(self, key: str, outcome: Outcome) -> Outcome:
        size = outcome.answer.ByteSize()
        with self._lock:
            _, replaced_size = self._finished.pop(key, (None, 0))
            self._finished[key] = (outcome, size)
            self._bytes += size - replaced_size
            while len(self._finished) > _MAX_OUTCOMES or self._bytes > _MAX_BYTES:
                _, (_, evicted_size) = self._finished.popitem(last=False)
                self._bytes -= evicted_size
        return outcome
