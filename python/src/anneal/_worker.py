"""Workers, which run steps on behalf of a cluster."""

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
from ._steps import REGISTRY, Context, Step, as_json
from ._threads import DaemonPool
from ._wire import work

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from types import TracebackType

_METHOD = "/anneal.worker.v1.Workers/Serve"
_CREATE, _UPDATE, _DELETE, _READ = 1, 2, 3, 4
_TRANSIENT, _PERMANENT = 0, 1
_UNKNOWN, _NONE, _LEFT = 0, 1, 2
_MAX_CACHED_OUTCOMES = 10_000
_MAX_MESSAGE_LENGTH = 4_000
_MAX_RESULT_BYTES = 8 << 20
_RECONNECT_DELAY_SECONDS = 0.5
_log = logging.getLogger("anneal")


#: Flows being awaited on a terminal, each with the steps that have printed progress. Progress is printed immediately.
WATCHED_FLOWS: dict[str, set[str]] = {}
#: Paths into each step's result that other steps use, by flow and step. A step fails if its result lacks one.
USED_PATHS: dict[tuple[Cluster, str], dict[str, set[tuple[str | int, ...]]]] = {}


def _progress(call: Any, outbox: queue.SimpleQueue[Any], text: str) -> None:
    """Send a step's progress message to the cluster, and print it if the flow is awaited on a terminal."""
    outbox.put(work.FromWorker(progress=work.Progress(call=call.id, text=text)))
    if (printed_steps := WATCHED_FLOWS.get(call.stack)) is not None:
        printed_steps.add(call.resource)
        line = "".join(char if char.isprintable() else " " for char in f"{call.resource}  {text}")
        print(line, file=sys.stderr)


