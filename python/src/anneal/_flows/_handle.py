"""Handles to flows that another process may have started."""

from __future__ import annotations

import functools
import time
from typing import TYPE_CHECKING, Any, Literal

from anneal import _loop
from anneal._errors import ClusterError, FlowCancelled, StepFailed
from anneal._ownership import cluster_for
from anneal._stacks._cancellation import announce_rollback, has_completed_before
from anneal._stacks._map_template import step_types
from anneal._stacks._signals import send_signal
from anneal._stacks._stack import CONFLICTS, StackClient, author, request_id
from anneal._stacks._template import WAIT_TYPE
from anneal._steps import REGISTRY
from anneal._wire import api
from anneal._workers import _local_worker

from ._results import Results
from ._watch import Completion, wait
from ._watch_async import in_thread, wait_async

if TYPE_CHECKING:
    from collections.abc import Generator

    from anneal._cluster import Cluster

FlowStatus = Literal["running", "waiting", "completed", "failed", "paused", "undoing", "undone"]
# A cancellation is repeated if the flow adds steps at the same moment.
_MAX_CANCEL_CONFLICTS = 20
# Time for a cancellation to reach the workers. The rollback then waits for the steps that ignore the cancellation.
_INTERRUPT_SECONDS = 2.0
_INTERRUPT_POLL_SECONDS = 0.05


