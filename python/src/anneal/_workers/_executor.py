"""Answers the cluster's calls by running steps and their callbacks. This module knows nothing about the stream."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import json
import logging
from typing import TYPE_CHECKING, Any

from anneal._bounded import BoundedDict
from anneal._context import Context
from anneal._errors import ClusterError, Fail, Pending, Retry
from anneal._loop import Interrupted, TimedOut
from anneal._stacks._map_template import EXPAND_TYPE
from anneal._stacks._released_indexes import plain_index_paths
from anneal._stacks._stack import find_stack
from anneal._wire import work

from . import _maps
from ._call_state import (
    Origin,
    arguments_of,
    origin_of,
    outdated_defaults,
    set_origin,
    store,
    update_key,
)
from ._failures import (
    CREATE,
    DELETE,
    EFFECT_NONE,
    EFFECT_UNKNOWN,
    NOT_REPEATED,
    NOT_RESUMED,
    NOT_STARTED,
    OWNERSHIP_CHECK,
    READ,
    UPDATE,
    is_permanent,
    may_repeat,
    to_failure,
)
from ._flow_hints import used_paths
from ._lost_calls import has_timed_out, is_requested_again
from ._missing_items import MissingItems
from ._older_objects import FOUND_MESSAGE, SPARED_REMARK, announcement_of, is_announced, spares_older_objects
from ._outcomes import Outcome, OutcomeCache
from ._preliminary_read import Before, Finding, is_nothing, read_before_create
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
_SHUTDOWN_MESSAGE = "the worker shut down during the step"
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
        self._missing_items = MissingItems(cluster)
        self._undone_keys: BoundedDict[str, None] = BoundedDict(_MAX_PROBE_RECORDS)
        # Permanent failures that `read` did not overrule, by instance and arguments. The cluster retries the call
        # after such a probe, and receives the stored failure without the step running again, unless the step was redefined.
        self._permanent_failures: BoundedDict[tuple[str, bytes], Outcome] = BoundedDict(_MAX_PROBE_RECORDS)

    def execute(self, call: Any, ctx: Context) -> Any:
        """Return the answer to a call."""
        answer, step = work.Answer(call=call.id), None
        try:
            if call.type in _maps.BUILTIN_NAMES:
                if call.type == EXPAND_TYPE:
                    self._reject_missing_items(call)
                return _maps.serve(self._cluster, call)
            step = self._find_step(call.type)
            _remember_secrets(step, call)
            self._dispatch(step, ctx, call, answer)
            store(step, call, answer)
            if answer.HasField("made"):
                self._missing_items.note_result(call, answer.made)
        except BaseException as error:  # noqa: BLE001 - any exception is reported as the step's failure
            answer.failure.CopyFrom(self._failure(step, call, error))
        return answer

    def _dispatch(self, step: Step[Any], ctx: Context, call: Any, answer: Any) -> None:
        if call.action == READ:
            self._probe(step, ctx, call, answer)
            return
        outcome = self._permanent_failures.pop(_failure_key(call), None) if self._permanent_failures else None
        if outcome and outcome.definition is step:
            answer.MergeFrom(outcome.answer)
            answer.failure.effect = EFFECT_NONE
        else:
            outcome = self._run_once(step, ctx, call)
            answer.MergeFrom(outcome.answer)
        # A failure with an unknown effect comes back here after its probe. A policy ends the retries of all calls but an undo.
        if outcome.is_final and answer.failure.effect == EFFECT_NONE and (call.action == DELETE or not step.declared_policy()):
            answer.failure.needs_request = True

    def _run_once(self, step: Step[Any], ctx: Context, call: Any) -> Outcome:
        return self._outcomes.run_once(call.key, lambda: self._run_action(step, ctx, call))

    def _run_action(self, step: Step[Any], ctx: Context, call: Any) -> Outcome:
        """Run a create, update or delete call and return its outcome."""
        try:
            self._reject_missing_items(call)
        except (Fail, Retry) as error:
            return self._not_started(step, call, error, prefix=NOT_STARTED)
        try:
            with _retrying_requests():
                before = self._read_before_create(step, ctx, call)
                if before.announcement and not self._has_announced(call):
                    return self._not_started(step, call, Pending(before.announcement, after=0.1))._replace(before=before)
                is_spared = call.action == DELETE and self._is_spared(step, ctx, call)
                is_overdue = not may_repeat(step, call, was_absent=before.was_absent) and self._has_timed_out(step, call)
        except BaseException as error:  # noqa: BLE001 - any exception is reported as the step's failure
            return self._not_started(step, call, error)
        if is_spared:
            return Outcome(work.Answer(absent=work.Absent()), step)
        if is_overdue:
            return self._failed(step, ctx, call, Fail(f"the step exceeded its timeout{NOT_REPEATED}"), before)
        if before.finding is Finding.UNREADABLE and before.forbids_undo(step):
            _log.warning(
                "%s: `read` failed before the step, which therefore will not be undone unless it declares `undo_existing=True`: %s",
                call.resource,
                masked(call.stack, before.error),
            )
        return self._run_step(step, ctx, call, before)

    def _reject_missing_items(self, call: Any) -> None:
        """Raise `Fail` if a create or an update uses an item that the result of another step lacks."""
        try:
            problem = self._missing_items.describe(call) if call.action in (CREATE, UPDATE) else None
        except ClusterError as error:
            raise Retry(f"{NOT_STARTED}: cannot check its arguments: {error}") from error
        if problem:
            raise Fail(f"{NOT_STARTED}: {problem}")

    def _has_announced(self, call: Any) -> bool:
        earlier = self._outcomes.last_finished(call.key)
        return bool(earlier and earlier.before.announcement) or is_announced(self._cluster, call)

    def _has_timed_out(self, step: Step[Any], call: Any) -> bool:
        return bool(step.timeout and has_timed_out(self._cluster, call, step.timeout))

    def _run_step(self, step: Step[Any], ctx: Context, call: Any, before: Before) -> Outcome:
        """Run a step or its callback."""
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
            failed = self._failed(step, ctx, call, error, before)
            if not self._read_after_failure(step, ctx, call, failed, answer):
                return failed
        self.errors.pop((call.stack, call.resource), None)
        return Outcome(answer, step)

    def _not_started(self, step: Step[Any], call: Any, error: BaseException, prefix: str = OWNERSHIP_CHECK) -> Outcome:
        self._keep_error(call, error)
        failure = self._failure(step, call, error)
        failure.effect = EFFECT_NONE
        if not failure.message.startswith(prefix):
            failure.message = f"{prefix}: {failure.message}"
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

    def _read_before_create(self, step: Step[Any], ctx: Context, call: Any) -> Before:
        if not (call.action == CREATE and step.read):
            return Before()
        # A read would now find the object of the earlier attempt.
        earlier = self._outcomes.last_finished(call.key)
        if earlier and earlier.before.was_absent and not is_permanent(earlier.answer.failure):
            return earlier.before
        before = read_before_create(self._cluster, self._shared, step, ctx, call)
        _ensure_active(ctx)
        return before

    def _keep_unchanged(self, step: Step[Any], ctx: Context, call: Any, answer: Any) -> bool:
        """Return whether an update needs no work, because only the expression of an argument has changed."""
        if not call.known.properties_json or json.loads(call.known.properties_json) != _parse_json(call.properties_json, {}):
            return False
        if step.read:
            return self._read(step, ctx, call, answer) and answer.HasField("made") and not answer.made.differences
        answer.made.CopyFrom(self._encode(step, call, stored_result(call)))
        return True

    def _read_after_failure(self, step: Step[Any], ctx: Context, call: Any, failed: Outcome, answer: Any) -> bool:
        """Return whether `read` finds the object of a failed create. The cluster does not probe after a policy's last attempt."""
        is_in_doubt = failed.before.was_absent and failed.answer.failure.effect == EFFECT_UNKNOWN
        if not (step.retry_policy and is_in_doubt) or self.is_shutting_down:
            return False
        with contextlib.suppress(Exception):
            if self._read(step, _cleanup_context(call, ctx), _create_probe(call), answer, has_failed=True) and answer.HasField("made"):
                _log_found_object(call, failed)
                return True
        return False

    def _failed(self, step: Step[Any], ctx: Context, call: Any, error: BaseException, before: Before) -> Outcome:
        self._keep_error(call, error)
        is_repeatable = may_repeat(step, call, was_absent=before.was_absent)
        failure = self._failure(step, call, error, ctx.partial_result, is_repeatable=is_repeatable)
        if names := outdated_defaults(step, call):
            failure.message += f"; the call received the original default of {names[0]}: for the current one, list that name in `secret`"
        is_interrupted = self.is_shutting_down or isinstance(error, (Interrupted, TimedOut))
        if failure.HasField("left"):
            before.pass_on_origin(step, failure.left)
        elif call.action == CREATE and step.read and not before.was_absent and not is_interrupted:
            # Report no effect, to skip the probe. An object that the probe found would not show that the step has succeeded,
            # and a probe that finds no object gives the retry a new idempotency key, which could create a duplicate.
            if before.finding is Finding.OLDER and failure.effect == EFFECT_UNKNOWN:
                failure.message += "; the object existed before the step ran"
            failure.effect = EFFECT_NONE
        if call.action == DELETE and step.read and not is_interrupted and self._still_exists(step, ctx, call):
            # After an unknown effect, declaring the step again would finish the undo and run the step anew.
            failure.effect = EFFECT_NONE
        if call.action == DELETE and not step.read and not failure.pending and self._is_rolling_back(call):
            # Nothing tells how far the undo got, so the next run must finish it instead of trusting the step's result. Outside a
            # rollback, the object may hold older data, and declaring the step again keeps it.
            failure.effect = EFFECT_UNKNOWN
        return Outcome(work.Answer(failure=failure), step, is_interrupted, before, is_final=is_permanent(failure) and not is_repeatable)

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

    def _failure(
        self, step: Step[Any] | None, call: Any, error: BaseException, partial_result: Any = None, *, is_repeatable: bool = True
    ) -> Any:
        if not self.is_shutting_down or isinstance(error, Pending):
            return to_failure(step, call, error, partial_result, is_repeatable=is_repeatable)
        # A cancelled step may raise any exception, which must not fail its flow. The next worker recovers the call as after a crash.
        failure = to_failure(step, call, Interrupted(_SHUTDOWN_MESSAGE), partial_result)
        if failure.effect == EFFECT_NONE:
            failure.effect = EFFECT_UNKNOWN
        return failure

    def _create(self, step: Step[Any], ctx: Context, call: Any, before: Before, answer: Any) -> None:
        """Run the step. If its result cannot be stored, undo the step immediately, because a later undo would lack the result."""
        arguments = arguments_of(step, call, call.properties_json)
        result = step.call(step.function, ctx, arguments)
        try:
            answer.made.CopyFrom(self._encode(step, call, result, self._used_paths(call)))
        except (TypeError, ValueError) as error:
            if undo := None if before.forbids_undo(step) else step.undo:
                step.call(undo, _cleanup_context(call, ctx), arguments, result)
            raise Fail(f"cannot store the step's result{', so the step was undone' if undo else ''}: {error}") from error
        before.pass_on_origin(step, answer.made)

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
        # A create that was to be retried without a probe may since have run in another worker, so its outcome here is stale.
        is_stale = outcome and call.lost == CREATE and not outcome.before.was_absent and not is_permanent(outcome.answer.failure)
        if step.read and outcome and not outcome.is_interrupted and not is_stale:
            self._probe_after_failure(outcome, step, ctx, call, answer)
            return
        if step.read and self._read(step, ctx, call, answer):
            if call.lost != CREATE or not answer.HasField("made") or self._accept_after_interruption(step, call, answer):
                return
            answer.ClearField("made")
        # After a timeout or a final failure, `_repeat_lost_call` only reports that failure, and does not run the step.
        needs_request = call.lost == CREATE and step.lost == "again" and not step.is_repeatable(step.function)
        with _retrying_requests():
            needs_request = needs_request and not (outcome and outcome.is_final) and not self._has_timed_out(step, call)
        # A repeated create of a removed step only recovers the result for `undo`.
        is_unrepeatable = needs_request or not step.undo or (step.retry_policy is not None and step.retry_policy.attempts == 1)
        skips_repeat = call.lost == CREATE and step.lost == "again" and is_unrepeatable and self._is_removed(call)
        if skips_repeat and not step.undo:
            answer.absent.SetInParent()
        elif skips_repeat or (call.lost == CREATE and step.lost == "ask"):
            answer.failure.cannot_tell = True
            answer.failure.message = "cannot determine whether the step ran: an operator must decide"
        elif needs_request and not self._is_requested_again(call):
            # Failing the probe keeps the outcome unknown, so the step keeps its key, and no rollback passes over its effect.
            answer.failure.CopyFrom(to_failure(None, call, Fail(NOT_RESUMED)))
            answer.failure.needs_request = True
        else:
            self._repeat_lost_call(step, ctx, call, answer)

    def _is_requested_again(self, call: Any) -> bool:
        with _retrying_requests():
            return is_requested_again(self._cluster, call)

    def _accept_after_interruption(self, step: Step[Any], call: Any, answer: Any) -> bool:
        """Return whether the object in `answer` ends an interrupted create, and record the origin of such an object."""
        with _retrying_requests():
            announcement = announcement_of(self._cluster, call)
        if announcement and spares_older_objects(step):
            set_origin(answer.made, Origin.ADOPTED)
        # An older object does not show that the step has finished. That no longer matters once the step is removed.
        return announcement != FOUND_MESSAGE or self._is_removed(call)

    def _is_removed(self, call: Any) -> bool:
        """Return whether a call's step is being rolled back or undone."""
        with _retrying_requests():
            stack = find_stack(self._cluster, call)
            resource = stack.resource(call.resource) if stack else None
        return resource is not None and call.instance.endswith(f"-{resource.instance}") and resource.phase == "unwanted"

    def _probe_after_failure(self, outcome: Outcome, step: Step[Any], ctx: Context, call: Any, answer: Any) -> None:
        """Probe the object of a call that raised an exception in this worker."""
        failure = outcome.answer.failure
        is_final = call.lost == CREATE and is_permanent(failure)
        is_conclusive = call.lost != CREATE or outcome.before.was_absent
        if not (is_conclusive and self._read(step, ctx, call, answer, has_failed=True, may_give_up=is_final)):
            # The step recorded no partial result, so it has no object that is known to be its own.
            answer.absent.SetInParent()
        # An object that has vanished during an update is created again, whatever the update raised.
        if call.lost != CREATE and not answer.made.differences:
            return
        if call.lost == CREATE and answer.HasField("made"):
            self._permanent_failures.pop(_failure_key(call), None)
            _log_found_object(call, outcome)
        elif call.lost != DELETE and is_permanent(failure):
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
            if may_give_up and is_permanent(failure) and not failure.pending:
                reason = masked(call.stack, failure.message)
                _log.warning("%s: `read` failed after the step, so any object of the step remains: %s", call.resource, reason)
                return False
            raise
        # A search without matches does not prove that a step has completed.
        is_empty = is_nothing(found) if has_failed else isinstance(found, (list, tuple)) and not found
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
            if step.undo and call.key not in self._undone_keys and not self._may_be_older(step, call):
                step.call(step.undo, ctx, _parse_json(call.properties_json, {}), None)
                self._undone_keys[call.key] = None
            answer.absent.SetInParent()
            return
        earlier = self._outcomes.last_finished(call.key)
        outcome = earlier if earlier and earlier.is_final and earlier.definition is step else self._run_once(step, ctx, lost)
        if outcome.is_final:
            self._permanent_failures[_failure_key(call)] = outcome
        # A retry outside the probe would get a new key, under which the service would not recognize the lost create.
        needs_key = call.lost == CREATE and takes_context(step.function) and not is_permanent(outcome.answer.failure)
        is_open = (outcome.is_interrupted or needs_key) and not outcome.is_final and ctx.partial_result is None
        if not outcome.answer.HasField("failure"):
            answer.MergeFrom(outcome.answer)
        elif is_open or outcome.answer.failure.pending:
            # The outcome is still unknown. Fail the probe, so that the next probe repeats the call with the same key.
            answer.failure.CopyFrom(outcome.answer.failure)
            answer.failure.effect = EFFECT_NONE
        elif call.lost == CREATE:
            if ctx.partial_result is not None and step.undo and not outcome.before.forbids_undo(step):
                step.call(step.undo, _cleanup_context(call, ctx), _parse_json(call.properties_json, {}), ctx.partial_result)
            # Report the object as absent, so that the cluster issues a normal create, which reports the failure.
            answer.absent.SetInParent()
        else:
            answer.made.CopyFrom(self._encode(step, call, stored_result(call)))
            self._report_difference(step, answer)

    def _may_be_older(self, step: Step[Any], call: Any) -> bool:
        with _retrying_requests():
            return step.read is not None and spares_older_objects(step) and announcement_of(self._cluster, call) is not None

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


def _log_found_object(call: Any, failed: Outcome) -> None:
    reason = masked(call.stack, failed.answer.failure.message)
    _log.warning("%s: `read` found the new object, although the step raised %s", call.resource, reason)


def _ensure_active(ctx: Context) -> None:
    if ctx.cancelled:
        raise Retry("the step did not start, because its call ended during `read`")


@contextlib.contextmanager
def _retrying_requests() -> Iterator[None]:
    try:
        yield
    except ClusterError as error:
        raise Retry(f"cannot check who owns the step's object: {error}") from error


def _parse_json(text: str, default: Any) -> Any:
    return json.loads(text) if text else default


def _failure_key(call: Any) -> tuple[str, bytes]:
    if DELETE in (call.action, call.lost):
        return call.instance, b""
    return call.instance, hashlib.sha256(call.properties_json.encode()).digest()


def _cleanup_context(call: Any, ctx: Context) -> Context:
    """Return the context for a callback that follows a step. With a cancelled context, an async callback would not start."""
    if not ctx.cancelled:
        return ctx
    fresh = Context(call, lambda _: None)
    fresh.partial_result = ctx.partial_result
    return fresh
