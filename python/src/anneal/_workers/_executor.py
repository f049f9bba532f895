"""Answers the cluster's calls by running steps and their callbacks. This module knows nothing about the stream."""

from __future__ import annotations

import contextlib
import copy
import functools
import hashlib
import json
import logging
import secrets
from typing import TYPE_CHECKING, Any

from anneal._bounded import BoundedDict
from anneal._context import Context
from anneal._errors import ClusterError, Fail, Pending, Retry
from anneal._loop import Interrupted, TimedOut
from anneal._stacks._released_indexes import plain_index_paths
from anneal._stacks._stack import find_stack
from anneal._values._format import is_equivalent
from anneal._wire import work

from . import _maps
from ._call_state import (
    Origin,
    arguments_of,
    origin_in,
    origin_of,
    outdated_defaults,
    set_origin,
    store,
    update_key,
)
from ._failures import CREATE, DELETE, EFFECT_NONE, EFFECT_UNKNOWN, OWNERSHIP_CHECK, PERMANENT, READ, UPDATE, to_failure
from ._flow_hints import used_paths
from ._older_objects import (
    FOUND_MESSAGE,
    SPARED_REMARK,
    changes_older_object,
    has_found_object,
    may_be_leftover,
    replaces_own_object,
    spares_older_objects,
)
from ._outcomes import Outcome, OutcomeCache
from ._secrets import masked, remember_secret, without_secrets
from ._shared_objects import SharedObjects, takes_context
from ._values_results import encode_result, stored_result

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from anneal._cluster import Cluster
    from anneal._steps import Step

# An exception retains its frames and their variables. After an eviction, `StepFailed` has no cause.
_MAX_ERRORS = 1_000
# The result of a probe is needed only until the next call for the same object.
_MAX_PROBE_RECORDS = 10_000
_UNAPPLIED_HINT = (
    "; cannot apply the changed arguments to an object that is older than the step. Restore the arguments, or delete the object yourself"
)
_log = logging.getLogger("anneal")


