"""Flows: steps that belong together, and what each uses of the others."""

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

from ._calls import TYPES, Call, Result, copied, results_in, written
from ._cluster import Cluster, connect
from ._errors import AnnealError, ClusterError, StepFailed
from ._names import name_all
from ._steps import ALL, Step, as_json
from ._wire import api
from ._worker import USED, WATCHED, Worker, declare, each

if TYPE_CHECKING:
    from types import TracebackType

OnFailure = Literal["go_on", "stop", "undo"]
_ON_FAILURE = {"go_on": 1, "stop": 2, "undo": 3}
_CREATE, _UP = 1, 3
_WATCH = 10.0
_SILENCE = 60.0
_OURS = "a flow of "
_TEMPLATE = 1
_PART = 1 << 20
_PRESENT: contextvars.ContextVar[Flow | None] = contextvars.ContextVar("anneal_flow", default=None)
_WORKERS: dict[Cluster, tuple[frozenset[Step[Any]], Worker]] = {}
_DECLARED: dict[Cluster, frozenset[Step[Any]]] = {}
_UNFINISHED: set[Flow] = set()
_LOCK = threading.Lock()
_SHOWN = {
    "created": "done",
    "updated": "done again",
    "replaced": "made anew",
    "instance_deleted": "undone",
    "failed": "failed",
    "retrying": "is tried again",
}


