"""Waits for a flow, given only the name of its stack."""

from __future__ import annotations

import contextlib
import itertools
import json
import math
import sys
import time
from typing import TYPE_CHECKING, Any

import grpc

from anneal import _loop
from anneal._errors import AnnealError, ClusterError, FlowCancelled, StepFailed
from anneal._stacks._cancellation import announced_rollback, is_announcement
from anneal._stacks._stack import MAP_AUTHOR, StackClient, author, request_id
from anneal._stacks._template import EXPANDER_PREFIX, OPEN
from anneal._wire import api
from anneal._workers import _local_worker
from anneal._workers._flow_hints import WATCHED_FLOWS
from anneal._workers._older_objects import SPARED_REMARK, is_spared
from anneal._workers._secrets import MASK, without_text

from ._progress import print_event

if TYPE_CHECKING:
    from collections.abc import Iterator

# Streams are reopened at this interval, which bounds the time spent on a member that has stalled.
_WATCH_SECONDS = 10.0
# Even `wait(0)` must have the time to see that a flow has finished.
_MIN_WATCH_SECONDS = 0.1
_UNREACHABLE_AFTER_SECONDS = 60.0
_RECONNECT_DELAY_SECONDS = 0.5
# The client that announces a rollback requests it within seconds. After this time, that client is presumed dead.
_ROLLBACK_SECONDS = 60.0
UNDO_POLL_SECONDS = 0.1

Outputs = dict[str, Any]