class FlowHandle:
    """A reference to a flow by name. Created by `attach`. Awaiting the handle waits for the flow."""

    def __init__(self, name: str, *, cluster: Cluster | None = None, work: bool = True) -> None:
        """Create a handle without contacting the cluster. See `attach` for the options."""
        self.name = name
        self._cluster = cluster
        self._runs_steps = work

    def status(self) -> FlowStatus:
        """Return the flow's status. A flow is "waiting" if it has reached a sleep or signal wait, and no step is running."""
        stack = self._stack()
        snapshot = stack.show()
        if snapshot.status == "failed":
            return "failed"
        if snapshot.status == "converged":
            return "undone" if snapshot.action == "rollback" else "completed"
        if snapshot.paused:
            return "paused"
        if snapshot.action in ("rollback", "delete"):
            return "undoing"
        is_waiting = not snapshot.counts.in_flight and any(map(_is_waiting, stack.resources()))
        return "waiting" if is_waiting else "running"

    def results(self) -> Results:
        """Return the results that the steps have produced so far, by step name."""
        return Results(self._stack().outputs())

    def wait(self, timeout: float | None = None) -> Results:
        """Wait for the flow to finish, and return its results by step name.

        Raises:
            StepFailed: A step failed, or a signal timed out.
            FlowCancelled: The flow was cancelled or deleted.
            TimeoutError: The timeout expired. The flow keeps running.

        """
        return Results(wait(self._follow(), timeout))

    def signal(self, name: str, payload: object = None) -> None:
        """Send a signal, which is stored until the flow waits for it."""
        send_signal(self._stack().cluster, self.name, name, payload)

    def cancel(self, *, undo: bool = True, timeout: float | None = None) -> bool:
        """Stop the flow. Return False if its run has already completed or been undone.

        Args:
            undo: Whether to undo the steps of the unfinished run. If False, the flow is paused until `resume` is called.
            timeout: The number of seconds to wait for the undo, which continues after a `TimeoutError`.

        """
        is_cancelled = self._request_cancel(undo=undo)
        if is_cancelled and undo:
            try:
                self.wait(timeout)
            except (FlowCancelled, StepFailed):
                if self.status() != "undone":
                    raise
        return is_cancelled

    def resume(self) -> None:
        """Continue a flow that was paused, or cancelled with `undo=False`."""
        self._change("Resume", api.StackVerbRequest)

    async def status_async(self) -> FlowStatus:
        """Return the `status` without blocking the event loop."""
        return await in_thread(self.status)

    async def wait_async(self, timeout: float | None = None) -> Results:
        """Wait like `wait`. Cancelling the task does not cancel the flow."""
        _loop.adopt_running_loop()
        return Results(await wait_async(await in_thread(self._follow), timeout))

    async def signal_async(self, name: str, payload: object = None) -> None:
        """Send a `signal` without blocking the event loop."""
        await in_thread(self.signal, name, payload)

    async def cancel_async(self, *, undo: bool = True, timeout: float | None = None) -> bool:
        """Stop the flow like `cancel`, without blocking the event loop."""
        _loop.adopt_running_loop()
        is_cancelled = await in_thread(functools.partial(self._request_cancel, undo=undo))
        if is_cancelled and undo:
            try:
                await self.wait_async(timeout)
            except (FlowCancelled, StepFailed):
                if await self.status_async() != "undone":
                    raise
        return is_cancelled

    def __await__(self) -> Generator[Any, None, Results]:
        """Wait for the flow without a timeout."""
        return self.wait_async().__await__()

    def __repr__(self) -> str:
        """Show the flow's name."""
        return f"<handle of flow {self.name}>"

    def _stack(self) -> StackClient:
        self._cluster = self._cluster or cluster_for(self.name)
        return StackClient(self._cluster, self.name)

    def _follow(self) -> Completion:
        """Start a worker if this process defines steps of the flow, whose own process may have exited."""
        stack = self._stack()
        defined = {name for step in list(REGISTRY.values()) for name in (step.type, *step.previous_names)}
        if (
            self._runs_steps
            and defined
            and defined & ({item.type for item in stack.resources()} | step_types(stack.load_for_matching().resources))
        ):
            _local_worker.ensure_worker(stack.cluster)
        return Completion(stack)

    def _request_cancel(self, *, undo: bool) -> bool:
        paused_at = 0
        for _ in range(_MAX_CANCEL_CONFLICTS):
            snapshot = self._stack().show()
            # Rolling back a settled revision would undo a run that has succeeded.
            if snapshot.settled_revision == snapshot.revision:
                if paused_at:
                    self.resume()
                return False
            try:
                if not undo:
                    self._change("Cancel", api.CancelRequest)
                elif snapshot.action != "rollback":
                    if snapshot.status == "converging" or self._has_running_steps():
                        paused_at = self._interrupt_steps()
                        # The flow's script may have seen such a run succeed, and exited.
                        if has_completed_before(self._stack(), snapshot.revision, paused_at):
                            continue
                    self._roll_back(snapshot)
            except ClusterError as error:
                if error.reason not in CONFLICTS:
                    raise
                continue
            return True
        raise ClusterError(f"cannot cancel flow {self.name} while it keeps changing: call cancel(undo=False) first")

    def _interrupt_steps(self) -> int:
        """Pause the flow and cancel its running steps, which a rollback alone would let finish. Return the pause's log index."""
        announce_rollback(self._stack())
        reply = self._change("Cancel", api.CancelRequest)
        deadline = time.monotonic() + _INTERRUPT_SECONDS
        while self._has_running_steps() and time.monotonic() < deadline:
            time.sleep(_INTERRUPT_POLL_SECONDS)
        return int(reply.index)

    def _roll_back(self, snapshot: Any) -> None:
        # The default target is the run itself if the interrupted steps have completed the run, or if the run has resumed a flow
        # that never completed. A revision is named only then, because that also undoes earlier runs that have failed.
        if not self._change("Rollback", api.RollbackRequest, base_revision=snapshot.revision).changed:
            self._change("Rollback", api.RollbackRequest, to_revision=snapshot.settled_revision, base_revision=snapshot.revision)

    def _has_running_steps(self) -> bool:
        return any(resource.action for resource in self._stack().resources(phases=["in_flight"]))

    def _change(self, method: str, message: Any, **fields: Any) -> Any:
        stack = self._stack()
        if "by" in message.DESCRIPTOR.fields_by_name:
            fields["by"] = author()
        request = message(request_id=request_id(), namespace=stack.namespace, name=self.name, **fields)
        return stack.cluster.call(f"/anneal.v1.Stacks/{method}", request)


def _is_waiting(resource: Any) -> bool:
    return bool(resource.type == WAIT_TYPE and resource.awaits_signal)


def attach(name: str, *, cluster: Cluster | None = None, work: bool = True) -> FlowHandle:
    """Return a handle with which to wait for, signal or cancel a flow.

    If the flow does not exist, the handle's methods raise `ClusterError` with the reason `stack_not_found`.

    Args:
        name: The name of the flow.
        cluster: The cluster to use. Defaults to `connect()`.
        work: Whether `wait` and `cancel` start a worker if this process defines steps of the flow.

    """
    return FlowHandle(name, cluster=cluster, work=work)