class Executor:
    """Runs each call at most once, and recovers calls whose outcome was lost."""

    def __init__(self, cluster: Cluster, find_step: Callable[[str], Step[Any]]) -> None:
        """Create an executor that looks up the step of each call by its type name."""
        self.errors: BoundedDict[tuple[str, str], BaseException] = BoundedDict(_MAX_ERRORS)
        self.is_shutting_down = False
        self._cluster = cluster
        self._find_step = find_step
        self._outcomes = OutcomeCache()
        self._shared = SharedObjects(cluster)
        self._undone_keys: BoundedDict[str, None] = BoundedDict(_MAX_PROBE_RECORDS)
        # Permanent failures that `read` did not overrule, by instance and arguments. The cluster retries a create or an update
        # after such a probe, and receives the stored failure without the step running again, unless the step was redefined.
        self._permanent_failures: BoundedDict[tuple[str, bytes], Outcome] = BoundedDict(_MAX_PROBE_RECORDS)

    def execute(self, call: Any, ctx: Context) -> Any:
        """Return the answer to a call."""
        if call.type in _maps.BUILTIN_NAMES:
            return _maps.serve(self._cluster, call)
        answer, step = work.Answer(call=call.id), None
        try:
            step = self._find_step(call.type)
            _remember_secrets(step, call)
            self._dispatch(step, ctx, call, answer)
            store(step, call, answer)
        except BaseException as error:  # noqa: BLE001 - any exception is reported as the step's failure
            answer.failure.CopyFrom(self._failure(step, call, error))
        return answer

    def _dispatch(self, step: Step[Any], ctx: Context, call: Any, answer: Any) -> None:
        if call.action == READ:
            self._probe(step, ctx, call, answer)
            return
        failed = self._permanent_failures.pop(_failure_key(call), None) if call.action != DELETE and self._permanent_failures else None
        if failed and failed.definition is step:
            answer.MergeFrom(failed.answer)
            answer.failure.effect = EFFECT_NONE
        else:
            answer.MergeFrom(self._run_once(step, ctx, call).answer)

    def _run_once(self, step: Step[Any], ctx: Context, call: Any) -> Outcome:
        return self._outcomes.run_once(call.key, lambda: self._run_action(step, ctx, call))

    def _run_action(self, step: Step[Any], ctx: Context, call: Any) -> Outcome:
        """Run a create, update or delete call and return its outcome."""
        try:
            with _retrying_requests():
                before = self._read_before_create(step, ctx, call)
                if _is_older(before) and not self._has_announced(call):
                    return self._not_started(step, call, Pending(FOUND_MESSAGE, after=0.1))._replace(before=before)
                is_spared = call.action == DELETE and self._is_spared(step, ctx, call)
                must_succeed = _is_older(before) and changes_older_object(self._cluster, call)
        except BaseException as error:  # noqa: BLE001 - any exception is reported as the step's failure
            return self._not_started(step, call, error)
        if is_spared:
            return Outcome(work.Answer(absent=work.Absent()), step)
        return self._run_step(step, ctx, call, before, must_succeed=must_succeed)

    def _has_announced(self, call: Any) -> bool:
        earlier = self._outcomes.last_finished(call.key)
        return bool(earlier and _is_older(earlier.before)) or has_found_object(self._cluster, call)

    def _run_step(self, step: Step[Any], ctx: Context, call: Any, before: Any, *, must_succeed: bool) -> Outcome:
        """Run a step or its callback. With `must_succeed`, `read` cannot overrule an exception."""
        answer = work.Answer()
        arguments, previous_arguments, stored = (
            arguments_of(step, call, call.properties_json),
            arguments_of(step, call, call.known.properties_json),
            stored_result(call),
        )
        try:
            if call.action == CREATE:
                self._create(step, ctx, call, before, answer)
            elif call.action == DELETE:
                if step.undo:
                    step.call(step.undo, ctx, previous_arguments, stored)
                answer.absent.SetInParent()
            elif step.update:
                # An update has its own idempotency key.
                ctx.key = update_key(call)
                changed = step.call(step.update, ctx, arguments, stored)
                # If `update` returns None, keep the stored result, which `undo` needs to find the object.
                answer.made.CopyFrom(self._encode(step, call, stored if changed is None else changed))
            elif not self._keep_unchanged(step, ctx, call, answer):
                answer.made.CopyFrom(self._encode(step, call, step.call(step.function, ctx, arguments)))
        except BaseException as error:  # noqa: BLE001 - any exception is reported as the step's failure
            failed = self._failed(step, ctx, call, error)._replace(before=before)
            if failed.answer.failure.HasField("left"):
                _inherit_origin(step, before, failed.answer.failure.left)
            elif must_succeed and failed.answer.failure.effect == EFFECT_UNKNOWN:
                # A probe would find the spared object, and report the changed arguments as applied.
                failed.answer.failure.effect = EFFECT_NONE
                failed.answer.failure.message += _UNAPPLIED_HINT
            if not self._read_after_failure(step, ctx, call, failed, answer):
                return failed
        self.errors.pop((call.stack, call.resource), None)
        return Outcome(answer, step)

    def _not_started(self, step: Step[Any], call: Any, error: BaseException) -> Outcome:
        self._keep_error(call, error)
        failure = self._failure(step, call, error)
        failure.effect = EFFECT_NONE
        if not failure.message.startswith(OWNERSHIP_CHECK):
            failure.message = f"{OWNERSHIP_CHECK}: {failure.message}"
        return Outcome(work.Answer(failure=failure), step)

    def _is_spared(self, step: Step[Any], ctx: Context, call: Any) -> bool:
        """Return whether to skip an undo, because a stateful object does not belong to its step alone."""
        if not (step.undo and step.stateful):
            return False
        if spares_older_objects(step) and origin_of(call).is_older:
            _log.warning("%s: not undone, because %s; `undo_existing=True` allows such an undo", call.resource, SPARED_REMARK)
            ctx.log(SPARED_REMARK)
            return True
        if owner := self._shared.remaining_owner(step, call):
            _log.warning("%s: not undone, because %s has the same object", call.resource, owner)
        return owner is not None

    def _read_before_create(self, step: Step[Any], ctx: Context, call: Any) -> Any:
        """Return an answer with the stateful object that a create finds and its origin, or None if the origin is unknown."""
        if not (call.action == CREATE and step.read and spares_older_objects(step)):
            return None
        # A read would now find the object of the earlier attempt.
        if (earlier := self._outcomes.last_finished(call.key)) and earlier.before and not _has_object(earlier.before):
            return earlier.before
        arguments = arguments_of(step, call, call.properties_json)
        try:
            found = step.call(step.read, ctx, arguments)
            if not _is_nothing(found) and takes_context(step.read):
                # An object that is found only by its key belongs to an attempt in another worker.
                unused_key = copy.copy(ctx)
                unused_key.key = secrets.token_hex(16)
                found = step.call(step.read, unused_key, arguments)
        except (Interrupted, TimedOut):
            # The worker has stopped `read`, so the call itself is over.
            raise
        except BaseException as error:  # noqa: BLE001 - `read` may depend on the step, for example on a service that it starts
            _log.warning(
                "%s: `read` raised %s before the step, so the object counts as new, and can be undone: %s",
                call.resource,
                type(error).__name__,
                masked(call.stack, str(error)),
            )
            found = None
        _ensure_active(ctx)
        if _is_nothing(found) or replaces_own_object(self._cluster, call):
            return work.Answer(absent=work.Absent())
        if may_be_leftover(self._cluster, call):
            return None
        made = self._encode(step, call, None)
        with contextlib.suppress(TypeError, ValueError):
            made = made if found is True else self._encode(step, call, found)
        set_origin(made, Origin.SHARED if self._shared.is_created_by_flow(step, call) else Origin.REUSED)
        return work.Answer(made=made)

    def _keep_unchanged(self, step: Step[Any], ctx: Context, call: Any, answer: Any) -> bool:
        """Return whether an update needs no work, because only the expression of an argument has changed."""
        if not call.known.properties_json or json.loads(call.known.properties_json) != _parse_json(call.properties_json, {}):
            return False
        if step.read:
            return self._read(step, ctx, call, answer) and answer.HasField("made") and not answer.made.differences
        answer.made.CopyFrom(self._encode(step, call, stored_result(call)))
        return True

    def _read_after_failure(self, step: Step[Any], ctx: Context, call: Any, failed: Outcome, answer: Any) -> bool:
        """Return whether `read` finds the object of a failed create.

        The cluster does not probe after a policy's last attempt, and another worker would not know that the object is older.
        """
        is_in_doubt = call.action == CREATE and failed.answer.failure.effect == EFFECT_UNKNOWN
        if not ((step.retry_policy or _has_object(failed.before)) and step.read and is_in_doubt) or self.is_shutting_down:
            return False
        with contextlib.suppress(Exception):
            if self._read(step, _cleanup_context(call, ctx), _create_probe(call), answer, has_failed=True) and answer.HasField("made"):
                _accept_found_object(call, failed, answer)
                return True
        return False

    def _failed(self, step: Step[Any], ctx: Context, call: Any, error: BaseException) -> Outcome:
        self._keep_error(call, error)
        failure = self._failure(step, call, error, ctx.partial_result)
        if names := outdated_defaults(step, call):
            failure.message += f"; the call received the original default of {names[0]}: for the current one, list that name in `secret`"
        is_interrupted = self.is_shutting_down or isinstance(error, (Interrupted, TimedOut))
        is_probed = call.action == CREATE and failure.effect == EFFECT_UNKNOWN and not is_interrupted
        if is_probed and _needs_result(step, _cleanup_context(call, ctx), _parse_json(call.properties_json, {})):
            # Report no effect, to skip the probe. `read` cannot find the object without a result, and a probe that
            # finds no object gives the retry a new idempotency key, which could create a duplicate.
            failure.effect = EFFECT_NONE
        if call.action == DELETE and step.read and not is_interrupted and self._still_exists(step, ctx, call):
            # After an unknown effect, declaring the step again would finish the undo and run the step anew.
            failure.effect = EFFECT_NONE
        if call.action == DELETE and not step.read and not failure.pending and self._is_rolling_back(call):
            # Nothing tells how far the undo got, so the next run must finish it instead of trusting the step's result. Outside a
            # rollback, the object may hold older data, and declaring the step again keeps it.
            failure.effect = EFFECT_UNKNOWN
        return Outcome(work.Answer(failure=failure), step, is_interrupted)

    def _keep_error(self, call: Any, error: BaseException) -> None:
        if not isinstance(error, Pending):
            self.errors[call.stack, call.resource] = without_secrets(call.stack, error)

    def _is_rolling_back(self, call: Any) -> bool:
        with contextlib.suppress(ClusterError):
            stack = find_stack(self._cluster, call)
            return stack is not None and stack.show().action == "rollback"
        return False

    def _still_exists(self, step: Step[Any], ctx: Context, call: Any) -> bool:
        answer = work.Answer()
        # If `read` fails, the cluster probes and reports that error.
        with contextlib.suppress(Exception):
            self._read(step, _cleanup_context(call, ctx), call, answer)
        return bool(answer.HasField("made"))

    def _failure(self, step: Step[Any] | None, call: Any, error: BaseException, partial_result: Any = None) -> Any:
        if not self.is_shutting_down or isinstance(error, Pending):
            return to_failure(step, call, error, partial_result)
        # A cancelled step may raise any exception, which must not fail its flow. The next worker recovers the call as after a crash.
        failure = to_failure(step, call, Interrupted("the worker shut down during the step"), partial_result)
        if failure.effect == EFFECT_NONE:
            failure.effect = EFFECT_UNKNOWN
        return failure

    def _create(self, step: Step[Any], ctx: Context, call: Any, before: Any, answer: Any) -> None:
        """Run the step. If its result is unusable, undo the step immediately, because a later undo would lack the result."""
        arguments = arguments_of(step, call, call.properties_json)
        result = step.call(step.function, ctx, arguments)
        try:
            answer.made.CopyFrom(self._encode(step, call, result, self._used_paths(call)))
        except (TypeError, ValueError) as error:
            if undo := None if _has_object(before) else step.undo:
                step.call(undo, _cleanup_context(call, ctx), arguments, result)
            raise Fail(f"cannot store the step's result{', so the step was undone' if undo else ''}: {error}") from error
        _inherit_origin(step, before, answer.made)

    def _encode(self, step: Step[Any], call: Any, result: Any, paths: Iterable[tuple[str | int, ...]] = ()) -> Any:
        find_plain_indexes = functools.partial(plain_index_paths, self._cluster, call.stack, call.resource)
        return encode_result(step, call, result, paths=paths, find_plain_indexes=find_plain_indexes)

    def _used_paths(self, call: Any) -> set[tuple[str | int, ...]]:
        return used_paths(self._cluster, call.stack, call.resource)

    def _probe(self, step: Step[Any], ctx: Context, call: Any, answer: Any) -> None:
        """Report the current state of an object, for a refresh or for a probe after a lost call."""
        outcome = self._outcomes.get(call.key) if call.lost else None
        if outcome and not outcome.answer.HasField("failure"):
            answer.MergeFrom(outcome.answer)
            return
        if step.read and outcome and not outcome.is_interrupted:
            self._probe_after_failure(outcome, step, ctx, call, answer)
            return
        if step.read and self._read(step, ctx, call, answer):
            with _retrying_requests():
                if call.lost == CREATE and step.undo and step.stateful and _has_object(answer) and has_found_object(self._cluster, call):
                    set_origin(answer.made, Origin.ADOPTED)
            return
        # A repeated create of a removed step only recovers the result for `undo`.
        is_unrepeatable = not step.undo or (step.retry_policy is not None and step.retry_policy.attempts == 1)
        skips_repeat = call.lost == CREATE and step.lost == "again" and is_unrepeatable and self._is_removed(call)
        if skips_repeat and not step.undo:
            answer.absent.SetInParent()
        elif skips_repeat or (call.lost == CREATE and step.lost == "ask"):
            answer.failure.cannot_tell = True
            answer.failure.message = "cannot determine whether the step ran: an operator must decide"
        else:
            self._repeat_lost_call(step, ctx, call, answer)

    def _is_removed(self, call: Any) -> bool:
        """Return whether a call's step is being rolled back or undone."""
        with _retrying_requests():
            stack = find_stack(self._cluster, call)
            resource = stack.resource(call.resource) if stack else None
        return resource is not None and call.instance.endswith(f"-{resource.instance}") and resource.phase == "unwanted"

    def _probe_after_failure(self, outcome: Outcome, step: Step[Any], ctx: Context, call: Any, answer: Any) -> None:
        """Probe the object of a call that raised an exception in this worker."""
        failure = outcome.answer.failure
        is_final = call.lost == CREATE and getattr(failure, "class") == PERMANENT
        if not self._read(step, ctx, call, answer, has_failed=True, may_give_up=is_final):
            # The step recorded no partial result, so assume that the object is absent.
            answer.absent.SetInParent()
        # An object that has vanished during an update is created again, whatever the update raised.
        if call.lost != CREATE and not answer.made.differences:
            return
        if call.lost == CREATE and answer.HasField("made"):
            self._permanent_failures.pop(_failure_key(call), None)
            _accept_found_object(call, outcome, answer)
        elif getattr(failure, "class") == PERMANENT:
            self._permanent_failures[_failure_key(call)] = outcome

    def _read(self, step: Step[Any], ctx: Context, call: Any, answer: Any, *, has_failed: bool = False, may_give_up: bool = False) -> bool:
        """Fill in the response from the step's `read` function, and return whether `read` was conclusive.

        With `may_give_up`, an exception that is not retried makes `read` inconclusive, so that the step's own failure counts.
        """
        assert step.read  # noqa: S101 - checked by the callers
        stored = stored_result(call)
        is_result_lost = call.lost == CREATE and stored is None
        if call.lost == UPDATE and self._is_unmoved(step, ctx, call):
            # The new arguments may name another object, and `read` may lack parts of the result, such as a password.
            answer.made.CopyFrom(self._encode(step, call, stored))
            self._report_difference(step, answer)
            return True
        arguments = arguments_of(step, call, call.properties_json or call.known.properties_json)
        try:
            found = step.call(step.read, ctx, arguments, stored)
        except Exception as error:
            # `read` needs the step's result to find the object, but the step never returned a result.
            if isinstance(error, (TypeError, AttributeError)) and is_result_lost and step.takes_result(step.read):
                return False
            failure = self._failure(step, call, error)
            if may_give_up and getattr(failure, "class") == PERMANENT and not failure.pending:
                reason = masked(call.stack, failure.message)
                _log.warning("%s: `read` failed after the step, so any object of the step remains: %s", call.resource, reason)
                return False
            raise
        # A search without matches does not prove that a step has completed.
        is_empty = _is_nothing(found) if has_failed else isinstance(found, (list, tuple)) and not found
        if found is None or found is False or (is_empty and is_result_lost):
            answer.absent.SetInParent()
            return True
        if found is True and is_result_lost and self._used_paths(call):
            if may_give_up:
                # The step has raised an error that only an edit can cure. The corrected step then runs again.
                _log.warning("%s: the step failed after creating its object, which remains", call.resource)
                return False
            # Dependent steps would receive None, and running the step again could create a duplicate.
            raise Fail("the object exists, but other steps need its result, which was lost: return the result from `read` instead of True")
        answer.made.CopyFrom(self._encode(step, call, stored if found is True else found))
        if call.lost == UPDATE:
            self._report_difference(step, answer)
        return True

    def _is_unmoved(self, step: Step[Any], ctx: Context, call: Any) -> bool:
        """Return whether `read` finds an object with the arguments that were last applied."""
        applied = call.known.properties_json
        # The step may have gained a parameter since then.
        with contextlib.suppress(TypeError):
            if step.read and applied:
                found = step.call(step.read, ctx, arguments_of(step, call, applied), stored_result(call))
                return found is not None and found is not False
        return False

    def _repeat_lost_call(self, step: Step[Any], ctx: Context, call: Any, answer: Any) -> None:
        """Repeat a lost call with the same idempotency key, so that the two attempts have a single effect."""
        lost = work.Call()
        lost.CopyFrom(call)
        lost.action = call.lost
        if call.lost == CREATE and (step.lost == "undo" or not call.properties_json):
            # The cluster probes twice before it accepts that an object is absent, so undo only on the first probe.
            if step.undo and call.key not in self._undone_keys:
                step.call(step.undo, ctx, _parse_json(call.properties_json, {}), None)
                self._undone_keys[call.key] = None
            answer.absent.SetInParent()
            return
        outcome = self._run_once(step, ctx, lost)
        if not outcome.answer.HasField("failure"):
            answer.MergeFrom(outcome.answer)
        elif (outcome.is_interrupted and ctx.partial_result is None) or outcome.answer.failure.pending:
            # The outcome is still unknown. Fail the probe, so that the next probe repeats the call with the same key.
            answer.failure.CopyFrom(outcome.answer.failure)
            answer.failure.effect = EFFECT_NONE
        elif call.lost == CREATE:
            if ctx.partial_result is not None and step.undo and not _has_object(outcome.before):
                step.call(step.undo, _cleanup_context(call, ctx), _parse_json(call.properties_json, {}), ctx.partial_result)
            # Report the object as absent, so that the cluster issues a normal create, which reports the failure.
            answer.absent.SetInParent()
        else:
            answer.made.CopyFrom(self._encode(step, call, stored_result(call)))
            self._report_difference(step, answer)

    def _report_difference(self, step: Step[Any], answer: Any) -> None:
        """Report a difference, so that the cluster runs the step again."""
        answer.made.differences.add(property=next(iter(step.parameters), "result"))