class Completion:
    """Decides whether a run of a flow has ended."""

    def __init__(self, stack: StackClient, reply: Any = None, *, lock: contextlib.AbstractContextManager[Any] | None = None) -> None:
        """Follow the submission that returned `reply`, or the latest run if `reply` is None.

        A flow holds `lock` between submitting and calling `follow`. Otherwise the flow's new revision could be mistaken
        for a change by another client.
        """
        self.stack = stack
        self._lock = lock or contextlib.nullcontext()
        self.follow(reply, is_open=False)

    def follow(self, reply: Any, *, is_open: bool) -> None:
        """Switch to a later submission. With `is_open`, a wait ends when the steps declared so far are complete."""
        self.is_open = is_open
        self._is_attached = reply is None
        self._stack_id: int = reply.stack_id if reply else 0
        self._revision: int = reply.revision if reply else 0
        self._start_index: int = reply.index if reply else 0
        self._rollback_revision = 0
        self._rollback_deadlines: dict[int, float] = {}
        self.awaits_rollback = False
        """Whether the last check found the flow paused by a cancellation that is about to roll it back."""
        self.index = self._start_index
        """The log index up to which events have been received."""

    @property
    def is_rolled_back(self) -> bool:
        """Whether the run has been followed by a rollback, which may still be running."""
        return self._rollback_revision > 0

    def may_have_ended(self, snapshot: Any) -> bool:
        """Return whether a snapshot of the stack is worth passing to `check`."""
        is_idle = not snapshot.counts.in_flight and not snapshot.counts.ready
        is_revised = snapshot.revision != self._revision
        return bool(snapshot.status != "converging" or snapshot.paused or is_revised or (self.is_open and is_idle))

    def check(self, snapshot: Any = None) -> Outputs | None:
        """Return the results if the run has succeeded, or None if it continues. Raise its failure otherwise. May block."""
        try:
            with self._lock:
                return self._check(snapshot or self.stack.show())
        except ClusterError as error:
            if error.reason == "stack_not_found" and self._stack_id:
                raise deleted_error(self.stack.name) from None
            raise

    def _check(self, snapshot: Any) -> Outputs | None:
        self._stack_id = self._stack_id or snapshot.id
        if snapshot.status == "deleting" and snapshot.id == self._stack_id and not (snapshot.stuck or snapshot.counts.failed):
            # This process may be the only worker that can undo the steps.
            return None
        if snapshot.status in ("deleting", "deleted") or snapshot.id != self._stack_id:
            raise deleted_error(self.stack.name)
        if snapshot.revision < self._revision:
            return None
        if snapshot.revision > self._revision:
            self._follow_revisions(snapshot.revision)
        self.awaits_rollback = snapshot.paused and self._expects_rollback(snapshot)
        return None if self.awaits_rollback else self._outcome(snapshot)

    def _outcome(self, snapshot: Any) -> Outputs | None:
        name = self.stack.name
        if snapshot.status == "failed" and not self._awaits_restarted_worker():
            raise self.failure(snapshot)
        if snapshot.status == "converged":
            if self.is_rolled_back:
                raise self._step_failure() or FlowCancelled(f"flow {name} was cancelled and rolled back{self._spared_steps()}")
            if all(item.json and not item.hidden and MASK not in item.json for item in snapshot.outputs):
                return {item.name: json.loads(item.json) for item in snapshot.outputs}
            return self.stack.outputs()
        if snapshot.paused and self._is_cancelled():
            raise FlowCancelled(f"flow {name} was cancelled; to continue the flow, run `anneal stack resume {name}`")
        if self.is_open and (marker := self.stack.resource(OPEN)) and marker.hook:
            return self.stack.outputs()
        return None

    def reject_cancelled(self, snapshot: Any) -> None:
        """Raise an error if another client has cancelled this run, which a further submission would restart."""
        if snapshot.status == "deleting" or self._stack_id not in (0, snapshot.id):
            raise deleted_error(self.stack.name)
        is_rolled_back = snapshot.action == "rollback" and self._step_failure() is None
        if is_rolled_back or (snapshot.paused and self._is_cancelled()):
            raise FlowCancelled(f"flow {self.stack.name} was cancelled")

    def _follow_revisions(self, latest: int) -> None:
        for revision in self.stack.changes_after(self._revision):
            if revision.revision > latest:
                break
            self._rollback_revision = revision.revision if revision.change == "rollback" else 0
            if not self.is_rolled_back and not self._is_attached:
                raise AnnealError(f"flow {self.stack.name} was changed concurrently by another client")
        self._revision = latest

    def _expects_rollback(self, snapshot: Any) -> bool:
        """Return whether a paused flow is about to be rolled back, for which this process may be the only worker."""
        if (index := announced_rollback(self.stack)) is None:
            # The rollback may have started since the snapshot was taken.
            return bool(self.stack.show().revision != snapshot.revision)
        return time.monotonic() < self._rollback_deadlines.setdefault(index, time.monotonic() + _ROLLBACK_SECONDS)

    def _awaits_restarted_worker(self) -> bool:
        """Return whether the stack is stuck only because a crashed worker has not returned yet."""
        latest = next((event for event in self.stack.recent_events() if event.resource), None)
        return latest is not None and (latest.kind, latest.code) == ("retrying", "worker_lost") and self._step_failure() is None

    def _is_cancelled(self) -> bool:
        """Distinguish a cancellation from a pause, after which an operator is expected to resume the flow."""
        return next((event.kind for event in self.stack.recent_events() if event.kind in ("paused", "cancelled")), "") == "cancelled"

    def failure(self, snapshot: Any) -> AnnealError:
        """Return the error of a failed stack."""
        return self._step_failure() or AnnealError(f"flow {self.stack.name} failed: {snapshot.reason}{self._spared_steps()}")

    def _step_failure(self) -> StepFailed | None:
        """Return the run's first failure, which caused any later ones."""
        first = None
        first_undo = None
        undo_errors: dict[str, str] = {}
        for event in self.stack.recent_events():
            starts_run = event.code == "revised" and MAP_AUTHOR not in event.arguments.get("author", "")
            if starts_run if self._is_attached else event.index < self._start_index:
                break
            if event.kind == "failed" and event.resource:
                first = event
                if self.is_rolled_back and event.action == "delete" and event.revision >= self._rollback_revision:
                    undo_errors.setdefault(event.resource, event.text)
                    first_undo = event
            elif self.is_rolled_back and is_announcement(event):
                # A step that raises an exception because it was cancelled has not failed by itself.
                first = first_undo
        if first is None:
            return None
        if undo_errors.get(first.resource) == first.text:
            del undo_errors[first.resource]
        failed_undos = "".join(f"; the rollback failed to undo {name}: {text}" for name, text in sorted(undo_errors.items()))
        error = StepFailed(first.resource.removeprefix(EXPANDER_PREFIX), first.text + failed_undos + self._spared_steps())
        cause = _local_worker.step_error(self.stack.cluster, self.stack.name, first.resource)
        # The cluster also knows the secrets that reach a step through other steps.
        error.__cause__ = without_text(cause) if cause and MASK in first.text else cause
        return error

    def _spared_steps(self) -> str:
        """Return the end of an error message, which names the steps that the rollback did not undo."""
        if not self.is_rolled_back:
            return ""
        events = itertools.takewhile(lambda event: event.revision >= self._rollback_revision, self.stack.recent_events())
        if not (names := sorted({event.resource for event in events if is_spared(event)})):
            return ""
        return f"; the rollback did not undo {', '.join(names)}, because {SPARED_REMARK}. To undo such a step, declare `undo_existing=True`"


