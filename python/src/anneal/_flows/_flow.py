"""Flows: graphs of step calls, each submitted to the cluster as a stack."""

from __future__ import annotations

import contextvars
import sys
import threading
from typing import TYPE_CHECKING, Any, Literal

from anneal import _loop, _ownership
from anneal._calls import Call, Result
from anneal._errors import AnnealError, ClusterError, FlowCancelled
from anneal._stacks._signals import send_signal
from anneal._stacks._stack import CONFLICTS, CREATE, UP, StackClient, Submission
from anneal._stacks._template import OPEN, Template, is_held, is_internal
from anneal._steps import REGISTRY, Step
from anneal._wire import api
from anneal._workers import _local_worker
from anneal._workers._flow_hints import set_used_paths
from anneal._workers._secrets import remember_secret

from . import _exit, _watch
from ._declaration import Declaration, StoredFlow
from ._map_calls import MapCall
from ._results import Change, Results
from ._stale_signals import StaleSignals, waits_with_subject
from ._watch_async import in_thread, undo_async, wait_async

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping
    from types import TracebackType

    from anneal._cluster import Cluster

OnFailure = Literal["continue", "stop", "undo"]
_ON_FAILURE = {"continue": 1, "stop": 2, "undo": 3}
# A conflict normally means that a worker expanded one of the flow's maps.
_MAX_CONFLICTS = 200
_CURRENT_FLOW: contextvars.ContextVar[Flow | None] = contextvars.ContextVar("anneal_flow", default=None)