class Worker:
    """Runs steps for a cluster until it is closed."""

    def __init__(self, steps: Sequence[Step[Any]], cluster: Cluster, capacity: int, labels: dict[str, str]) -> None:
        """Start the worker in a background thread."""
        self._steps = {name: step for step in steps for name in (step.type, *step.previous_names)}
        self._cluster = cluster
        self._capacity = capacity
        self._labels = labels
        self._threads = DaemonPool(capacity)
        self._outbox: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._running: dict[int, Context] = {}
        # Outcomes by idempotency key, so that a call that is resent after a reconnect runs only once.
        self._outcomes: OrderedDict[str, Future[Any]] = OrderedDict()
        self._undone_keys: set[str] = set()
        # Permanent create failures for which `read` found no object, by instance and arguments. The cluster retries a create
        # after such a probe, and receives the stored failure without the step running again.
        self._permanent_failures: dict[tuple[str, str], Any] = {}
        self._lock = threading.Lock()
        self._registered = threading.Event()
        self._closed = threading.Event()
        # Used instead of `Thread.join`: after a signal interrupts a join, Python treats the thread as finished.
        self._stopped = threading.Event()
        self._rejection: grpc.RpcError | None = None
        self._lease_expiry = 0.0
        self.errors: dict[tuple[str, str], BaseException] = {}
        self._thread = threading.Thread(target=self._run, name="anneal-worker", daemon=True)
        self._thread.start()

    def ready(self, patience: float = 30.0) -> Worker:
        """Wait up to `patience` seconds until the cluster has registered this worker's steps."""
        deadline = time.monotonic() + patience
        while not self._registered.wait(0.05):
            if self._rejection or time.monotonic() > deadline:
                endpoints = ", ".join(self._cluster.endpoints)
                reason = self._rejection.details() if self._rejection else f"no member at {endpoints} accepted the connection"
                raise Fail(f"failed to start the worker: {reason}")
        return self

    def close(self, patience: float | None = None) -> None:
        """Finish the running steps and disconnect, waiting at most `patience` seconds."""
        self._closed.set()
        self._outbox.put(work.FromWorker(leaving=work.Leaving()))
        self._stopped.wait(patience)

    def cancel(self) -> None:
        """Ask all running steps to stop. Only steps that check `ctx.cancelled` are affected."""
        for ctx in list(self._running.values()):
            ctx.cancel()

    def __enter__(self) -> Worker:  # noqa: PYI034 - not subclassed
        """Wait until the cluster has registered this worker's steps."""
        return self.ready()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """Close the worker."""
        self.close()

    def serve_forever(self) -> None:
        """Block until the process is interrupted or the worker stops."""
        with contextlib.suppress(KeyboardInterrupt):
            self._stopped.wait()
        if self._rejection:
            raise Fail(f"the cluster rejected this worker: {self._rejection.details()}")
        self.close()

    def _run(self) -> None:
        try:
            self._serve()
        finally:
            self._stopped.set()

    def _serve(self) -> None:
        while True:
            # Call ids are scoped to a stream.
            running: dict[int, Context] = {}
            self._outbox, self._running = queue.SimpleQueue(), running
            self._outbox.put(work.FromWorker(hello=self._hello()))
            if self._closed.is_set():
                return
            self._registered.clear()
            messages = self._cluster.converse(_METHOD, iter(self._outbox.get, None))
            try:
                for message in messages:
                    self._handle_message(message)
            except grpc.RpcError as error:
                if error.code() in (
                    grpc.StatusCode.INVALID_ARGUMENT,
                    grpc.StatusCode.PERMISSION_DENIED,
                    grpc.StatusCode.UNAUTHENTICATED,
                ):
                    self._rejection = error
                    return
                _log.debug("lost the connection to the member: %s", error.details())
            self._outbox.put(None)
            # Running steps continue if the worker reconnects before its lease expires. The new member then receives their
            # outcomes.
            timer = threading.Timer(max(self._lease_expiry - time.monotonic(), 0), self._cancel_unless_reconnected, [running])
            timer.daemon = True
            timer.start()
            self._cluster.go_elsewhere()
            self._closed.wait(_RECONNECT_DELAY_SECONDS)

    def _cancel_unless_reconnected(self, running: dict[int, Context]) -> None:
        """Cancel the steps if the worker has not reconnected, because they may have been reassigned."""
        if not self._registered.is_set():
            for ctx in list(running.values()):
                ctx.cancel()

    def _hello(self) -> Any:
        hello = work.Hello(name=f"{Path(sys.argv[0]).stem or 'python'}@{socket.gethostname()}", capacity=self._capacity)
        for name, value in self._labels.items():
            hello.labels.add(name=name, value=value)
        hello.types.extend(type_declarations(self._steps))
        return hello

    def _handle_message(self, message: Any) -> None:
        kind = message.WhichOneof("message")
        if kind == "welcome":
            self._registered.set()
        elif kind == "call":
            self._threads.submit(functools.partial(self._handle_call, message.call, self._outbox, self._running))
        elif kind == "cancel" and (ctx := self._running.get(message.cancel.call)):
            ctx.cancel()
        elif kind == "lease":
            self._lease_expiry = time.monotonic() + message.lease.ends_in_ms / 1000
            if message.lease.ends_in_ms == 0:
                self.cancel()

    def _handle_call(self, call: Any, outbox: queue.SimpleQueue[Any], running: dict[int, Context]) -> None:
        answer = work.Answer(call=call.id)
        ctx = Context(call, functools.partial(_progress, call, outbox))
        running[call.id] = ctx
        try:
            self._dispatch(call, answer, ctx)
            _store_key(call, answer)
        except BaseException as error:  # noqa: BLE001 - any exception is reported as the step's failure
            answer.failure.CopyFrom(self._failure(call, error, None))
        del running[call.id]
        outbox.put(work.FromWorker(answer=answer))

    def _dispatch(self, call: Any, answer: Any, ctx: Context) -> None:
        step = self._steps[call.type]
        if call.action == _READ:
            self._probe(step, ctx, call, answer)
        elif call.action == _CREATE and (failure := self._permanent_failures.pop((call.instance, call.properties_json), None)):
            answer.failure.CopyFrom(failure)
            answer.failure.effect = _NONE
        else:
            answer.MergeFrom(self._run_once(step, ctx, call))
        answer.call = call.id

    def _run_once(self, step: Step[Any], ctx: Context, call: Any) -> Any:
        """Run a mutating call, unless a call with the same key has succeeded or is running in this worker."""
        with self._lock:
            outcome = self._outcomes.get(call.key)
            should_run = outcome is None or (outcome.done() and outcome.result().HasField("failure"))
            if should_run:
                outcome = self._outcomes[call.key] = Future()
            while len(self._outcomes) > _MAX_CACHED_OUTCOMES:
                self._outcomes.popitem(last=False)
        assert outcome  # noqa: S101 - either found or just inserted
        if should_run:
            outcome.set_result(self._run_action(step, ctx, call))
        return outcome.result()

    def _run_action(self, step: Step[Any], ctx: Context, call: Any) -> Any:
        """Run a create, update or delete call and return its outcome."""
        answer = work.Answer()
        arguments, previous_arguments, stored_result = (
            _parse_json(call.properties_json, {}),
            _parse_json(call.known.properties_json, {}),
            _stored_result(call),
        )
        try:
            if call.action == _CREATE:
                self._create(step, ctx, call, arguments, answer)
            elif call.action == _DELETE:
                if step.undo:
                    step.call(step.undo, ctx, previous_arguments, stored_result)
                answer.absent.SetInParent()
            elif step.update:
                # An update has its own idempotency key.
                ctx.key = call.key
                changed = step.call(step.update, ctx, arguments, stored_result)
                # If `update` returns None, keep the stored result, which `undo` needs to find the object.
                answer.made.CopyFrom(_encode_result(stored_result if changed is None else changed))
            else:
                # The arguments are unchanged and the object has drifted, so run the step again.
                answer.made.CopyFrom(_encode_result(step.call(step.function, ctx, arguments)))
        except BaseException as error:  # noqa: BLE001 - any exception is reported as the step's failure
            self.errors[(call.stack, call.resource)] = error
            answer.failure.CopyFrom(self._failure(call, error, ctx.partial_result))
            if call.action == _CREATE and answer.failure.effect == _UNKNOWN and _needs_result(step, ctx, arguments):
                # A probe that finds no object gives the next attempt a new key, which could create a duplicate.
                answer.failure.effect = _NONE
        return answer

    def _create(self, step: Step[Any], ctx: Context, call: Any, arguments: Any, answer: Any) -> None:
        """Run the step. If its result is unusable, undo the step immediately, because a later undo would lack the result."""
        result = step.call(step.function, ctx, arguments)
        try:
            answer.made.CopyFrom(_encode_result(result))
            for path in self._used_paths(call):
                _item_at(result, path)
        except (TypeError, ValueError) as error:
            if step.undo:
                step.call(step.undo, ctx, arguments, result)
            raise Fail(f"cannot store the step's result{', so the step was undone' if step.undo else ''}: {error}") from error

    def _used_paths(self, call: Any) -> set[tuple[str | int, ...]]:
        return USED_PATHS.get((self._cluster, call.stack), {}).get(call.resource, set())

    def _failure(self, call: Any, error: BaseException, partial_result: Any) -> Any:
        step = self._steps.get(call.type)
        retryable = (Retry, ConnectionError, TimeoutError, *(step.retry if step else ()))
        text = str(error) if isinstance(error, (Retry, Fail)) else f"{type(error).__name__}: {error}"
        failure = work.Failure(
            message=text[:_MAX_MESSAGE_LENGTH],
            **{"class": _TRANSIENT if isinstance(error, retryable) else _PERMANENT},
        )
        if isinstance(error, Retry) and error.after:
            failure.retry_after_ms = int(error.after * 1000)
        # `read` determines whether the call took effect, unless a create raised `Fail`.
        is_rejected = isinstance(error, Fail) and call.action == _CREATE
        failure.effect = _UNKNOWN if step and step.read and not is_rejected else _NONE
        if partial_result is not None and call.action == _CREATE:
            try:
                failure.left.CopyFrom(_encode_result(partial_result))
                failure.effect = _LEFT
            except (TypeError, ValueError) as encoding_error:
                failure.message += f"; the partial result cannot be stored and will not be undone: {encoding_error}"
        return failure

    def _probe(self, step: Step[Any], ctx: Context, call: Any, answer: Any) -> None:
        """Report the current state of an object, for a refresh or for a probe after a lost call."""
        outcome = self._outcomes.get(call.key) if call.lost else None
        if outcome and not outcome.result().HasField("failure"):
            answer.MergeFrom(outcome.result())
            return
        if step.read and outcome:
            self._probe_after_failure(outcome.result().failure, step, ctx, call, answer)
            return
        if step.read and self._read(step, ctx, call, answer):
            return
        if call.lost == _CREATE and step.lost == "ask":
            answer.failure.cannot_tell = True
            answer.failure.message = "cannot determine whether the step ran: an operator must decide"
            return
        self._repeat_lost_call(step, ctx, call, answer)

    def _probe_after_failure(self, failure: Any, step: Step[Any], ctx: Context, call: Any, answer: Any) -> None:
        """Probe the object of a call that raised an exception in this worker."""
        if not self._read(step, ctx, call, answer):
            # The step recorded no partial result, so assume that the object is absent.
            answer.absent.SetInParent()
        if call.lost != _CREATE:
            return
        if answer.HasField("made"):
            self._permanent_failures.pop((call.instance, call.properties_json), None)
            _log.warning("%s: `read` found the object, although the step raised %s", call.resource, failure.message)
        elif getattr(failure, "class") == _PERMANENT:
            self._permanent_failures[call.instance, call.properties_json] = failure

    def _read(self, step: Step[Any], ctx: Context, call: Any, answer: Any) -> bool:
        """Fill in the response from the step's `read` function, and return whether `read` was conclusive."""
        assert step.read  # noqa: S101 - checked by the callers
        stored_result = _stored_result(call)
        is_result_lost = call.lost == _CREATE and stored_result is None
        arguments = _parse_json(call.properties_json, {}) or _parse_json(call.known.properties_json, {})
        try:
            found = step.call(step.read, ctx, arguments, stored_result)
        except (TypeError, AttributeError):
            # `read` needs the step's result to find the object, but the step never returned a result.
            if is_result_lost and step.takes_result(step.read):
                return False
            raise
        if found is None or found is False:
            answer.absent.SetInParent()
            return True
        if found is True and is_result_lost and self._used_paths(call):
            # Dependent steps would receive None, and running the step again could create a duplicate.
            raise Fail("the object exists, but other steps need its result, which was lost: return the result from `read` instead of True")
        answer.made.CopyFrom(_encode_result(stored_result if found is True else found))
        if call.lost == _UPDATE:
            self._report_difference(step, answer)
        return True

    def _repeat_lost_call(self, step: Step[Any], ctx: Context, call: Any, answer: Any) -> None:
        """Repeat a lost call with the same idempotency key, so that the two attempts have a single effect."""
        lost = work.Call()
        lost.CopyFrom(call)
        lost.action = call.lost
        if call.lost == _CREATE and (step.lost == "undo" or not call.properties_json):
            # The cluster probes twice before it accepts that an object is absent, so undo only on the first probe.
            if step.undo and call.key not in self._undone_keys:
                step.call(step.undo, ctx, _parse_json(call.properties_json, {}), None)
                self._undone_keys.add(call.key)
            answer.absent.SetInParent()
            return
        outcome = self._run_once(step, ctx, lost)
        if not outcome.HasField("failure"):
            answer.MergeFrom(outcome)
        elif call.lost == _CREATE:
            if ctx.partial_result is not None and step.undo:
                step.call(step.undo, ctx, _parse_json(call.properties_json, {}), ctx.partial_result)
            # Report the object as absent, so that the cluster issues a normal create, which reports the failure.
            answer.absent.SetInParent()
        else:
            answer.made.CopyFrom(_encode_result(_stored_result(call)))
            self._report_difference(step, answer)

    def _report_difference(self, step: Step[Any], answer: Any) -> None:
        """Report a difference, so that the cluster runs the step again."""
        answer.made.differences.add(property=next(iter(step.parameters), "result"))


