"""Workers: programs that carry out steps for a cluster."""

from __future__ import annotations

import contextlib
import functools
import json
import logging
import queue
import socket
import sys
import threading
import time
from collections import OrderedDict
from concurrent.futures import Future
from pathlib import Path
from typing import TYPE_CHECKING, Any

import grpc

from ._cluster import Cluster, connect
from ._errors import Fail, Retry
from ._steps import ALL, Context, Step, as_json
from ._threads import Threads
from ._wire import work

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from types import TracebackType

_METHOD = "/anneal.worker.v1.Workers/Serve"
_CREATE, _UPDATE, _DELETE, _LOOK = 1, 2, 3, 4
_TRANSIENT, _PERMANENT = 0, 1
_UNKNOWN, _NONE, _LEFT = 0, 1, 2
_REMEMBERED = 10_000
_LONGEST_MESSAGE = 4_000
_LARGEST_RESULT = 8 << 20
_AGAIN = 0.5
_log = logging.getLogger("anneal")


#: Flows that somebody waits for at a terminal, with the steps that were heard there: what they say on the way is shown at once.
WATCHED: dict[str, set[str]] = {}
#: By flow and step, which parts of its result others take: who gives a result without them has failed.
USED: dict[tuple[Cluster, str], dict[str, set[tuple[str | int, ...]]]] = {}


def _progress(call: Any, said: queue.SimpleQueue[Any], text: str) -> None:
    """Pass on what a step says of how it goes on."""
    said.put(work.FromWorker(progress=work.Progress(call=call.id, text=text)))
    if (heard := WATCHED.get(call.stack)) is not None:
        heard.add(call.resource)
        shown = "".join(letter if letter.isprintable() else " " for letter in f"{call.resource}  {text}")
        print(shown, file=sys.stderr)


