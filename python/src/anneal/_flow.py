"""Flows: graphs of step calls, each submitted to the cluster as a stack."""

from __future__ import annotations

import contextvars
import functools
import getpass
import json
import os
import secrets
import socket
import sys
import threading
import time
import uuid
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

from ._calls import PARAMETER_TYPES, Call, Result, results_in, snapshot, to_template
from ._cluster import Cluster, connect
from ._errors import AnnealError, ClusterError, StepFailed
from ._names import assign_names
from ._steps import REGISTRY, Step, as_json
from ._wire import api
from ._worker import USED_PATHS, WATCHED_FLOWS, Worker, declare, until_disconnected

if TYPE_CHECKING:
    from types import TracebackType

OnFailure = Literal["continue", "stop", "undo", "go_on"]
# "go_on" is the older name of "continue".
_ON_FAILURE = {"continue": 1, "stop": 2, "undo": 3, "go_on": 1}
_CREATE, _UP = 1, 3
_WATCH_SECONDS = 10.0
_UNREACHABLE_AFTER_SECONDS = 60.0
# Stored in the stack's description to identify the owning script. Must not change.
_OWNER_PREFIX = "a flow of "
_TEMPLATE = 1
_CHUNK_BYTES = 1 << 20
_CURRENT_FLOW: contextvars.ContextVar[Flow | None] = contextvars.ContextVar("anneal_flow", default=None)
_WORKERS: dict[Cluster, tuple[frozenset[Step[Any]], Worker]] = {}
_DECLARED: dict[Cluster, frozenset[Step[Any]]] = {}
_UNFINISHED: set[Flow] = set()
_LOCK = threading.Lock()
_EVENT_LABELS = {
    "created": "done",
    "updated": "updated",
    "replaced": "replaced",
    "instance_deleted": "undone",
    "failed": "failed",
    "retrying": "retrying",
}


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
        self._calls: list[Call] = []
        self._previous_resources: dict[str, Any] = {}
        self._revision = 0
        self._index = 0
        self._start_index = 0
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
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Start the flow, unless the block raised an exception or `start=False` was passed."""
        if self._context_token:
            _CURRENT_FLOW.reset(self._context_token)
        if kind is None and self._auto_start:
            self.start()

    def add(self, step: Step[Any], name: str | None, arguments: dict[str, Any]) -> Result:
        """Add a step call and return a reference to its result."""
        for key, value in arguments.items():
            try:
                to_template(value)
            except TypeError as error:
                raise TypeError(f"{step.function.__name__}({key}=…): {error}") from None
        call = Call(step, name, snapshot(arguments))
        self._calls.append(call)
        return Result(call)

    def _assign_names(self) -> None:
        """Assign each call a stable name that does not depend on its position in the program."""
        explicit_names = [call.explicit_name for call in self._calls if call.explicit_name]
        if len(set(explicit_names)) < len(explicit_names):
            raise AnnealError(f"two steps of flow {self.name} have the same name")
        assign_names(self._calls, self._previous_resources)

    def _load_previous(self) -> str | None:
        """Load the stack's existing steps and return its description, or None if the stack does not exist."""
        self._previous_resources = {}
        try:
            template = self._fetch_template()
            self._previous_resources = self._pending_undos() | (template.get("resources") or {})
        except ClusterError as error:
            if error.reason == "stack_not_found":
                return None
            raise
        return str(template.get("description", ""))

    def _fetch_template(self, revision: int = 0) -> dict[str, Any]:
        """Return the template of a revision, by default the current one."""
        stack = api.StackRef(namespace=self.cluster.namespace, name=self.name, revision=revision)
        # Use the export, because the template on its own is only available as YAML.
        chunks = self.cluster.ask_for_all("/anneal.v1.Stacks/Export", stack)
        return dict(json.loads(b"".join(chunk.data for chunk in chunks))["template"])

    def _pending_undos(self) -> dict[str, Any]:
        """Return the calls of earlier runs whose undo is pending.

        If such a call were added again under a new name, the pending undo would remove its object.
        """
        stack = api.StackRef(namespace=self.cluster.namespace, name=self.name)
        request = api.ListResourcesRequest(stack=stack, brief=True, phases=["unwanted"])
        names: set[str] = set()
        while True:
            page = self.cluster.ask("/anneal.v1.Resources/List", request)
            names.update(resource.name for resource in page.resources)
            if not page.next_page_token:
                break
            request.page_token = page.next_page_token
        found: dict[str, Any] = {}
        revision = self.cluster.ask("/anneal.v1.Stacks/Show", stack).revision if names else 0
        while names and (revision := revision - 1) > 0:
            try:
                resources = self._fetch_template(revision).get("resources") or {}
            except ClusterError as error:
                if error.reason != "revision_gone":
                    raise
                # An older revision that settled may still be retained.
                continue
            found |= {name: resources[name] for name in names & resources.keys()}
            names -= resources.keys()
        return found

    @property
    def template(self) -> dict[str, Any]:
        """The flow as a stack template."""
        self._assign_names()
        secrets = {name: {"type": kind, "hidden": True} for name, kind, _ in self._secrets()}
        return {
            "heat_template_version": "2021-04-16",
            "description": f"{_OWNER_PREFIX}{_script_path()}",
            **({"parameters": secrets} if secrets else {}),
            "resources": {call.name: {"type": call.step.type, "properties": call.properties()} for call in self._calls},
            "outputs": {call.name: {"value": {"get_attr": [call.name, "result"]}} for call in self._calls},
        }

    def _secrets(self) -> Iterator[tuple[str, str, str]]:
        """Yield the name, type and value of each hidden parameter that keeps a secret argument out of the template."""
        for call in self._calls:
            for argument, value in call.arguments.items():
                if call.is_hidden(argument):
                    yield call.parameter(argument), PARAMETER_TYPES[type(value)], value if isinstance(value, str) else as_json(value)

    def start(self) -> Flow:
        """Submit the flow. Unchanged steps are kept, and removed steps are undone."""
        if not self._calls:
            raise AnnealError(f"flow {self.name} has no steps; to undo all of its earlier steps, call flow.undo()")
        # Submit before starting the worker, so that obsolete steps of the previous run are never started.
        reply = self._submit()
        self._revision, self._index, self._start_index = reply.revision, reply.index, reply.index
        if self._runs_steps:
            self._worker()
            _UNFINISHED.add(self)
        return self

    def _submit(self) -> Any:
        """Create the stack, or update it if this program owns it."""
        self._register_types()
        self._previous_resources = {}
        try:
            return self._send_submission(_CREATE)
        except ClusterError as error:
            if error.reason != "stack_exists":
                raise self._with_hint(error) from None
        self._check_owner()
        try:
            return self._send_submission(_UP)
        except ClusterError as error:
            raise self._with_hint(error) from None

    def _check_owner(self) -> None:
        """Raise an error if a stack with this name belongs to a template or another program, unless `take_over` is set."""
        owner = self._load_previous()
        if owner is not None and owner != f"{_OWNER_PREFIX}{_script_path()}" and not self._take_over:
            owner_name = owner.removeprefix(_OWNER_PREFIX) if owner.startswith(_OWNER_PREFIX) else "a template"
            raise AnnealError(f"flow {self.name} belongs to {owner_name}: choose another name, or pass take_over=True")

    def _send_submission(self, verb: int) -> Any:
        header, texts = self._submission(verb)
        if self._runs_steps:
            # Record the paths before submitting, because a local worker may receive the steps immediately.
            self._record_used_paths()
        if len(texts) == 1:
            whole = api.SubmitWhole(header=header, texts=texts)
            return self.cluster.submit([api.SubmitChunk(whole=whole)])
        return self.cluster.submit(_to_chunks(header, texts))

    def _record_used_paths(self) -> None:
        """Record, for local workers, which items of each result other steps use."""
        used: dict[str, set[tuple[str | int, ...]]] = {}
        for call in self._calls:
            for result in results_in(call.arguments):
                if result.path:
                    used.setdefault(result.name, set()).add(result.path)
        if used:
            USED_PATHS[self.cluster, self.name] = used
        else:
            USED_PATHS.pop((self.cluster, self.name), None)

    def _with_hint(self, error: ClusterError) -> ClusterError:
        # Members before 0.2.0 send problems without codes.
        is_old = "" in error.problem_codes and "unknown resource type" in str(error)
        if not self._runs_steps and ("unknown_resource_type" in error.problem_codes or is_old):
            return ClusterError(f"no worker has registered these steps yet: run `python -m anneal worker MODULE` ({error})")
        return error

    def preview(self) -> list[Change]:
        """Return the changes that `start` would make."""
        self._load_previous()
        items = self._register_types().send_for_all("/anneal.v1.Stacks/Preview", _to_chunks(*self._submission(_UP)))
        resources = (item.resource for item in items if item.WhichOneof("item") == "resource")
        changes = [Change(item.name, item.action, list(item.properties)) for item in resources]
        return [change for change in changes if change.action != "unchanged"]

    def wait(self, timeout: float | None = None) -> Results:
        """Wait for the flow to finish and return the results of its steps.

        Raises:
            StepFailed: A step failed. The step's own exception is the cause.
            TimeoutError: The timeout expired. The flow keeps running.

        """
        if not self._revision:
            self.start()
        deadline = time.monotonic() + timeout if timeout is not None else float("inf")
        is_terminal = sys.stderr.isatty()
        _UNFINISHED.discard(self)
        last_response = time.monotonic()
        if is_terminal:
            WATCHED_FLOWS[self.name] = set()
        try:
            while time.monotonic() < deadline:
                request = api.WatchRequest(
                    namespace=self.cluster.namespace, stack=self.name, after_index=max(self._index - 1, 1), with_stack=True
                )
                seconds = min(deadline - time.monotonic(), _WATCH_SECONDS)
                for reply in until_disconnected(self.cluster.watch("/anneal.v1.Events/Watch", request, max(seconds, 0.1)), self.cluster):
                    last_response = time.monotonic()
                    self._index = max(self._index, reply.progress_index)
                    if reply.WhichOneof("reply") == "event" and is_terminal:
                        _print_event(reply.event, WATCHED_FLOWS.get(self.name, set()))
                    if reply.WhichOneof("reply") == "stack" and self._has_ended(reply.stack):
                        return self.results()
                if time.monotonic() - last_response > _UNREACHABLE_AFTER_SECONDS:
                    raise ClusterError(
                        f"cannot reach a member at {', '.join(self.cluster.endpoints)}; run the program again to resume the flow"
                    )
        except KeyboardInterrupt:
            for _, worker in _WORKERS.values():
                worker.cancel()
            print(f"interrupted: run the program again to resume flow {self.name}", file=sys.stderr)
            raise
        finally:
            WATCHED_FLOWS.pop(self.name, None)
        raise TimeoutError(f"flow {self.name} is still running")

    def results(self) -> Results:
        """Return the results that the steps have produced so far."""
        stack = api.StackRef(namespace=self.cluster.namespace, name=self.name, show_secrets=True)
        reply = self.cluster.ask("/anneal.v1.Stacks/Outputs", api.OutputsRequest(stack=stack))
        return Results({item.name: json.loads(item.json) if item.json else None for item in reply.outputs})

    def undo(self, timeout: float | None = None) -> None:
        """Undo all steps in reverse dependency order, and wait for completion."""
        cluster = self._register_types()
        self._check_owner()
        if self._runs_steps:
            self._worker()
        request = api.DeleteRequest(request_id=_request_id(), namespace=cluster.namespace, name=self.name, by=_author())
        try:
            self._start_index = cluster.ask("/anneal.v1.Stacks/Delete", request).index
        except ClusterError as error:
            if error.reason == "stack_not_found":
                return
            raise
        deadline = time.monotonic() + timeout if timeout is not None else float("inf")
        reference = api.StackRef(namespace=cluster.namespace, name=self.name)
        while time.monotonic() < deadline:
            try:
                stack = cluster.ask("/anneal.v1.Stacks/Show", reference)
            except ClusterError as error:
                if error.reason == "stack_not_found":
                    return
                raise
            if stack.status == "failed" or stack.stuck or stack.counts.failed:
                self._raise_failure(stack)
            time.sleep(0.1)
        raise TimeoutError(f"flow {self.name} is still being undone")

    @property
    def cluster(self) -> Cluster:
        """The cluster that runs the flow."""
        self._cluster = self._cluster or connect()
        return self._cluster

    def _register_types(self) -> Cluster:
        """Register the step types with the cluster without starting a worker, and return the cluster."""
        if self._runs_steps and not _steps() <= _DECLARED.get(self.cluster, frozenset()):
            declare(self.cluster, {name: step for step in REGISTRY.values() for name in (step.type, *step.previous_names)})
            _DECLARED[self.cluster] = _steps()
        return self.cluster

    def _worker(self) -> Worker:
        """Return a local worker that serves all defined steps, starting one if needed."""
        with _LOCK:
            served_steps, previous = _WORKERS.get(self.cluster, (frozenset(), None))
            worker = previous if previous and _steps() <= served_steps else Worker(list(REGISTRY.values()), self.cluster, 32, {})
            if worker is not previous:
                _WORKERS[self.cluster] = (_steps(), worker.ready())
                if previous:
                    # The old worker finishes its running steps even if this wait times out.
                    previous.close(20)
        return worker

    def _submission(self, verb: int) -> tuple[Any, list[Any]]:
        text = as_json(self.template).encode()
        header = api.SubmitHeader(request_id=_request_id(), namespace=self.cluster.namespace, name=self.name, verb=verb, by=_author())
        header.options.on_failure = _ON_FAILURE[self.on_failure]
        for name, _, value in self._secrets():
            header.parameters.add(name=name, value=value)
        return header, [
            api.TextPart(kind=_TEMPLATE, name=self.name, data=text[offset : offset + _CHUNK_BYTES], offset=offset, size=len(text))
            for offset in range(0, len(text), _CHUNK_BYTES)
        ]

    def _has_ended(self, stack: Any) -> bool:
        if stack.revision > self._revision and self.on_failure != "undo":
            action = "deleted" if stack.status in ("deleting", "deleted") else "changed"
            raise AnnealError(f"flow {self.name} was {action} concurrently by another client")
        if stack.status == "failed" or (stack.status == "converged" and stack.revision != self._revision):
            self._raise_failure(stack)
        return bool(stack.status == "converged")

    def _raise_failure(self, stack: Any) -> None:
        stack_ref = api.StackRef(namespace=self.cluster.namespace, name=self.name)
        # Report the first failure, which caused any later ones.
        request = api.ListEventsRequest(stack=stack_ref, from_index=self._start_index)
        events = self.cluster.ask("/anneal.v1.Events/List", request).events
        failed = next((item for item in events if item.kind == "failed" and item.resource), None)
        if failed is None:
            raise AnnealError(f"flow {self.name} failed: {stack.reason}")
        local_worker = _WORKERS.get(self.cluster)
        cause = local_worker[1].errors.get((self.name, failed.resource)) if local_worker else None
        raise StepFailed(failed.resource, failed.text) from cause


