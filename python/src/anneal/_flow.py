"""Flows: steps that belong together, and what each uses of the others."""

from __future__ import annotations

import contextvars
import functools
import getpass
import hashlib
import json
import math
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
_SUBMIT = "/anneal.v1.Stacks/Submit"
_TEMPLATE = 1
_PART = 1 << 20
_LONGEST_NAME = 100
_TYPES = {str: "string", int: "number", float: "number", bool: "boolean", dict: "json", list: "json", tuple: "json"}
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


class Call:
    """A step of a flow, with its arguments."""

    def __init__(self, step: Step[Any], given: str | None, arguments: dict[str, Any]) -> None:
        """Take what was called."""
        self.step = step
        self.given = given
        self.arguments = arguments
        self.name = given or ""
        # Kept: in a long row of steps each label has that of the one before in it.
        self.short = self.label()

    def hides(self, argument: str) -> bool:
        """Say whether an argument is kept out of the template. What refers to other steps has no value yet."""
        value = self.arguments[argument]
        return argument in self.step.secret and type(value) in _TYPES and next(_results_in(value), None) is None

    def parameter(self, argument: str) -> str:
        """Name the parameter that has a secret argument."""
        return f"secret_{hashlib.sha256(f'{self.name}/{argument}'.encode()).hexdigest()[:12]}"

    def properties(self) -> dict[str, Any]:
        """Write its arguments as a template has them."""
        return {
            name: {"get_param": self.parameter(name)} if self.hides(name) else _written(value) for name, value in self.arguments.items()
        }

    def label(self, most: int | None = 1) -> str:
        """Say which call it is, by what it was first given: that names things, as a rule."""
        shown = [value for name, value in self.arguments.items() if name not in self.step.secret][:most]
        texts = [f"{it.call.short}{''.join(f'.{part}' for part in it.path)}" if isinstance(it, Result) else str(it) for it in shown]
        text = f"{self.step.function.__name__}({', '.join(texts)})"
        plain = "".join(letter if letter.isprintable() and letter != "/" else "_" for letter in text)
        if plain == text and len(text) <= _LONGEST_NAME:
            return text
        return f"{plain[:_LONGEST_NAME]}~{hashlib.sha256(text.encode()).hexdigest()[:6]}"


