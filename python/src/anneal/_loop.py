"""Runs async steps on one shared event loop.

The shared loop is the application's, from the first use of the async API until that loop stops. Otherwise it is a loop
in a background thread. The blocking API never adopts a loop, because its callers block their loop while they wait.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import logging
import threading
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterator
from concurrent.futures import Future
from typing import Any, Protocol

from ._errors import AnnealError, Retry
from ._fork import after_fork

# A loop does not announce that it has stopped, so the threads that wait for its tasks check at this interval.
_CHECK_SECONDS = 0.25
# A loop may pause this long, as between two calls of `run_until_complete`, before its steps are retried elsewhere.
_MAX_PAUSE_SECONDS = 2.0
# The member starts its timer before the call arrives, so its cancellation can precede the worker's deadline.
_DEADLINE_SKEW_SECONDS = 0.1
_log = logging.getLogger("anneal")


class Interrupted(Retry):
    """A step was stopped from outside, at a point that the step did not choose."""


class TimedOut(TimeoutError):
    """An async step was cancelled at its deadline."""


class _Call(Protocol):
    """The part of `Context` that this module uses."""

    flow: str
    step: str
    _on_cancel: Callable[[], None] | None

    @property
    def cancelled(self) -> bool: ...
    @property
    def seconds_left(self) -> float: ...
    def log(self, text: object) -> None: ...


class _Loops:
    """The event loops of this process and their steps. `lock` guards all fields."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.application: asyncio.AbstractEventLoop | None = None
        # A loop is added only when async steps block all existing loops, so the workers' capacity limits this list.
        self.background: list[asyncio.AbstractEventLoop] = []
        self.blocked: list[asyncio.AbstractEventLoop] = []
        self.jobs: set[_Job] = set()

    def choose(self) -> asyncio.AbstractEventLoop:
        """Return the loop on which a step starts now."""
        if self.application and self.application.is_running() and self.application not in self.blocked:
            return self.application
        loop = next((loop for loop in self.background if loop not in self.blocked), None)
        if loop is None:
            loop = asyncio.new_event_loop()
            self.background.append(loop)
            threading.Thread(target=_run_forever, args=(loop,), name="anneal-loop", daemon=True).start()
        return loop


def _run_forever(loop: asyncio.AbstractEventLoop) -> None:
    asyncio.set_event_loop(loop)
    while True:
        # A step that stops the loop, or whose subtask exits, must not stop the other steps.
        with contextlib.suppress(SystemExit, KeyboardInterrupt):
            loop.run_forever()


class _Job:
    """An awaitable that runs as a task while a worker thread supervises it."""

    def __init__(self, awaitable: Awaitable[Any], ctx: _Call) -> None:
        self.ctx = ctx
        self.loop: asyncio.AbstractEventLoop | None = None
        self.task: asyncio.Task[None] | None = None
        self.wake = threading.Event()
        self.outcome: Future[Any] = Future()
        self._awaitable = awaitable
        self._is_cancelling = False
        self._last_running = time.monotonic()

    def run(self) -> Any:
        """Return the result. After a cancellation, wait for the task's cleanup, so that a retry does not overlap it."""
        while not self.outcome.done():
            with _loops.lock:
                if self.task is None:
                    self._schedule()
                else:
                    self._supervise(self.task)
            seconds_left = self.ctx.seconds_left
            self.wake.wait(min(seconds_left, _CHECK_SECONDS) if seconds_left > 0 else _CHECK_SECONDS)
            self.wake.clear()
        return self.outcome.result()

    def _schedule(self) -> None:
        """Offer the job to the shared loop. Until the task exists, the job can move to another loop."""
        if self.ctx.cancelled:
            self.loop = None
            self._discard()
            raise self._cancellation()
        loop = _loops.choose()
        if loop is not self.loop:
            self.loop = loop
            # If the loop has just closed, the next check chooses another.
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(self._start, loop)

    def _supervise(self, task: asyncio.Task[None]) -> None:
        loop = task.get_loop()
        if loop.is_running():
            self._last_running = time.monotonic()
        has_stopped = loop.is_closed() or time.monotonic() - self._last_running > _MAX_PAUSE_SECONDS
        if (has_stopped or self.ctx.cancelled) and not self._is_cancelling:
            self._is_cancelling = True
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(task.cancel)
        if has_stopped and not self.outcome.done():
            raise Interrupted("the step's event loop stopped")

    def _start(self, loop: asyncio.AbstractEventLoop) -> None:
        with _loops.lock:
            if loop is not self.loop or self.task is not None:
                return
            self._last_running = time.monotonic()
            # Bypasses the loop's task factory: an eager factory would start the step while the lock is held.
            self.task = asyncio.Task(self._await(), loop=loop, name=f"anneal {self.ctx.flow} {self.ctx.step}")
        self.task.add_done_callback(self._finish)

    async def _await(self) -> None:
        try:
            self.outcome.set_result(await self._awaitable)
        except (asyncio.CancelledError, KeyboardInterrupt, GeneratorExit):
            raise
        except BaseException as error:  # noqa: BLE001 - `SystemExit` would otherwise stop the application's loop
            self.outcome.set_exception(error)

    def _finish(self, _: asyncio.Task[None]) -> None:
        if not self.outcome.done():
            self._discard()
            self.outcome.set_exception(self._cancellation())
        self.wake.set()

    def _discard(self) -> None:
        """Prevent the warning about a coroutine that was never awaited."""
        if inspect.iscoroutine(self._awaitable):
            self._awaitable.close()

    def _cancellation(self) -> Exception:
        if self.ctx.seconds_left <= _DEADLINE_SKEW_SECONDS:
            return TimedOut("the step exceeded its timeout and was cancelled")
        return Interrupted("the step was cancelled")