class Worker:
    """Carries out steps until it is closed."""

    def __init__(self, steps: Sequence[Step[Any]], cluster: Cluster, capacity: int, labels: dict[str, str]) -> None:
        """Begin."""
        self._steps = {name: step for step in steps for name in (step.type, *step.former)}
        self._cluster = cluster
        self._capacity = capacity
        self._labels = labels
        self._threads = Threads(capacity)
        self._said: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._running: dict[int, Context] = {}
        # A call that comes again, after the connection was lost, has happened once all the same.
        self._answers: OrderedDict[str, Future[Any]] = OrderedDict()
        self._taken_back: set[str] = set()
        # Failures for good of which `read` has found nothing, by object and arguments. The cluster begins anew whatever it has had
        # looked for in vain, and is told the same then, without another call.
        self._final: dict[tuple[str, str], Any] = {}
        self._lock = threading.Lock()
        self._welcome = threading.Event()
        self._closed = threading.Event()
        # A thread can't be joined again once a signal has interrupted that: Python takes it for one that has ended.
        self._ended = threading.Event()
        self._refused: grpc.RpcError | None = None
        self._lease = 0.0
        self.errors: dict[tuple[str, str], BaseException] = {}
        self._thread = threading.Thread(target=self._run, name="anneal-worker", daemon=True)
        self._thread.start()

    def ready(self, patience: float = 30.0) -> Worker:
        """Wait until the cluster knows its steps."""
        until = time.monotonic() + patience
        while not self._welcome.wait(0.05):
            if self._refused or time.monotonic() > until:
                where = ", ".join(self._cluster.endpoints)
                why = self._refused.details() if self._refused else f"no member takes this worker at {where}"
                raise Fail(f"the steps can't be carried out: {why}")
        return self

    def close(self, patience: float | None = None) -> None:
        """Finish what runs, and leave. `patience`: seconds at most."""
        self._closed.set()
        self._said.put(work.FromWorker(leaving=work.Leaving()))
        self._ended.wait(patience)

    def cancel(self) -> None:
        """Have all steps that run here end soon, if they look at `ctx.cancelled`."""
        for ctx in list(self._running.values()):
            ctx.cancel()

    def __enter__(self) -> Worker:  # noqa: PYI034 - nobody derives from it
        """Wait until the cluster knows its steps."""
        return self.ready()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Close it."""
        self.close()

    def serve_forever(self) -> None:
        """Wait until somebody ends the program."""
        with contextlib.suppress(KeyboardInterrupt):
            self._ended.wait()
        if self._refused:
            raise Fail(f"the cluster refuses this worker: {self._refused.details()}")
        self.close()

    def _run(self) -> None:
        try:
            self._serve()
        finally:
            self._ended.set()

    def _serve(self) -> None:
        while True:
            # Calls are numbered anew on each stream.
            running: dict[int, Context] = {}
            self._said, self._running = queue.SimpleQueue(), running
            self._said.put(work.FromWorker(hello=self._hello()))
            if self._closed.is_set():
                return
            self._welcome.clear()
            answers = self._cluster.converse(_METHOD, iter(self._said.get, None))
            try:
                for message in answers:
                    self._hear(message)
            except grpc.RpcError as error:
                if error.code() in (
                    grpc.StatusCode.INVALID_ARGUMENT,
                    grpc.StatusCode.PERMISSION_DENIED,
                    grpc.StatusCode.UNAUTHENTICATED,
                ):
                    self._refused = error
                    return
                _log.debug("the member is lost: %s", error.details())
            self._said.put(None)
            # Who has another member by then goes on, and tells that one what has become of it.
            alarm = threading.Timer(max(self._lease - time.monotonic(), 0), self._cancel_unless_welcome, [running])
            alarm.daemon = True
            alarm.start()
            self._cluster.go_elsewhere()
            self._closed.wait(_AGAIN)

    def _cancel_unless_welcome(self, running: dict[int, Context]) -> None:
        """End what others may do by now."""
        if not self._welcome.is_set():
            for ctx in list(running.values()):
                ctx.cancel()

    def _hello(self) -> Any:
        hello = work.Hello(name=f"{Path(sys.argv[0]).stem or 'python'}@{socket.gethostname()}", capacity=self._capacity)
        for name, value in self._labels.items():
            hello.labels.add(name=name, value=value)
        hello.types.extend(told(self._steps))
        return hello

    def _hear(self, message: Any) -> None:
        kind = message.WhichOneof("message")
        if kind == "welcome":
            self._welcome.set()
        elif kind == "call":
            self._threads.submit(functools.partial(self._take, message.call, self._said, self._running))
        elif kind == "cancel" and (ctx := self._running.get(message.cancel.call)):
            ctx.cancel()
        elif kind == "lease":
            self._lease = time.monotonic() + message.lease.ends_in_ms / 1000
            if message.lease.ends_in_ms == 0:
                self.cancel()

    def _take(self, call: Any, said: queue.SimpleQueue[Any], running: dict[int, Context]) -> None:
        answer = work.Answer(call=call.id)
        ctx = Context(call, functools.partial(_progress, call, said))
        running[call.id] = ctx
        try:
            self._answer(call, answer, ctx)
            _keep_key(call, answer)
        except BaseException as error:  # noqa: BLE001 - whatever a step raises is its failure
            answer.failure.CopyFrom(self._failure(call, error, None))
        del running[call.id]
        said.put(work.FromWorker(answer=answer))

    def _answer(self, call: Any, answer: Any, ctx: Context) -> None:
        step = self._steps[call.type]
        if call.action == _LOOK:
            self._look(step, ctx, call, answer)
        elif call.action == _CREATE and (failure := self._final.pop((call.instance, call.properties_json), None)):
            answer.failure.CopyFrom(failure)
            answer.failure.effect = _NONE
        else:
            answer.MergeFrom(self._once(step, ctx, call))
        answer.call = call.id

    def _once(self, step: Step[Any], ctx: Context, call: Any) -> Any:
        """Carry out what changes something, unless this program has done it, or is about it."""
        with self._lock:
            ended = self._answers.get(call.key)
            begins = ended is None or (ended.done() and ended.result().HasField("failure"))
            if begins:
                ended = self._answers[call.key] = Future()
            while len(self._answers) > _REMEMBERED:
                self._answers.popitem(last=False)
        assert ended  # noqa: S101 - one of the two
        if begins:
            ended.set_result(self._act(step, ctx, call))
        return ended.result()

    def _act(self, step: Step[Any], ctx: Context, call: Any) -> Any:
        """Carry out what changes something."""
        answer = work.Answer()
        wanted, before, known = _json(call.properties_json, {}), _json(call.known.properties_json, {}), _result(call)
        try:
            if call.action == _CREATE:
                self._give(step, ctx, call, wanted, answer)
            elif call.action == _DELETE:
                if step.undo:
                    step.call(step.undo, ctx, before, known)
                answer.absent.SetInParent()
            elif step.update:
                # An effect of its own.
                ctx.key = call.key
                changed = step.call(step.update, ctx, wanted, known)
                # An update that gives nothing has changed the same thing, which its undo still has to find.
                answer.made.CopyFrom(_made(known if changed is None else changed))
            else:
                # Nothing has changed but the world.
                answer.made.CopyFrom(_made(step.call(step.function, ctx, wanted)))
        except BaseException as error:  # noqa: BLE001 - as above
            self.errors[(call.stack, call.resource)] = error
            answer.failure.CopyFrom(self._failure(call, error, ctx.half_made))
            if call.action == _CREATE and answer.failure.effect == _UNKNOWN and _needs_result(step, ctx, wanted):
                # After a look that finds nothing the next attempt has another key, and could make the thing twice.
                answer.failure.effect = _NONE
        return answer

    def _give(self, step: Step[Any], ctx: Context, call: Any, wanted: Any, answer: Any) -> None:
        """Make it, and take back what could not be told of: nobody could undo it later."""
        result = step.call(step.function, ctx, wanted)
        try:
            answer.made.CopyFrom(_made(result))
            for path in self._used(call):
                _at(result, path)
        except (TypeError, ValueError) as why:
            if step.undo:
                step.call(step.undo, ctx, wanted, result)
            raise Fail(f"what it gives can't be kept{', and was undone' if step.undo else ''}: {why}") from why

    def _used(self, call: Any) -> set[tuple[str | int, ...]]:
        return USED.get((self._cluster, call.stack), {}).get(call.resource, set())

    def _failure(self, call: Any, error: BaseException, half_made: Any) -> Any:
        step = self._steps.get(call.type)
        again = (Retry, ConnectionError, TimeoutError, *(step.retry if step else ()))
        text = str(error) if isinstance(error, (Retry, Fail)) else f"{type(error).__name__}: {error}"
        failure = work.Failure(
            message=text[:_LONGEST_MESSAGE],
            **{"class": _TRANSIENT if isinstance(error, again) else _PERMANENT},
        )
        if isinstance(error, Retry) and error.after:
            failure.retry_after_ms = int(error.after * 1000)
        # The step's `read` tells whether it went through, unless the step itself has refused.
        has_refused = isinstance(error, Fail) and call.action == _CREATE
        failure.effect = _UNKNOWN if step and step.read and not has_refused else _NONE
        if half_made is not None and call.action == _CREATE:
            try:
                failure.left.CopyFrom(_made(half_made))
                failure.effect = _LEFT
            except (TypeError, ValueError) as why:
                failure.message += f"; what it gave to ctx.made can't be kept, and is not undone: {why}"
        return failure

    def _look(self, step: Step[Any], ctx: Context, call: Any, answer: Any) -> None:
        """Say what is there, of something that was done before or was lost."""
        ended = self._answers.get(call.key) if call.lost else None
        if ended and not ended.result().HasField("failure"):
            answer.MergeFrom(ended.result())
            return
        if step.read and ended:
            self._look_after(ended.result().failure, step, ctx, call, answer)
            return
        if step.read and self._read(step, ctx, call, answer):
            return
        if call.lost == _CREATE and step.lost == "ask":
            answer.failure.cannot_tell = True
            answer.failure.message = "nobody knows whether it was done: a person decides"
            return
        self._do_again(step, ctx, call, answer)

    def _look_after(self, failure: Any, step: Step[Any], ctx: Context, call: Any, answer: Any) -> None:
        """Say what is there of a call that has raised an exception here."""
        if not self._read(step, ctx, call, answer):
            # It has not said by `ctx.made` that anything is there.
            answer.absent.SetInParent()
        if call.lost != _CREATE:
            return
        if answer.HasField("made"):
            self._final.pop((call.instance, call.properties_json), None)
            _log.warning("%s: `read` says that it is done, although it raised %s", call.resource, failure.message)
        elif getattr(failure, "class") == _PERMANENT:
            self._final[call.instance, call.properties_json] = failure

    def _read(self, step: Step[Any], ctx: Context, call: Any, answer: Any) -> bool:
        """Answer by the step's `read`, and say whether that can tell."""
        assert step.read  # noqa: S101 - it is asked of those that have one
        known = _result(call)
        is_untold = call.lost == _CREATE and known is None
        arguments = _json(call.properties_json, {}) or _json(call.known.properties_json, {})
        try:
            found = step.call(step.read, ctx, arguments, known)
        except (TypeError, AttributeError):
            # It finds the thing by what the step gave, and the step did not get to give anything.
            if is_untold and step.takes_result(step.read):
                return False
            raise
        if found is None or found is False:
            answer.absent.SetInParent()
            return True
        if found is True and is_untold and self._used(call):
            # Others would be given None. To call the step again could make the thing twice.
            raise Fail("it is there, but what it gave was lost, and other steps take parts of that: have `read` give it in place of True")
        answer.made.CopyFrom(_made(known if found is True else found))
        if call.lost == _UPDATE:
            self._differs(step, answer)
        return True

    def _do_again(self, step: Step[Any], ctx: Context, call: Any, answer: Any) -> None:
        """Do what was lost again, by the same key, so that both have one effect."""
        lost = work.Call()
        lost.CopyFrom(call)
        lost.action = call.lost
        if call.lost == _CREATE and (step.lost == "undo" or not call.properties_json):
            # The cluster looks twice before it believes that nothing is there.
            if step.undo and call.key not in self._taken_back:
                step.call(step.undo, ctx, _json(call.properties_json, {}), None)
                self._taken_back.add(call.key)
            answer.absent.SetInParent()
            return
        ended = self._once(step, ctx, lost)
        if not ended.HasField("failure"):
            answer.MergeFrom(ended)
        elif call.lost == _CREATE:
            if ctx.half_made is not None and step.undo:
                step.call(step.undo, ctx, _json(call.properties_json, {}), ctx.half_made)
            # It is made as usual, and fails as usual.
            answer.absent.SetInParent()
        else:
            answer.made.CopyFrom(_made(_result(call)))
            self._differs(step, answer)

    def _differs(self, step: Step[Any], answer: Any) -> None:
        """Have it done again."""
        answer.made.differences.add(property=next(iter(step.parameters), "result"))