class Result:
    """What a step will give. Pass it, or a part of it, to other steps; `flow.wait()[it]` is its value."""

    def __init__(self, call: Call, path: tuple[str | int, ...] = ()) -> None:
        """Refer to this step."""
        self.call = call
        self.path = path

    @property
    def name(self) -> str:
        """The step's name, once the flow is written."""
        return self.call.name or self.call.short

    def __getitem__(self, key: str | int) -> Result:
        """Refer to a part of it."""
        return Result(self.call, (*self.path, key))

    def __iter__(self) -> Iterator[Any]:
        """Refuse: nobody knows yet how many there are."""
        raise TypeError(f"what {self.name} gives is not known yet: pass it to a step, or take parts of it by their keys")

    def __bool__(self) -> bool:
        """Refuse, likewise."""
        raise TypeError(f"what {self.name} gives is not known yet: decide on it within a step")

    def __eq__(self, other: object) -> bool:
        """Refuse, likewise."""
        if isinstance(other, Result):
            return self.call is other.call and self.path == other.path
        raise TypeError(f"what {self.name} gives is not known yet: compare it within a step")

    def __hash__(self) -> int:
        """Tell it from others."""
        return hash((id(self.call), self.path))

    def __str__(self) -> str:
        """Refuse: the text would have no value in it."""
        raise TypeError(f"what {self.name} gives is not known yet: put texts together within a step")

    def __format__(self, spec: str) -> str:
        """Refuse, likewise."""
        return str(self)

    def __repr__(self) -> str:
        """Name the step."""
        return f"<result of {self.name}{''.join(f'[{part!r}]' for part in self.path)}>"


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
                _written(value)
            except TypeError as why:
                raise TypeError(f"{step.function.__name__}({key}=…): {why}") from None
        call = Call(step, name, _copied(arguments))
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
        stack = api.StackRef(namespace=self.cluster.namespace, name=self.name)
        self._earlier = {}
        try:
            # Its template alone is to be had only as YAML.
            chunks = self.cluster.ask_for_all("/anneal.v1.Stacks/Export", stack)
        except ClusterError as error:
            if "there is no stack" in str(error):
                return None
            raise
        template = json.loads(b"".join(chunk.data for chunk in chunks))["template"]
        self._earlier = template.get("resources") or {}
        return str(template.get("description", ""))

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
                    yield call.parameter(argument), _TYPES[type(value)], value if isinstance(value, str) else as_json(value)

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
            if "exists" not in str(error):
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
            return self.cluster.ask(_SUBMIT, api.SubmitChunk(whole=whole))
        return self.cluster.send(_SUBMIT, _in_pieces(header, texts))

    def _note_used(self) -> None:
        """Tell whoever does the steps here which parts of their results others take."""
        used: dict[str, set[tuple[str | int, ...]]] = {}
        for call in self._calls:
            for result in _results_in(call.arguments):
                if result.path:
                    used.setdefault(result.name, set()).add(result.path)
        if used:
            USED[self.cluster, self.name] = used
        else:
            USED.pop((self.cluster, self.name), None)

    def _explained(self, error: ClusterError) -> ClusterError:
        if not self._works and "unknown resource type" in str(error):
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
            if "there is no stack" in str(error):
                return
            raise
        until = time.monotonic() + timeout if timeout is not None else float("inf")
        reference = api.StackRef(namespace=cluster.namespace, name=self.name)
        while time.monotonic() < until:
            try:
                stack = cluster.ask("/anneal.v1.Stacks/Show", reference)
            except ClusterError as error:
                if "there is no stack" in str(error):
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


def _written(value: Any) -> Any:
    """Write a value so that the template says just that, whatever it looks like."""
    if isinstance(value, Result):
        return {"get_attr": [value.name, "result", *value.path]}
    if isinstance(value, Mapping):
        if any(not isinstance(key, str) for key in value):
            raise TypeError(f"keys are texts, and {value!r} has others")
        written = {key: _written(item) for key, item in value.items()}
        if len(written) != 1:
            return written
        # With one key it could be taken for a function.
        ((key, item),) = written.items()
        return {"map_replace": [{"key-0": item}, {"keys": {"key-0": key}}]}
    if isinstance(value, (list, tuple)):
        return [_written(item) for item in value]
    if isinstance(value, float) and not math.isfinite(value):
        raise TypeError(f"JSON has no word for {value}")
    if value is None or isinstance(value, (str, int, float, bool)):
        return value
    raise TypeError(f"{type(value).__name__} can't be given to a step: what steps take and give is what JSON can say")


def _copied(value: Any) -> Any:
    """Keep a value as it is now: a loop may change its list or dictionary before the flow starts."""
    if isinstance(value, Mapping):
        return {key: _copied(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_copied(item) for item in value]
    return tuple(map(_copied, value)) if isinstance(value, tuple) else value


def _results_in(value: Any) -> Iterator[Result]:
    """Go through the results of other steps that are in it."""
    if isinstance(value, Result):
        yield value
    elif isinstance(value, (Mapping, list, tuple)):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from _results_in(item)


def _in_pieces(header: Any, texts: list[Any]) -> list[Any]:
    """Write a submission as a stream: what is large does not fit into one message."""
    end = api.SubmitEnd(bytes=sum(len(text.data) for text in texts))
    return [api.SubmitChunk(header=header), *[api.SubmitChunk(text=text) for text in texts], api.SubmitChunk(end=end)]


def _tell(event: Any, heard: set[str]) -> None:
    if event.resource and event.kind in _SHOWN:
        text = event.text.removeprefix("done; ")
        # What a step has said on the way was shown when it did.
        is_known = text in ("", "done", "deleted") or (text != event.text and event.resource in heard)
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