class Flow:
    """Steps, as they should be. Running the same program with others changes it."""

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
        """Begin one, or go on with the one of this name."""
        if on_failure not in _ON_FAILURE:
            raise TypeError(f"on_failure of the flow {name} is one of {', '.join(_ON_FAILURE)}, and not {on_failure!r}")
        self.name = name
        self.on_failure = on_failure
        self._cluster = cluster
        self._starts = start
        self._works = work
        self._takes_over = take_over
        self._calls: list[Call] = []
        self._earlier: dict[str, Any] = {}
        self._revision = 0
        self._index = 0
        self._begun = 0
        self._before: contextvars.Token[Flow | None] | None = None

    @staticmethod
    def present() -> Flow:
        """Give the one that is being written."""
        flow = _PRESENT.get()
        if flow is None:
            raise AnnealError("steps are called within `with anneal.flow(NAME):`; to call the function itself: STEP.function(…)")
        return flow

    def __enter__(self) -> Flow:  # noqa: PYI034 - nobody derives from it
        """Have steps added to it."""
        self._before = _PRESENT.set(self)
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Start it, unless its program has failed, or wants to look first."""
        if self._before:
            _PRESENT.reset(self._before)
        if kind is None and self._starts:
            self.start()

    def add(self, step: Step[Any], name: str | None, arguments: dict[str, Any]) -> Result:
        """Add a step."""
        for key, value in arguments.items():
            try:
                written(value)
            except TypeError as why:
                raise TypeError(f"{step.function.__name__}({key}=…): {why}") from None
        call = Call(step, name, copied(arguments))
        self._calls.append(call)
        return Result(call)

    def _name_all(self) -> None:
        """Name each call so that it is the same one wherever it stands in the program."""
        given = [call.given for call in self._calls if call.given]
        if len(set(given)) < len(given):
            raise AnnealError(f"two steps of the flow {self.name} have the same name")
        name_all(self._calls, self._earlier)

    def _recall(self) -> str | None:
        """Learn which steps the stack has now, and give its description. None: there is no such stack."""
        self._earlier = {}
        try:
            template = self._declared()
            self._earlier = self._not_undone() | (template.get("resources") or {})
        except ClusterError as error:
            if error.reason == "stack_not_found":
                return None
            raise
        return str(template.get("description", ""))

    def _declared(self, revision: int = 0) -> dict[str, Any]:
        """Give the template of a revision, or the present one."""
        stack = api.StackRef(namespace=self.cluster.namespace, name=self.name, revision=revision)
        # Its template alone is to be had only as YAML.
        chunks = self.cluster.ask_for_all("/anneal.v1.Stacks/Export", stack)
        return dict(json.loads(b"".join(chunk.data for chunk in chunks))["template"])

    def _not_undone(self) -> dict[str, Any]:
        """Give the calls of earlier runs whose undo is still to come: one that returns under another name would be hit by it."""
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
                resources = self._declared(revision).get("resources") or {}
            except ClusterError as error:
                if error.reason != "revision_gone":
                    raise
                # An earlier one that was settled may be.
                continue
            found |= {name: resources[name] for name in names & resources.keys()}
            names -= resources.keys()
        return found

    @property
    def template(self) -> dict[str, Any]:
        """The flow as a template of a stack."""
        self._name_all()
        secrets = {name: {"type": kind, "hidden": True} for name, kind, _ in self._secrets()}
        return {
            "heat_template_version": "2021-04-16",
            "description": f"{_OURS}{_program()}",
            **({"parameters": secrets} if secrets else {}),
            "resources": {call.name: {"type": call.step.type, "properties": call.properties()} for call in self._calls},
            "outputs": {call.name: {"value": {"get_attr": [call.name, "result"]}} for call in self._calls},
        }

    def _secrets(self) -> Iterator[tuple[str, str, str]]:
        """Go through the parameters that keep secret arguments out of the template: their names, types and values."""
        for call in self._calls:
            for argument, value in call.arguments.items():
                if call.hides(argument):
                    yield call.parameter(argument), TYPES[type(value)], value if isinstance(value, str) else as_json(value)

    def start(self) -> Flow:
        """Have it done. What is the same as before is kept, and what is not there any more is undone."""
        if not self._calls:
            raise AnnealError(f"the flow {self.name} has no steps; to take back all that it has done: flow.undo()")
        # First what is wanted now, then somebody who does it: steps of before that have not begun are not begun then.
        reply = self._submit()
        self._revision, self._index, self._begun = reply.revision, reply.index, reply.index
        if self._works:
            self._worker()
            _UNFINISHED.add(self)
        return self

    def _submit(self) -> Any:
        """Make the stack, or change it if it is this program's."""
        self._known()
        self._earlier = {}
        try:
            return self._ask_for(_CREATE)
        except ClusterError as error:
            if error.reason != "stack_exists":
                raise self._explained(error) from None
        self._claim()
        try:
            return self._ask_for(_UP)
        except ClusterError as error:
            raise self._explained(error) from None

    def _claim(self) -> None:
        """Refuse to change or undo the stack of a template or of another program, which only has the same name."""
        owner = self._recall()
        if owner is not None and owner != f"{_OURS}{_program()}" and not self._takes_over:
            whose = owner.removeprefix(_OURS) if owner.startswith(_OURS) else "a template"
            raise AnnealError(f"the flow {self.name} is that of {whose}: give this one another name, or say take_over=True")

    def _ask_for(self, verb: int) -> Any:
        header, texts = self._submission(verb)
        if self._works:
            # Before anything is asked for: a worker of this program may be given the steps at once.
            self._note_used()
        if len(texts) == 1:
            whole = api.SubmitWhole(header=header, texts=texts)
            return self.cluster.submit([api.SubmitChunk(whole=whole)])
        return self.cluster.submit(_in_pieces(header, texts))

    def _note_used(self) -> None:
        """Tell whoever does the steps here which parts of their results others take."""
        used: dict[str, set[tuple[str | int, ...]]] = {}
        for call in self._calls:
            for result in results_in(call.arguments):
                if result.path:
                    used.setdefault(result.name, set()).add(result.path)
        if used:
            USED[self.cluster, self.name] = used
        else:
            USED.pop((self.cluster, self.name), None)

    def _explained(self, error: ClusterError) -> ClusterError:
        # Members before 0.2.0 send problems without codes.
        is_old = "" in error.problem_codes and "unknown resource type" in str(error)
        if not self._works and ("unknown_resource_type" in error.problem_codes or is_old):
            return ClusterError(f"no worker has told the cluster of these steps yet: `python -m anneal worker MODULE`. ({error})")
        return error

    def preview(self) -> list[Change]:
        """Say what starting it would do."""
        self._recall()
        items = self._known().send_for_all("/anneal.v1.Stacks/Preview", _in_pieces(*self._submission(_UP)))
        resources = (item.resource for item in items if item.WhichOneof("item") == "resource")
        changes = [Change(it.name, it.action, list(it.properties)) for it in resources]
        return [change for change in changes if change.action != "unchanged"]

    def wait(self, timeout: float | None = None) -> Results:
        """Wait for its end, and give what the steps gave.

        Raises:
            StepFailed: with the step's own exception as its cause.
            TimeoutError: it goes on without us.

        """
        if not self._revision:
            self.start()
        until = time.monotonic() + timeout if timeout is not None else float("inf")
        tells = sys.stderr.isatty()
        _UNFINISHED.discard(self)
        heard = time.monotonic()
        if tells:
            WATCHED[self.name] = set()
        try:
            while time.monotonic() < until:
                request = api.WatchRequest(
                    namespace=self.cluster.namespace, stack=self.name, after_index=max(self._index - 1, 1), with_stack=True
                )
                seconds = min(until - time.monotonic(), _WATCH)
                for reply in each(self.cluster.watch("/anneal.v1.Events/Watch", request, max(seconds, 0.1)), self.cluster):
                    heard = time.monotonic()
                    self._index = max(self._index, reply.progress_index)
                    if reply.WhichOneof("reply") == "event" and tells:
                        _tell(reply.event, WATCHED.get(self.name, set()))
                    if reply.WhichOneof("reply") == "stack" and self._has_ended(reply.stack):
                        return self.results()
                if time.monotonic() - heard > _SILENCE:
                    raise ClusterError(f"nobody answers at {', '.join(self.cluster.endpoints)}; the flow goes on when it is run again")
        except KeyboardInterrupt:
            for _, worker in _WORKERS.values():
                worker.cancel()
            print(f"interrupted: the flow {self.name} goes on when the program is run again", file=sys.stderr)
            raise
        finally:
            WATCHED.pop(self.name, None)
        raise TimeoutError(f"the flow {self.name} is still on its way")

    def results(self) -> Results:
        """Give what its steps have given so far."""
        stack = api.StackRef(namespace=self.cluster.namespace, name=self.name, show_secrets=True)
        reply = self.cluster.ask("/anneal.v1.Stacks/Outputs", api.OutputsRequest(stack=stack))
        return Results({it.name: json.loads(it.json) if it.json else None for it in reply.outputs})

    def undo(self, timeout: float | None = None) -> None:
        """Take all of it back, in reverse order, and wait for that."""
        cluster = self._known()
        self._claim()
        if self._works:
            self._worker()
        request = api.DeleteRequest(request_id=_request_id(), namespace=cluster.namespace, name=self.name, by=_author())
        try:
            self._begun = cluster.ask("/anneal.v1.Stacks/Delete", request).index
        except ClusterError as error:
            if error.reason == "stack_not_found":
                return
            raise
        until = time.monotonic() + timeout if timeout is not None else float("inf")
        reference = api.StackRef(namespace=cluster.namespace, name=self.name)
        while time.monotonic() < until:
            try:
                stack = cluster.ask("/anneal.v1.Stacks/Show", reference)
            except ClusterError as error:
                if error.reason == "stack_not_found":
                    return
                raise
            if stack.status == "failed" or stack.stuck or stack.counts.failed:
                self._fail(stack)
            time.sleep(0.1)
        raise TimeoutError(f"the flow {self.name} is still being undone")

    @property
    def cluster(self) -> Cluster:
        """Where it is."""
        self._cluster = self._cluster or connect()
        return self._cluster

    def _known(self) -> Cluster:
        """Have the cluster know the steps, without anybody doing them yet."""
        if self._works and not _steps() <= _DECLARED.get(self.cluster, frozenset()):
            declare(self.cluster, {name: step for step in ALL.values() for name in (step.type, *step.former)})
            _DECLARED[self.cluster] = _steps()
        return self.cluster

    def _worker(self) -> Worker:
        """Have somebody here who does them."""
        with _LOCK:
            known, before = _WORKERS.get(self.cluster, (frozenset(), None))
            worker = before if before and _steps() <= known else Worker(list(ALL.values()), self.cluster, 32, {})
            if worker is not before:
                _WORKERS[self.cluster] = (_steps(), worker.ready())
                if before:
                    # It finishes its steps also when nobody waits for that any more.
                    before.close(20)
        return worker

    def _submission(self, verb: int) -> tuple[Any, list[Any]]:
        text = as_json(self.template).encode()
        header = api.SubmitHeader(request_id=_request_id(), namespace=self.cluster.namespace, name=self.name, verb=verb, by=_author())
        header.options.on_failure = _ON_FAILURE[self.on_failure]
        for name, _, value in self._secrets():
            header.parameters.add(name=name, value=value)
        return header, [
            api.TextPart(kind=_TEMPLATE, name=self.name, data=text[at : at + _PART], offset=at, size=len(text))
            for at in range(0, len(text), _PART)
        ]

    def _has_ended(self, stack: Any) -> bool:
        if stack.revision > self._revision and self.on_failure != "undo":
            what = "deleted" if stack.status in ("deleting", "deleted") else "changed"
            raise AnnealError(f"the flow {self.name} was {what} meanwhile, by somebody else")
        if stack.status == "failed" or (stack.status == "converged" and stack.revision != self._revision):
            self._fail(stack)
        return bool(stack.status == "converged")

    def _fail(self, stack: Any) -> None:
        stack_ref = api.StackRef(namespace=self.cluster.namespace, name=self.name)
        # The first failure is the cause of what followed.
        request = api.ListEventsRequest(stack=stack_ref, from_index=self._begun)
        events = self.cluster.ask("/anneal.v1.Events/List", request).events
        failed = next((it for it in events if it.kind == "failed" and it.resource), None)
        if failed is None:
            raise AnnealError(f"the flow {self.name} has failed: {stack.reason}")
        known = _WORKERS.get(self.cluster)
        cause = known[1].errors.get((self.name, failed.resource)) if known else None
        raise StepFailed(failed.resource, failed.text) from cause