def worker(
    steps: Sequence[Step[Any]] | None = None,
    *,
    cluster: Cluster | None = None,
    capacity: int = 16,
    labels: dict[str, str] | None = None,
) -> Worker:
    """Carry out steps for a cluster: these, or all that the program has."""
    return Worker(list(steps or ALL.values()), cluster or connect(), capacity, labels or {})


def _json(text: str, otherwise: Any) -> Any:
    return json.loads(text) if text else otherwise


def _result(call: Any) -> Any:
    return _json(call.known.attributes_json, {}).get("result")


def _made(result: Any) -> Any:
    text = as_json(result)
    if len(text) > _LARGEST_RESULT:
        raise ValueError(f"it has {len(text) >> 20} MB, and 8 are the most: put it somewhere, and give its name")
    # Templates take parts of it by their names.
    attributes = {**result, "result": result} if isinstance(result, dict) else {"result": result}
    return work.Made(attributes_json=as_json(attributes))


def _needs_result(step: Step[Any], ctx: Context, arguments: Any) -> bool:
    """Say whether a step's `read` can tell nothing without what the step gave."""
    if not step.read or not step.takes_result(step.read):
        return False
    try:
        step.call(step.read, ctx, arguments, None)
    except BaseException as error:  # noqa: BLE001 - any other is told when the cluster asks
        return isinstance(error, (TypeError, AttributeError))
    return False