class Flow:
    """The desired set of step calls. Running the program again with different calls updates the flow."""

    def __init__(
        self,
        name: str,
        *,
        on_failure: OnFailure = "stop",
        cluster: Cluster | None = None,
        start: bool = True,
        work: bool = True,
        take_over: bool = False,
    ) -> None:
        """Create a flow, or resume the existing flow with this name. See `flow` for the options."""
        if on_failure not in _ON_FAILURE:
            raise TypeError(f"on_failure of flow {name} must be one of continue, stop, undo, not {on_failure!r}")
        self.name = name
        self.on_failure = on_failure
        self._cluster = cluster
        self._auto_start = start
        self._runs_steps = work
        self._take_over = take_over
        self._declaration = Declaration(name)
        self._stored = StoredFlow()
        self._stale_signals: StaleSignals | None = None
        # Stays set after an exception in the block, because the calls are then incomplete.
        self._is_open = False
        self._partial_starts = 0
        self._completion: _watch.Completion | None = None
        # Set instead of `_completion` if an earlier run has completed all steps that are declared so far.
        self._replayed: _watch.Outputs | None = None
        self._replayed_snapshot: Any = None
        # Tasks of one block can add calls while another thread submits the flow.
        self._calls: list[Call] = []
        self._start_lock = threading.RLock()
        self._context_token: contextvars.Token[Flow | None] | None = None

    @staticmethod
    def present() -> Flow:
        """Return the flow of the enclosing `with` block."""
        flow = _CURRENT_FLOW.get()
        if flow is None:
            raise AnnealError("steps must be called within `with anneal.flow(NAME):`; to call the function directly, use STEP.function(…)")
        return flow

    def __enter__(self) -> Flow:  # noqa: PYI034 - not subclassed
        """Make this the current flow, to which step calls are added."""
        self._context_token = _CURRENT_FLOW.set(self)
        self._is_open = True
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Start the flow, unless the block raised an exception or `start=False` was passed."""
        if self._leave_block(kind):
            self.start()

    async def __aenter__(self) -> Flow:  # noqa: PYI034 - not subclassed
        """Make this the current flow of the task. Async steps run on the task's event loop."""
        _loop.adopt_running_loop()
        return self.__enter__()

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Start the flow like `__exit__`, without blocking the event loop."""
        if self._leave_block(kind):
            await self.start_async()

    def _leave_block(self, kind: type[BaseException] | None) -> bool:
        """End the block, and return whether to start the flow."""
        if self._context_token:
            _CURRENT_FLOW.reset(self._context_token)
        if kind is not None:
            return False
        self._is_open = False
        if self._completion and self._completion.is_rolled_back and self._declaration.submitted == len(self._calls):
            # A `wait()` inside the block failed, and the program caught the exception. The flow was rolled back, so
            # submitting again would rerun the undone steps.
            self._completion.is_open = False
            return False
        # Even with `start=False`, a block that has already submitted all its calls needs a final submission to close
        # the flow.
        return self._auto_start or (self._partial_starts > 0 and self._declaration.submitted == len(self._calls))

    def add(self, step: Step[Any], name: str | None, arguments: dict[str, Any]) -> Result[Any]:
        """Add a step call and return a reference to its result."""
        return self._append(Call(step, name, arguments))

    def add_map(self, step: Step[Any], items: Any, shared: Mapping[str, Any]) -> Result[Any]:
        """Add a call of a step for each item, and return a reference to the list of their results. See `Step.map`."""
        waits = sum(call.step.type not in REGISTRY for call in self._calls)
        return self._append(MapCall(step, items, shared, stage=self._partial_starts + waits))

    def _append(self, call: Call) -> Result[Any]:
        self._calls.append(call)
        return Result(call)

    @property
    def cluster(self) -> Cluster:
        """The cluster that runs the flow."""
        self._cluster = self._cluster or _ownership.cluster_for(self.name)
        return self._cluster

    @property
    def _stack(self) -> StackClient:
        return StackClient(self.cluster, self.name)

    @property
    def template(self) -> dict[str, Any]:
        """The flow as a stack template."""
        with self._start_lock:
            self._declaration.calls = list(self._calls)
            return self._build(is_open=False).document()

    def start(self) -> Flow:
        """Submit the flow. Unchanged steps are kept. Removed steps are undone, but only once the block has ended."""
        with self._start_lock:
            if not self._calls:
                raise AnnealError(f"flow {self.name} has no steps; to undo all of its earlier steps, call flow.undo()")
            is_open = self._is_open
            self._declaration.calls = list(self._calls)
            # Submit before starting the worker, so that obsolete steps of the previous run are never started.
            reply = self._submit(is_open=is_open)
            if reply is not None:
                self._follow(reply, is_open=is_open)
            self._declaration.submitted = len(self._declaration.calls)
            self._partial_starts += is_open
        return self

    async def start_async(self) -> Flow:
        """Submit the flow like `start`, without blocking the event loop."""
        _loop.adopt_running_loop()
        return await in_thread(self.start)

    def _follow(self, reply: Any, *, is_open: bool) -> None:
        """Run the steps of a submission. Tasks that already wait for this flow now wait for that submission."""
        self._replayed = self._replayed_snapshot = None
        self._completion = self._completion or _watch.Completion(self._stack, lock=self._start_lock)
        self._completion.follow(reply, is_open=is_open)
        self._serve_until_exit(self._completion)

    def _serve_until_exit(self, completion: _watch.Completion) -> None:
        if self._runs_steps:
            _exit.install()
            _local_worker.ensure_worker(self.cluster)
            _exit.remember(completion)

    def _is_started(self) -> bool:
        """Return whether the cluster has the flow as it is now declared."""
        was_open = self._replayed is not None or (self._completion is not None and self._completion.is_open)
        return 0 < self._declaration.submitted == len(self._calls) and (self._is_open or not was_open)

    def _ensure_started(self) -> None:
        with self._start_lock:
            if not self._is_started():
                self.start()

    def _submit(self, *, is_open: bool) -> Any:
        """Create the stack, or update it if this program owns it. Return None if no submission is needed."""
        self._register_types()
        if not self._declaration.submitted:
            self._stored = StoredFlow()
            try:
                return self._send(self._submission(CREATE, self._build(is_open=is_open)))
            except ClusterError as error:
                if error.reason != "stack_exists":
                    raise
        for _ in range(_MAX_CONFLICTS):
            snapshot = self._load(checks_owner=True)
            self._reject_cancelled(snapshot)
            template = self._build(is_open=is_open)
            if not self._declaration.submitted and (is_open or waits_with_subject(template)):
                self._stale_signals = StaleSignals(self._stack, self._stored.template)
            if is_open and self._completion is None and self._replay(template):
                self._replayed_snapshot = snapshot
                return None
            if self._stale_signals:
                self._stale_signals.skip(template)
            try:
                return self._send(self._submission(UP, template, base_revision=snapshot.revision if snapshot else None))
            except ClusterError as error:
                if error.reason not in CONFLICTS:
                    raise
        raise AnnealError(f"cannot submit flow {self.name}, because another client keeps changing the flow")

    def _reject_cancelled(self, snapshot: Any) -> None:
        try:
            if snapshot and self._completion and self._completion.is_open:
                self._completion.reject_cancelled(snapshot)
            elif snapshot and self._replayed_snapshot:
                _watch.reject_cancelled_since(self._stack, self._replayed_snapshot, snapshot)
        except FlowCancelled:
            # The exception may end the script, whose worker must first undo the steps.
            self._serve_until_exit(self._completion or _watch.Completion(self._stack))
            raise

    def _load(self, *, checks_owner: bool) -> Any:
        """Load the stored flow. For a dynamic flow, return the `Stack` message on which the next submission is based."""
        stack = self._stack
        is_continued = self._replayed_snapshot is not None or (self._completion is not None and self._completion.is_open)
        is_dynamic = self._is_open or is_continued or bool(self._declaration.maps)
        try:
            snapshot = stack.show() if is_dynamic else None
            has_failed = snapshot is not None and snapshot.status == "failed"
            template = stack.load(with_secrets=True) if is_dynamic else stack.load_for_matching()
            self._stored = StoredFlow(template, stack.pending_undos(), has_failed, stack.has_object)
        except ClusterError as error:
            if error.reason != "stack_not_found":
                raise
            if is_continued:
                raise _watch.deleted_error(self.name) from None
            self._stored = StoredFlow()
            return None
        if checks_owner:
            _ownership.check_owner(
                self.name, self._stored.template.description, self._stored.step_types(), REGISTRY, take_over=self._take_over
            )
        return snapshot

    def _replay(self, template: Template) -> bool:
        """Use the stored results, if an earlier run has completed the declared steps of an open flow."""
        stored = self._stored.template
        declared = {name: item for name, item in template.resources.items() if name != OPEN and not is_held(item)}
        if not stored.contains(declared, template.secrets):
            return False
        if not declared.keys() <= {resource.name for resource in self._stack.resources(phases=["settled"])}:
            return False
        self._replayed = {name: value for name, value in self._stack.outputs().items() if name in declared}
        return True

    def _build(self, *, is_open: bool) -> Template:
        return self._declaration.build(_ownership.description(), self._stored, is_open=is_open)

    def _submission(self, verb: int, template: Template | None = None, **fields: Any) -> Submission:
        options = api.StackOptions(on_failure=_ON_FAILURE[self.on_failure])
        return self._stack.submission(template or self._build(is_open=self._is_open), verb, options=options, **fields)

    def _send(self, submission: Submission) -> Any:
        if self._runs_steps:
            # Record the paths before submitting, because a local worker may receive the steps immediately.
            set_used_paths(self.cluster, self.name, self._declaration.used_paths())
            # A step that need not run again may still have passed its secret on.
            remember_secret(self.name, self._declaration.secret_arguments())
        try:
            return self._stack.submit(submission)
        except ClusterError as error:
            raise self._with_hint(error) from None

    def _with_hint(self, error: ClusterError) -> ClusterError:
        if not self._runs_steps and "unknown_resource_type" in error.problem_codes:
            return ClusterError(f"no worker has registered these steps yet: run `python -m anneal worker MODULE` ({error})")
        return error

    def _register_types(self) -> None:
        if self._runs_steps:
            _local_worker.register_types(self.cluster)

    def preview(self) -> list[Change]:
        """Return the changes that `start` would make. Items that a map will add or remove are not known yet."""
        with self._start_lock:
            self._declaration.calls = list(self._calls)
            self._register_types()
            self._load(checks_owner=False)
            planned = [item for item in self._stack.preview(self._submission(UP)) if not is_internal(item.name)]
        return [Change(item.name, item.action, list(item.properties)) for item in planned if item.action != "unchanged"]

    def wait(self, timeout: float | None = None) -> Results:
        """Wait for the flow to finish and return the results of its steps. Inside the block, wait for the calls so far.

        Raises:
            StepFailed: A step failed. The step's own exception is the cause.
            FlowCancelled: Another client cancelled or deleted the flow.
            TimeoutError: The timeout expired. The flow keeps running.

        """
        self._ensure_started()
        _exit.discard(self._stack)
        try:
            return self._finish(_watch.wait(self._completion, timeout) if self._completion else self._replayed)
        except KeyboardInterrupt:
            _local_worker.cancel_steps()
            print(f"interrupted: run the program again to resume flow {self.name}", file=sys.stderr)
            raise

    async def wait_async(self, timeout: float | None = None) -> Results:
        """Wait like `wait`, without blocking the event loop. Cancelling the task does not cancel the flow."""
        _loop.adopt_running_loop()
        if not self._is_started() or self._completion is None:
            await in_thread(self._ensure_started)
        _exit.discard(self._stack)
        return self._finish(await wait_async(self._completion, timeout) if self._completion else self._replayed)

    def __await__(self) -> Generator[Any, None, Results]:
        """Make `await flow` equivalent to `await flow.wait_async()`."""
        return self.wait_async().__await__()

    def _finish(self, outputs: _watch.Outputs | None) -> Results:
        set_used_paths(self.cluster, self.name, {})
        return Results(outputs or {}, self._calls)

    def results(self) -> Results:
        """Return the results that the steps have produced so far."""
        return Results(self._stack.outputs(), self._calls)

    def signal(self, name: str, payload: Any = None) -> None:
        """Send a signal to the flow, which must have been started."""
        send_signal(self.cluster, self.name, name, payload)

    async def signal_async(self, name: str, payload: Any = None) -> None:
        """Send a signal like `signal`, without blocking the event loop."""
        await in_thread(self.signal, name, payload)

    def undo(self, timeout: float | None = None) -> None:
        """Undo all steps in reverse dependency order, and wait for completion."""
        self._prepare_undo()
        _watch.undo(self._stack, timeout)

    async def undo_async(self, timeout: float | None = None) -> None:
        """Undo all steps like `undo`, without blocking the event loop."""
        _loop.adopt_running_loop()
        await in_thread(self._prepare_undo)
        await undo_async(self._stack, timeout)

    def _prepare_undo(self) -> None:
        with self._start_lock:
            self._partial_starts = 0
            self._replayed_snapshot = self._stale_signals = None
            if self._completion:
                self._completion.is_open = False
            self._register_types()
            self._load(checks_owner=True)
        _exit.discard(self._stack)
        if self._runs_steps:
            _exit.install()
            _local_worker.ensure_worker(self.cluster)


def flow(
    name: str,
    *,
    on_failure: OnFailure = "stop",
    cluster: Cluster | None = None,
    start: bool = True,
    work: bool = True,
    take_over: bool = False,
) -> Flow:
    """Define a flow: call steps inside `with anneal.flow("order-4711") as flow:`, or inside `async with`.

    Args:
        name: The name of the flow and of its stack.
        on_failure: The policy when a step fails. "continue" keeps running other steps, "stop" starts no new steps,
            and "undo" rolls back the changes of this run.
        cluster: The cluster to use. Defaults to `connect()`.
        start: Whether to start the flow at the end of the block. If False, call `flow.start()`.
        work: Whether to run the steps in this process. If False, separate workers must run them.
        take_over: Whether to adopt a flow with this name that another program created.

    """
    return Flow(name, on_failure=on_failure, cluster=cluster, start=start, work=work, take_over=take_over)