class Results(Mapping[str, Any]):
    """The results of a flow, indexed by step name or by the `Result` that a step call returned."""

    def __init__(self, values: dict[str, Any]) -> None:
        """Wrap a mapping from step names to results."""
        self._values = values

    def __getitem__(self, key: str | Result) -> Any:
        """Return the result of a step, or the item of the result that `key` references."""
        if isinstance(key, str):
            return self._values[key]
        value = self._values[key.name]
        for part in key.path:
            value = value[part]
        return value

    def __iter__(self) -> Iterator[str]:
        """Iterate over the step names."""
        return iter(self._values)

    def __len__(self) -> int:
        """Return the number of results."""
        return len(self._values)

    def __str__(self) -> str:
        """Format one result per line."""
        return "\n".join(f"{name}: {value}" for name, value in self._values.items())

    __repr__ = __str__


class Change:
    """A planned change to one step, as returned by `Flow.preview`."""

    def __init__(self, step: str, action: str, arguments: list[str]) -> None:
        """Store the step name, the action and the changed arguments."""
        self.step = step
        self.action = action
        """The planned action: `create`, `update`, `replace` or `delete`."""
        self.arguments = arguments
        """The names of the arguments that changed."""

    def __repr__(self) -> str:
        """Format the change as a single line."""
        return f"{self.action} {self.step}" + (f" ({', '.join(self.arguments)})" if self.arguments else "")