def _keep_key(call: Any, answer: Any) -> None:
    """Have whoever reads or undoes it later be told the key that it was made with."""
    if answer.HasField("made"):
        answer.made.private = call.known.private or call.key.encode()
    elif answer.failure.HasField("left"):
        answer.failure.left.private = call.key.encode()


def _at(result: Any, path: tuple[str | int, ...]) -> Any:
    """Give a part of a result that others take."""
    for part in path:
        try:
            result = result[part]
        except (KeyError, IndexError, TypeError) as why:
            has = f"it has {', '.join(map(str, result))}" if isinstance(result, dict) else f"it is {result!r:.60}"
            raise ValueError(f"another step takes {part!r} of it, and {has}") from why
    return result


def told(steps: dict[str, Step[Any]]) -> list[Any]:
    """Say of all these types what templates need to know."""
    types = []
    for name, step in steps.items():
        said = step.told()
        said.name = name
        types.append(said)
    return types


def declare(cluster: Cluster, steps: dict[str, Step[Any]]) -> None:
    """Have a cluster know these steps, without carrying out any."""
    hello = work.FromWorker(hello=work.Hello(name="types", only_declares=True, types=told(steps)))
    cluster.send_for_all(_METHOD, [hello])


def each(messages: Iterator[Any], cluster: Cluster) -> Iterator[Any]:
    """Go through a stream until it breaks; the next one is asked of another member."""
    try:
        yield from messages
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.DEADLINE_EXCEEDED:
            cluster.go_elsewhere()
            time.sleep(_AGAIN)