def _remember_secrets(step: Step[Any], call: Any) -> None:
    for text in (call.properties_json, call.known.properties_json) if step.secret else ():
        arguments = _parse_json(text, {})
        remember_secret(call.stack, [arguments.get(name) for name in step.secret])


def _create_probe(call: Any) -> Any:
    probe = work.Call()
    probe.CopyFrom(call)
    probe.lost = CREATE
    return probe


def _accept_found_object(call: Any, failed: Outcome, answer: Any) -> None:
    """Count a failed create as complete."""
    failure = failed.answer.failure
    _log.warning("%s: `read` found the object, although the step raised %s", call.resource, masked(call.stack, failure.message))
    if _has_object(failed.before):
        set_origin(answer.made, Origin.ADOPTED if _is_older(failed.before) else Origin.SHARED)


def _inherit_origin(step: Step[Any], before: Any, made: Any) -> None:
    """Give a step's object the origin of the object that preceded the step, unless `undo` can tell the two apart."""
    if not _has_object(before):
        return
    found, result = json.loads(before.made.attributes_json), json.loads(made.attributes_json)["result"]
    if not step.takes_result(step.undo) or found["result"] is None or is_equivalent(found["result"], result):
        set_origin(made, origin_in(found))


def _has_object(answer: Any) -> bool:
    return answer is not None and answer.HasField("made")


