"""Reads a step's object before the step runs, to learn what a later `read` or `undo` may conclude about that object."""

from __future__ import annotations

import contextlib
import copy
import enum
import json
import secrets
from typing import TYPE_CHECKING, Any, NamedTuple

from anneal._loop import Interrupted, TimedOut
from anneal._values._format import is_equivalent

from ._call_state import Origin, arguments_of, set_origin
from ._older_objects import FOUND_MESSAGE, UNREADABLE_MESSAGE, attempts_without_object, replaces_own_object, spares_older_objects
from ._shared_objects import SharedObjects, takes_context
from ._values_results import encode_result

if TYPE_CHECKING:
    from anneal._cluster import Cluster
    from anneal._context import Context
    from anneal._steps import Step


class Finding(enum.Enum):
    """The state of an object before its step ran."""

    NOT_READ = enum.auto()
    """The call is no create, or the step has no `read` that works without a result."""
    ABSENT = enum.auto()
    """No object existed before this run's first attempt."""
    OWN = enum.auto()
    """The object comes from a failed run of the same step, or is the one that the step replaces."""
    SHARED = enum.auto()
    """Another step of the flow created the object."""
    OLDER = enum.auto()
    """The flow did not create the object."""
    UNREADABLE = enum.auto()
    """`read` raised an exception, so any object may be older than the step."""


_ORIGINS = {Finding.SHARED: Origin.SHARED, Finding.OLDER: Origin.REUSED, Finding.UNREADABLE: Origin.REUSED}
_ANNOUNCEMENTS = {Finding.OLDER: FOUND_MESSAGE, Finding.UNREADABLE: UNREADABLE_MESSAGE}


class Before(NamedTuple):
    """The result of a preliminary read."""

    finding: Finding = Finding.NOT_READ
    result: Any = None
    """The stored form of the result that `read` returned, if any."""
    error: str = ""
    """The exception that `read` raised, as text that may contain secrets."""

    @property
    def was_absent(self) -> bool:
        """Whether an object that `read` finds afterwards proves that the step took effect."""
        return self.finding is Finding.ABSENT

    @property
    def announcement(self) -> str | None:
        """The message that the cluster must have stored before the step starts, if any."""
        return _ANNOUNCEMENTS.get(self.finding)

    def forbids_undo(self, step: Step[Any]) -> bool:
        """Return whether the step's `undo` could remove an object that is not the step's own."""
        return spares_older_objects(step) and self.finding in _ORIGINS

    def pass_on_origin(self, step: Step[Any], made: Any) -> None:
        """Give a step's object the origin of the object that preceded the step, unless `undo` can tell the two apart."""
        if not self.forbids_undo(step):
            return
        if self.result is None or not step.takes_result(step.undo) or is_equivalent(self.result, _result_in(made)):
            set_origin(made, _ORIGINS[self.finding])


def read_before_create(cluster: Cluster, shared: SharedObjects, step: Step[Any], ctx: Context, call: Any) -> Before:
    """Call the step's `read` function, which must exist. Raise `ClusterError` if the owner of an object cannot be checked."""
    try:
        found = _find(step, ctx, arguments_of(step, call, call.properties_json))
    except (Interrupted, TimedOut):
        # The worker has stopped `read`, so the call itself is over.
        raise
    except BaseException as error:  # noqa: BLE001 - `read` may depend on the step, for example on a service that it starts
        return Before() if _needs_result(step, error) else Before(Finding.UNREADABLE, error=f"{type(error).__name__}: {error}")
    if is_nothing(found):
        return Before(Finding.ABSENT)
    result = None
    with contextlib.suppress(TypeError, ValueError):
        result = None if found is True else _result_in(encode_result(step, call, found))
    return Before(_classify_object(cluster, shared, step, call), result)


def _find(step: Step[Any], ctx: Context, arguments: dict[str, Any]) -> Any:
    assert step.read  # noqa: S101 - checked by the caller
    found = step.call(step.read, ctx, arguments)
    if is_nothing(found) or not takes_context(step.read):
        return found
    # An object that is found only by its key belongs to an attempt in another worker.
    unused_key = copy.copy(ctx)
    unused_key.key = secrets.token_hex(16)
    return step.call(step.read, unused_key, arguments)


def _needs_result(step: Step[Any], error: BaseException) -> bool:
    """Return whether `read` failed because it identifies the object by the result of the step."""
    if not (step.read and step.takes_result(step.read)):
        return False
    return isinstance(error, (TypeError, AttributeError)) or step.takes_only_result(step.read)


def _classify_object(cluster: Cluster, shared: SharedObjects, step: Step[Any], call: Any) -> Finding:
    if replaces_own_object(cluster, call):
        return Finding.OWN
    if spares_older_objects(step) and shared.is_created_by_flow(step, call):
        return Finding.SHARED
    if attempts := attempts_without_object(cluster, call):
        return Finding.OWN if any(event.kind == "failed" for event in attempts) else Finding.ABSENT
    return Finding.OLDER


def is_nothing(found: Any) -> bool:
    """Return whether the value that `read` returned describes no object."""
    return found is None or (isinstance(found, (list, tuple, set, dict, str, bytes, int)) and not found)


def _result_in(made: Any) -> Any:
    return json.loads(made.attributes_json)["result"]