def flow(
    name: str,
    *,
    on_failure: OnFailure = "stop",
    cluster: Cluster | None = None,
    start: bool = True,
    work: bool = True,
    take_over: bool = False,
) -> Flow:
    """Define a flow: call steps inside `with anneal.flow("order-4711") as flow:`.

    Args:
        name: The name of the flow and of its stack.
        on_failure: The policy when a step fails. "continue" (alias: "go_on") keeps running other steps, "stop" starts
            no new steps, and "undo" rolls back the changes of this run.
        cluster: The cluster to use. Defaults to `connect()`.
        start: Whether to start the flow at the end of the block. If False, call `flow.start()`.
        work: Whether to run the steps in this process. If False, separate workers must run them.
        take_over: Whether to adopt a flow with this name that another program created.

    """
    return Flow(name, on_failure=on_failure, cluster=cluster, start=start, work=work, take_over=take_over)


def _to_chunks(header: Any, texts: list[Any]) -> list[Any]:
    """Split a submission into stream chunks, because a large template does not fit in one message."""
    end = api.SubmitEnd(bytes=sum(len(text.data) for text in texts))
    return [api.SubmitChunk(header=header), *[api.SubmitChunk(text=text) for text in texts], api.SubmitChunk(end=end)]


def _remark(event: Any) -> str | None:
    """Return the remark of an event that only reports success, which may be empty. Return None for any other event."""
    if event.code == "applied" or (event.code == "instance_deleted" and "remark" not in event.arguments):
        return str(event.arguments.get("remark", ""))
    # Members before 0.2.0 send no codes, so their text is compared instead.
    if not event.code and event.text in ("done", "deleted"):
        return ""
    if not event.code and event.text.startswith("done; "):
        return str(event.text.removeprefix("done; "))
    return None