def _is_older(answer: Any) -> bool:
    return _has_object(answer) and origin_in(json.loads(answer.made.attributes_json)).is_older


def _ensure_active(ctx: Context) -> None:
    if ctx.cancelled:
        raise Retry("the step did not start, because its call ended during `read`")


def _is_nothing(found: Any) -> bool:
    return found is None or (isinstance(found, (list, tuple, set, dict, str, bytes, int)) and not found)


@contextlib.contextmanager
def _retrying_requests() -> Iterator[None]:
    try:
        yield
    except ClusterError as error:
        raise Retry(f"cannot check who owns the step's object: {error}") from error


def _parse_json(text: str, default: Any) -> Any:
    return json.loads(text) if text else default


def _needs_result(step: Step[Any], ctx: Context, arguments: Any) -> bool:
    """Return whether the step's `read` function cannot work without the step's result."""
    if not step.read or not step.takes_result(step.read):
        return False
    try:
        step.call(step.read, ctx, arguments, None)
    except BaseException as error:  # noqa: BLE001 - other errors are reported when the cluster probes
        return isinstance(error, (TypeError, AttributeError))
    return False


def _failure_key(call: Any) -> tuple[str, bytes]:
    return call.instance, hashlib.sha256(call.properties_json.encode()).digest()


def _cleanup_context(call: Any, ctx: Context) -> Context:
    """Return the context for a callback that follows a step. With a cancelled context, an async callback would not start."""
    if not ctx.cancelled:
        return ctx
    fresh = Context(call, lambda _: None)
    fresh.partial_result = ctx.partial_result
    return fresh