def worker(
    steps: Sequence[Step[Any]] | None = None,
    *,
    cluster: Cluster | None = None,
    capacity: int = 16,
    labels: dict[str, str] | None = None,
) -> Worker:
    """Start a worker for `steps`, or for all steps defined in this process."""
    return Worker(list(steps or REGISTRY.values()), cluster or connect(), capacity, labels or {})


def _parse_json(text: str, default: Any) -> Any:
    return json.loads(text) if text else default


def _stored_result(call: Any) -> Any:
    return _parse_json(call.known.attributes_json, {}).get("result")


def _encode_result(result: Any) -> Any:
    text = as_json(result)
    if len(text) > _MAX_RESULT_BYTES:
        raise ValueError(f"the result is {len(text) >> 20} MB, but the limit is 8 MB: store the data elsewhere and return a reference")
    # Expose the keys of a dictionary as attributes, so that templates can reference them by name.
    attributes = {**result, "result": result} if isinstance(result, dict) else {"result": result}
    return work.Made(attributes_json=as_json(attributes))


def _needs_result(step: Step[Any], ctx: Context, arguments: Any) -> bool:
    """Return whether the step's `read` function cannot work without the step's result."""
    if not step.read or not step.takes_result(step.read):
        return False
    try:
        step.call(step.read, ctx, arguments, None)
    except BaseException as error:  # noqa: BLE001 - other errors are reported when the cluster probes
        return isinstance(error, (TypeError, AttributeError))
    return False