class Watch:
    """The state of one wait across reconnections. No method blocks, so that threads and tasks can share this logic."""

    def __init__(self, completion: Completion, timeout: float | None) -> None:
        """Start the timeout."""
        self._completion = completion
        self._stack = completion.stack
        self._deadline = deadline_after(timeout)
        self._last_response = time.monotonic()
        self._prints = sys.stderr is not None and sys.stderr.isatty()

    @contextlib.contextmanager
    def stream(self) -> Iterator[Any]:
        """Open a stream of events and snapshots."""
        stack, index = self._stack, self._completion.index
        request = api.WatchRequest(
            namespace=stack.namespace, stack=stack.name, after_index=max(index - 1, 1), from_now=not index, with_stack=True
        )
        seconds = max(min(self._deadline - time.monotonic(), _WATCH_SECONDS), _MIN_WATCH_SECONDS)
        replies = stack.cluster.watch("/anneal.v1.Events/Watch", request, seconds)
        try:
            yield replies
        finally:
            replies.cancel()

    @contextlib.contextmanager
    def progress(self) -> Iterator[None]:
        """Let local steps print their progress, if this process has a terminal."""
        if self._prints:
            WATCHED_FLOWS[self._stack.name] = set()
        try:
            yield
        finally:
            WATCHED_FLOWS.pop(self._stack.name, None)

    def receive(self, reply: Any) -> bool:
        """Process a reply, and return whether to check for completion."""
        self._last_response = time.monotonic()
        kind, completion = reply.WhichOneof("reply"), self._completion
        if kind == "stack":
            return completion.may_have_ended(reply.stack)
        # Resume after the entries that are known to be complete, so that an idle flow does not print its last event again.
        completion.index = max(completion.index, reply.progress_index + (kind == "progress"))
        if kind == "event" and self._prints:
            print_event(reply.event, WATCHED_FLOWS.get(self._stack.name, set()))
        return bool(kind == "event" and completion.is_open and reply.event.resource == OPEN)

    def retry_delay(self, error: grpc.RpcError) -> float:
        """Prepare to reopen a failed stream, and return the delay in seconds."""
        if error.code() == grpc.StatusCode.DEADLINE_EXCEEDED:
            return 0
        if error.code() == grpc.StatusCode.OUT_OF_RANGE:
            # The events have expired, but a snapshot suffices.
            self._completion.index = 0
            return 0
        self._stack.cluster.switch_endpoint()
        return _RECONNECT_DELAY_SECONDS

    def check_deadlines(self) -> None:
        """Raise an error if the wait must not continue."""
        if time.monotonic() - self._last_response > _UNREACHABLE_AFTER_SECONDS:
            endpoints = ", ".join(self._stack.cluster.endpoints)
            raise ClusterError(f"cannot reach a member at {endpoints}; run the program again to resume the flow")
        if time.monotonic() >= self._deadline:
            raise TimeoutError(f"flow {self._stack.name} is still running")


def reject_cancelled_since(stack: StackClient, earlier: Any, snapshot: Any) -> None:
    """Raise an error if another client has cancelled or deleted the flow between two snapshots."""
    if snapshot.status == "deleting" or snapshot.id != earlier.id:
        raise deleted_error(stack.name)
    if (snapshot.revision, snapshot.paused) != (earlier.revision, earlier.paused):
        Completion(stack).reject_cancelled(snapshot)


def deleted_error(flow: str) -> FlowCancelled:
    """Return the error for a flow that was deleted during a run."""
    return FlowCancelled(f"flow {flow} was deleted concurrently by another client")


def deadline_after(timeout: float | None) -> float:
    """Convert a timeout to a `time.monotonic()` value."""
    return math.inf if timeout is None else time.monotonic() + timeout


def is_rejection(error: grpc.RpcError) -> bool:
    """Return whether reopening a stream is futile. `Completion.check` then raises the appropriate error."""
    return error.code() in (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNAUTHENTICATED)


def snapshot_in(reply: Any) -> Any:
    """Return the snapshot in a watch reply, or None."""
    return reply.stack if reply.HasField("stack") else None


def wait(completion: Completion, timeout: float | None = None) -> Outputs:
    """Block until a run has ended, and return the stored form of its results."""
    watch = Watch(completion, timeout)
    with _loop.blocking(completion.stack.name), watch.progress():
        while True:
            try:
                with watch.stream() as replies:
                    for reply in replies:
                        if watch.receive(reply) and (outputs := completion.check(snapshot_in(reply))) is not None:
                            return outputs
            except grpc.RpcError as error:
                if is_rejection(error):
                    completion.check()
                time.sleep(watch.retry_delay(error))
            watch.check_deadlines()


class Deletion:
    """Deletes a stack, which undoes all steps of its flow."""

    def __init__(self, stack: StackClient, timeout: float | None) -> None:
        """Start the timeout. The first call of `poll` starts the deletion."""
        self._stack = stack
        self._deadline = deadline_after(timeout)
        self._reply: Any = None

    def poll(self) -> bool:
        """Return whether the stack is gone. Raise an error if an undo has failed or the timeout has expired."""
        stack = self._stack
        try:
            if self._reply is None:
                request = api.DeleteRequest(request_id=request_id(), namespace=stack.namespace, name=stack.name, by=author())
                self._reply = stack.cluster.call("/anneal.v1.Stacks/Delete", request)
            snapshot = stack.show()
        except ClusterError as error:
            if error.reason == "stack_not_found":
                return True
            raise
        if snapshot.id != self._reply.stack_id:
            return True
        if snapshot.status == "failed" or snapshot.stuck or snapshot.counts.failed:
            raise Completion(stack, self._reply).failure(snapshot)
        if time.monotonic() >= self._deadline:
            raise TimeoutError(f"flow {stack.name} is still being undone")
        return False


def undo(stack: StackClient, timeout: float | None = None) -> None:
    """Undo all steps of a flow, and block until its stack is gone."""
    deletion = Deletion(stack, timeout)
    with _loop.blocking(stack.name):
        while not deletion.poll():
            time.sleep(UNDO_POLL_SECONDS)