_loops = _Loops()


def adopt_running_loop(*, replace: bool = False) -> None:
    """Run async steps on the caller's loop. An adopted loop that is still running is kept, unless `replace` is set."""
    loop = asyncio.get_running_loop()
    with _loops.lock:
        if loop not in _loops.background and (replace or not (_loops.application and _loops.application.is_running())):
            _loops.application = loop


@contextlib.contextmanager
def blocking(flow: str | None = None) -> Iterator[None]:
    """Start async steps on another loop while the caller blocks its own, if it has one, to wait for `flow`.

    Raises:
        AnnealError: A step of `flow` has already started on the caller's loop, so the wait could never end.

    """
    loop, loops = _running_loop(), _loops
    if loop is None:
        yield
        return
    with loops.lock:
        jobs = [job for job in loops.jobs if job.loop is loop and not job.outcome.done()]
        loops.blocked.append(loop)
    try:
        if flow is not None:
            _check_suspended_steps(flow, [job.ctx for job in jobs if job.task not in (None, asyncio.current_task())])
        for job in jobs:
            job.wake.set()
        yield
    finally:
        with loops.lock:
            loops.blocked.remove(loop)


def _check_suspended_steps(flow: str, suspended: list[_Call]) -> None:
    for ctx in suspended:
        if ctx.flow == flow:
            raise AnnealError(f"cannot block until flow {flow} ends, because {ctx.step} is running on this event loop: use `await flow`")
    if suspended:
        _log.warning("a blocking wait for flow %s pauses %d async steps on this event loop: use `await flow`", flow, len(suspended))


def _running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def run_to_completion(value: Any, ctx: _Call) -> Any:
    """Return the result of a function that returned `value`: await an awaitable, and log the items of a generator."""
    if inspect.isawaitable(value):
        return _run_on_shared_loop(value, ctx)
    if inspect.isasyncgen(value):
        return _run_on_shared_loop(_log_messages(value, ctx), ctx)
    if isinstance(value, Generator):
        while True:
            try:
                ctx.log(next(value))
            except StopIteration as end:
                return end.value
    return value


def _run_on_shared_loop(awaitable: Awaitable[Any], ctx: _Call) -> Any:
    job = _Job(awaitable, ctx)
    ctx._on_cancel = job.wake.set  # noqa: SLF001 - hidden from steps, not from this module
    with _loops.lock:
        _loops.jobs.add(job)
    try:
        with blocking():
            return job.run()
    finally:
        with _loops.lock:
            _loops.jobs.discard(job)


async def _log_messages(messages: AsyncGenerator[Any, Any], ctx: _Call) -> None:
    """Log each value that an async generator yields. Async generators cannot return a result."""
    async with contextlib.aclosing(messages):
        async for text in messages:
            ctx.log(text)


# Never freed in the child: finalizing a task would run the step's cleanup, and the selectors are shared with the parent.
_inherited: list[_Loops] = []


@after_fork
def _reset_after_fork() -> None:
    global _loops  # noqa: PLW0603 - process-wide state
    _inherited.append(_loops)
    _loops = _Loops()
