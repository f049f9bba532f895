"""Durable sleeps and signal waits. Members run them as `Anneal::Wait` resources, so they need no worker."""

from __future__ import annotations

from collections import Counter
from datetime import datetime, timedelta
from typing import Any, TypeVar, overload
from weakref import WeakKeyDictionary

from anneal._calls import Result, unwrap
from anneal._stacks._signals import check_signal_name
from anneal._stacks._template import WAIT_TYPE
from anneal._steps import REGISTRY, Step
from anneal._values import check_annotation

from ._flow import Flow

T = TypeVar("T")
Default = TypeVar("Default")
Time = float | timedelta | datetime

# A longer duration is probably a Unix timestamp that was passed by mistake.
_MAX_YEARS = 30
_UNSET: Any = object()
_LABEL_COUNTS: WeakKeyDictionary[Flow, Counter[str]] = WeakKeyDictionary()


def _builtin_step() -> Step[Any]:
    def sleep(**properties: Any) -> Any:
        """Supply the label and signature of a wait. Never called."""

    step: Step[Any] = Step(sleep, WAIT_TYPE, {})
    # Workers must not offer to run a built-in type.
    del REGISTRY[WAIT_TYPE]
    return step


_WAIT = _builtin_step()


@overload
def sleep(duration: Time, *, after: Result[T], name: str | None = None) -> Result[T]: ...
@overload
def sleep(duration: Time, *, after: object = ..., name: str | None = None) -> Result[Any]: ...
def sleep(duration: Time, *, after: object = _UNSET, name: str | None = None) -> Result[Any]:
    """Add a durable pause to the current flow, between all earlier and all later step calls.

    Args:
        duration: A number of seconds, a `timedelta`, or the timezone-aware `datetime` at which to continue.
        after: Delays only one branch. The sleep starts when this result is ready, and returns the same value.
        name: A name that identifies the sleep even if the program later gains or loses other sleeps.

    """
    flow, properties = Flow.present(), _deadline(duration, "sleep duration")
    if after is _UNSET:
        return flow.add(_WAIT, name or _numbered(flow, "sleep"), properties)
    result = flow.add(_WAIT, name, {"after": after, **properties})
    if isinstance(source := unwrap(after), Result):
        result.call.hint = source.hint
    return Result(result.call)


@overload
def wait_for_signal(name: str, type: type[T], *, timeout: Time | None = None, after: object = ...) -> Result[T]: ...
@overload
def wait_for_signal(name: str, type: type[T], *, timeout: Time, default: Default, after: object = ...) -> Result[T | Default]: ...
@overload
def wait_for_signal(
    name: str, type: Any = ..., *, timeout: Time | None = None, default: object = ..., after: object = ...
) -> Result[Any]: ...
def wait_for_signal(
    name: str,
    type: Any = Any,  # noqa: A002 - the conventional keyword
    *,
    timeout: Time | None = None,
    default: object = _UNSET,
    after: object = _UNSET,
) -> Result[Any]:
    """Add a wait to the current flow, between all earlier and all later step calls. The result is the signal's payload.

    Args:
        name: The signal's name. Each wait receives the next signal with this name, even one that was sent earlier.
        type: The annotation by which the payload is decoded.
        timeout: A number of seconds, a `timedelta` or a timezone-aware `datetime`. By default, the wait has no limit.
        default: The result if the timeout expires. Without a default, a timeout fails the flow.
        after: Delays only the steps that use the payload. The wait starts when this result is ready.

    """
    flow = Flow.present()
    check_signal_name(name)
    check_annotation(type, f"signal {name!r}")
    properties: dict[str, Any] = {"signal": name}
    if timeout is not None:
        properties |= _deadline(timeout, f"timeout of signal {name!r}")
    if default is not _UNSET:
        if timeout is None:
            raise TypeError(f"the default of signal {name!r} would never be used: pass a timeout too")
        properties |= {"optional": True, "default": default}
    if after is not _UNSET:
        properties["after"] = after
    call = flow.add(_WAIT, _numbered(flow, f"signal({name})"), properties).call
    call.hint = type
    call.short_label = call.name
    return Result(call)


def _numbered(flow: Flow, label: str) -> str:
    """Name a wait by its position, so that a rerun with another duration does not repeat a finished wait."""
    counts = _LABEL_COUNTS.setdefault(flow, Counter())
    counts[label] += 1
    return label if counts[label] == 1 else f"{label} {counts[label]}"


def _deadline(time: object, subject: str) -> dict[str, Any]:
    """Convert a duration or a point in time to properties. A time in the past is due immediately."""
    if isinstance(time, datetime):
        if time.utcoffset() is None:
            raise ValueError(f"{subject}: {time} has no time zone; call .astimezone() to use the local one")
        return {"until": f"{max(time.timestamp(), 0):.3f}"}
    seconds = time.total_seconds() if isinstance(time, timedelta) else time
    if isinstance(seconds, bool) or not isinstance(seconds, (int, float)):
        raise TypeError(f"{subject} must be a number of seconds, a timedelta or a datetime, not {time!r}")
    if not abs(seconds) <= _MAX_YEARS * 365 * 86_400:
        raise ValueError(f"{subject} must be at most {_MAX_YEARS} years, not {time!r}; pass a point in time as a datetime")
    # Strings avoid the type markers with which some floats are stored.
    return {"seconds": f"{max(seconds, 0):.3f}"}