def _print_event(event: Any, printed_steps: set[str]) -> None:
    if event.resource and event.kind in _EVENT_LABELS:
        remark = _remark(event)
        text = event.text if remark is None else remark
        # Do not repeat progress messages that were printed while the step ran.
        is_redundant = not text or (remark is not None and event.resource in printed_steps)
        text = "" if is_redundant else f": {text}"
        line = "".join(char if char.isprintable() else " " for char in f"{event.resource}  {_EVENT_LABELS[event.kind]}{text}")
        print(line, file=sys.stderr)


def _request_id() -> str:
    """Generate a version 7 UUID. Members use its timestamp to expire old requests."""
    value = (time.time_ns() // 1_000_000) << 80 | secrets.randbits(80)
    value = value & ~(0xF << 76) & ~(0x3 << 62) | 0x7 << 76 | 0x2 << 62
    return str(uuid.UUID(int=value))


@functools.cache
def _author() -> str:
    try:
        user = getpass.getuser()
    except (KeyError, OSError):
        user = str(os.getuid())
    return f"{user}@{socket.gethostname()}"


def _steps() -> frozenset[Step[Any]]:
    return frozenset(REGISTRY.values())


@functools.cache
def _script_path() -> str:
    return str(Path(sys.argv[0] or "python").resolve())


def _wait_at_exit() -> None:
    """Wait, when the main thread exits, for the flows that were started but never awaited."""
    threading.main_thread().join()
    has_failed = False
    for flow in list(_UNFINISHED):
        try:
            flow.wait()
        except Exception as error:  # noqa: BLE001 - no caller is left to handle the exception
            print(f"flow {flow.name}: {error}", file=sys.stderr)
            has_failed = True
    for _, worker in _WORKERS.values():
        worker.close()
    if has_failed:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(1)


threading.Thread(target=_wait_at_exit, name="anneal-finish").start()