class Results(Mapping[str, Any]):
    """What the steps of a flow gave, by the step's name, or by what calling it gave."""

    def __init__(self, values: dict[str, Any]) -> None:
        """Keep them."""
        self._values = values

    def __getitem__(self, key: str | Result) -> Any:
        """Give what one step gave, or the part that is referred to."""
        if isinstance(key, str):
            return self._values[key]
        value = self._values[key.name]
        for part in key.path:
            value = value[part]
        return value

    def __iter__(self) -> Iterator[str]:
        """Go through the names."""
        return iter(self._values)

    def __len__(self) -> int:
        """Count them."""
        return len(self._values)

    def __str__(self) -> str:
        """Put each on a line."""
        return "\n".join(f"{name}: {value}" for name, value in self._values.items())

    __repr__ = __str__


class Change:
    """What would be done with one step."""

    def __init__(self, step: str, action: str, arguments: list[str]) -> None:
        """Keep it."""
        self.step = step
        self.action = action
        """create, update, replace or delete."""
        self.arguments = arguments
        """Those that are others."""

    def __repr__(self) -> str:
        """Say it in a line."""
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
    """Write a flow: `with anneal.flow("order-4711") as flow:` and call steps within.

    It starts at the end of the block, or with `start=False` when `flow.start()` is called. When a step fails, the others `go_on`, nothing
    new is begun (`stop`), or `undo` takes back what this start has changed. `work=False`: other programs have the
    steps. `take_over=True`: the flow of this name was written by another program, and is this one's from now on.
    """
    return Flow(name, on_failure=on_failure, cluster=cluster, start=start, work=work, take_over=take_over)