def _store_key(call: Any, answer: Any) -> None:
    """Store the creation key with the object, so that later `read` and `undo` calls receive the same key."""
    if answer.HasField("made"):
        answer.made.private = call.known.private or call.key.encode()
    elif answer.failure.HasField("left"):
        answer.failure.left.private = call.key.encode()


def _item_at(result: Any, path: tuple[str | int, ...]) -> Any:
    """Return the item at `path` in a result, or raise `ValueError` if the item is missing."""
    for part in path:
        try:
            result = result[part]
        except (KeyError, IndexError, TypeError) as error:
            detail = (
                f"the result has only the keys {', '.join(map(str, result))}"
                if isinstance(result, dict)
                else f"the result is {result!r:.60}"
            )
            raise ValueError(f"another step uses {part!r}, but {detail}") from error
    return result


def type_declarations(steps: dict[str, Step[Any]]) -> list[Any]:
    """Return the resource type declarations of the steps."""
    types = []
    for name, step in steps.items():
        declaration = step.told()
        declaration.name = name
        types.append(declaration)
    return types


def declare(cluster: Cluster, steps: dict[str, Step[Any]]) -> None:
    """Register the steps' resource types with the cluster without offering to run them."""
    hello = work.FromWorker(hello=work.Hello(name="types", only_declares=True, types=type_declarations(steps)))
    cluster.send_for_all(_METHOD, [hello])


def until_disconnected(messages: Iterator[Any], cluster: Cluster) -> Iterator[Any]:
    """Yield messages until the stream ends or fails. After a failure other than a timeout, switch to the next member."""
    try:
        yield from messages
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.DEADLINE_EXCEEDED:
            cluster.go_elsewhere()
            time.sleep(_RECONNECT_DELAY_SECONDS)
