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
_MAX_MESSAGE_LENGTH = 4_000


def to_failure(step: Step[Any] | None, call: Any, error: BaseException, partial_result: Any = None) -> Any:
    """Describe an exception: whether to retry the call, and whether the call may have had an effect."""
    retryable = (Retry, ConnectionError, TimeoutError, *(step.retry if step else ()))
    never = (Fail, step.retry_policy.never) if step and step.retry_policy and not isinstance(error, Interrupted) else ()
    is_retried = isinstance(error, retryable) and not isinstance(error, never)
    failure = work.Failure(message=_message(error), **{"class": TRANSIENT if is_retried else PERMANENT})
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


def _needs_probe(step: Step[Any], call: Any, error: BaseException) -> bool:
    if isinstance(error, (Interrupted, TimedOut)) and step.lost != "again":
        # A task can be cancelled at any `await`, so a step that is unsafe to repeat after a crash is unsafe to repeat now.
        return True
    has_lost_reply = isinstance(error, (TimeoutError, ConnectionError)) and not isinstance(error, ConnectionRefusedError)
    if has_lost_reply and call.action == CREATE and step.lost == "undo" and step.undo:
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