def _in_pieces(header: Any, texts: list[Any]) -> list[Any]:
    """Write a submission as a stream: what is large does not fit into one message."""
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


def _tell(event: Any, heard: set[str]) -> None:
    if event.resource and event.kind in _SHOWN:
        remark = _remark(event)
        text = event.text if remark is None else remark
        # What a step has said on the way was shown when it did.
        is_known = not text or (remark is not None and event.resource in heard)
        text = "" if is_known else f": {text}"
        said = "".join(letter if letter.isprintable() else " " for letter in f"{event.resource}  {_SHOWN[event.kind]}{text}")
        print(said, file=sys.stderr)


def _request_id() -> str:
    """Make a UUID of version 7: members forget requests by their age."""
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
    return frozenset(ALL.values())


@functools.cache
def _program() -> str:
    return str(Path(sys.argv[0] or "python").resolve())


def _finish() -> None:
    """Let flows that nobody has waited for come to their end, as the program's last act."""
    threading.main_thread().join()
    has_failed = False
    for flow in list(_UNFINISHED):
        try:
            flow.wait()
        except Exception as error:  # noqa: BLE001 - there is nobody left to raise it to
            print(f"the flow {flow.name}: {error}", file=sys.stderr)
            has_failed = True
    for _, worker in _WORKERS.values():
        worker.close()
    if has_failed:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(1)


threading.Thread(target=_finish, name="anneal-finish").start()
