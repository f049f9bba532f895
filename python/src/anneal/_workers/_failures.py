"""Converts a step's exception to the failure that the cluster receives."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from anneal._errors import Fail, Pending, Retry
from anneal._loop import Interrupted, TimedOut
from anneal._wire import work

from ._values_results import encode_result

if TYPE_CHECKING:
    from anneal._steps import Step

CREATE, UPDATE, DELETE, READ = 1, 2, 3, 4
TRANSIENT, PERMANENT = 0, 1
EFFECT_UNKNOWN, EFFECT_NONE, EFFECT_LEFT = 0, 1, 2
#: Starts the message of a call that ended before its step or its `undo` started. Events store this text.
OWNERSHIP_CHECK = "ownership check"
#: Starts the message of a call whose arguments kept its step from starting. Events store this text.
NOT_STARTED = "the step did not start"
#: Ends the message of a call that is not retried, because its first attempt may have taken effect.
NOT_REPEATED = (
    "; the call may have had an effect, so it was not retried: check that, and run the flow again. "
    "If the step is safe to repeat, declare `retry=anneal.RetryPolicy()`"
)
#: The message of a create that a crash or a shutdown has interrupted, and that waits for a user's request.
NOT_RESUMED = (
    "the step was interrupted and may have had an effect, so it was not repeated: check that, and run the flow again or use "
    '`anneal resource resolve`. If the step is safe to repeat, declare `lost="again"`'
)
_MAX_MESSAGE_LENGTH = 4_000


def may_repeat(step: Step[Any], call: Any, *, was_absent: bool) -> bool:
    """Return whether a call that may have had an effect can be repeated. `was_absent` is the finding of a create's first `read`."""
    if call.action == READ or (step.read and (was_absent or call.action == DELETE)):
        # The cluster reads the object before the next attempt. That does not show how far an update has got.
        return True
    return step.is_repeatable({CREATE: step.function, UPDATE: step.update or step.function, DELETE: step.undo}[call.action])


def to_failure(step: Step[Any] | None, call: Any, error: BaseException, partial_result: Any = None, *, is_repeatable: bool = True) -> Any:
    """Describe an exception: whether to retry the call, and whether the call may have had an effect."""
    retryable = (Retry, ConnectionError, TimeoutError, *(step.retry if step else ()))
    never = (Fail, step.retry_policy.never) if step and step.retry_policy and not isinstance(error, Interrupted) else ()
    is_unsafe = _has_lost_reply(error) and not is_repeatable
    is_retried = isinstance(error, retryable) and not isinstance(error, never) and not is_unsafe
    message = _message(error) + (NOT_REPEATED if is_unsafe else "")
    failure = work.Failure(message=message, **{"class": TRANSIENT if is_retried else PERMANENT})
    if isinstance(error, Retry) and error.after:
        failure.retry_after_ms = max(int(error.after * 1000), 0)
    if isinstance(error, Pending):
        failure.pending, failure.effect = True, EFFECT_NONE
        return failure
    failure.effect = EFFECT_UNKNOWN if step and _needs_probe(step, call, error) else EFFECT_NONE
    if step and partial_result is not None and call.action == CREATE:
        try:
            failure.left.CopyFrom(encode_result(step, call, partial_result, partial=True))
            failure.effect = EFFECT_LEFT
        except (TypeError, ValueError) as encoding_error:
            failure.message += f"; the partial result cannot be stored and will not be undone: {encoding_error}"
    return failure


def is_permanent(failure: Any) -> bool:
    """Return whether a failure ends the attempts of its call."""
    return bool(getattr(failure, "class") == PERMANENT)


def _has_lost_reply(error: BaseException) -> bool:
    """Return whether a request may have arrived although its reply did not. A refused connection has sent nothing."""
    return isinstance(error, (TimeoutError, ConnectionError)) and not isinstance(error, ConnectionRefusedError)


def _needs_probe(step: Step[Any], call: Any, error: BaseException) -> bool:
    if isinstance(error, (Interrupted, TimedOut)) and step.lost != "again":
        # A task can be cancelled at any `await`, so a step that is unsafe to repeat after a crash is unsafe to repeat now.
        return True
    if _has_lost_reply(error) and call.action == CREATE and step.lost == "undo" and step.undo:
        return True
    # `read` determines whether the call took effect, unless a create raised `Fail`.
    return step.read is not None and not (isinstance(error, Fail) and call.action == CREATE)


def _message(error: BaseException) -> str:
    try:
        text = str(error) if isinstance(error, (Retry, Fail, TimedOut)) else f"{type(error).__name__}: {error}"
    except Exception:  # noqa: BLE001 - the call must be answered even if `__str__` fails
        text = type(error).__name__
    if len(text) > _MAX_MESSAGE_LENGTH:
        # The member recognizes a truncated secret by the ellipsis that follows.
        text = text[: _MAX_MESSAGE_LENGTH - 1] + "…"
    # Protobuf rejects lone surrogates, which undecodable file names contain.
    return text.encode(errors="backslashreplace").decode()
