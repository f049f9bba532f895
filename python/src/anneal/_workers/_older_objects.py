"""Requests that protect an object which existed before its step ran."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Any

from anneal._stacks._stack import StackClient, find_stack

from ._failures import NOT_STARTED, OWNERSHIP_CHECK

if TYPE_CHECKING:
    from anneal._cluster import Cluster
    from anneal._steps import Step

#: A create that finds an object first answers `Pending` with this message, and runs the step in its next attempt. The resulting
#: event is the only record that survives a crash during the step, so this text is durable.
FOUND_MESSAGE = f"{OWNERSHIP_CHECK}: the object already exists"
#: Like `FOUND_MESSAGE`, for a create whose `read` raised an exception. This text is durable too.
UNREADABLE_MESSAGE = f"{OWNERSHIP_CHECK}: cannot tell whether the object already exists"
# Events store this text, by which the flow's error lists the steps whose undo was skipped.
_SPARED_MARKER = "`read` found the object before the step ran"
#: The remark of an undo that was skipped.
SPARED_REMARK = f"{_SPARED_MARKER}, or raised an exception at that time"


def spares_older_objects(step: Step[Any]) -> bool:
    """Return whether a step's `undo` is skipped for an object that may be older than the step."""
    return step.undo is not None and step.stateful and not step.undo_existing


def is_spared(event: Any) -> bool:
    """Return whether an event records that a step was removed without its `undo`."""
    return event.code == "instance_deleted" and _SPARED_MARKER in event.arguments.get("remark", "")


def is_announcement(event: Any) -> bool:
    """Return whether an event only records the finding of a preliminary read."""
    return FOUND_MESSAGE in event.text or UNREADABLE_MESSAGE in event.text


def replaces_own_object(cluster: Cluster, call: Any) -> bool:
    """Return whether a create overlaps with an object that the same step created, and that `read` therefore finds."""
    stack = find_stack(cluster, call)
    if not (stack and (resource := stack.resource(call.resource)) and resource.deposed):
        return False
    announcements = _announcements(stack, call)
    return any(not _announcement(stack, announcements, item.instance) for item in resource.deposed)


def is_announced(cluster: Cluster, call: Any) -> bool:
    """Return whether the cluster retains an announcement for a create."""
    stack = find_stack(cluster, call)
    return bool(stack and _announcements(stack, call)[_instance(call)])


def announcement_of(cluster: Cluster, call: Any) -> str | None:
    """Return `FOUND_MESSAGE` or `UNREADABLE_MESSAGE`, if the cluster may have stored one before the step of a create started."""
    stack = find_stack(cluster, call)
    return _announcement(stack, _announcements(stack, call), _instance(call)) if stack else FOUND_MESSAGE


def attempts_without_object(cluster: Cluster, call: Any) -> list[Any]:
    """Return the events of the earlier attempts at a create that found no object, ran the step, and raised an exception."""
    stack = find_stack(cluster, call)
    events = list(stack.recent_events(resource=call.resource)) if stack else []
    attempts = list(itertools.takewhile(lambda event: event.kind not in ("created", "instance_deleted"), events))
    errors = [event for event in attempts if event.kind in ("failed", "retrying") and event.code == "external" and not event.instance]
    if not (stack and errors) or any(map(is_announcement, errors)) or (len(attempts) == len(events) and _has_expired_events(stack)):
        return []
    return [event for event in errors if OWNERSHIP_CHECK not in event.text and NOT_STARTED not in event.text]


def _announcement(stack: StackClient, announcements: dict[int, str | None], instance: int) -> str | None:
    """Return the announcement of an instance. If that may have expired, return the one that permits no success and no undo."""
    # Events expire oldest first, so an event of an older instance proves that no announcement of this instance has expired.
    has_predecessor = instance in list(announcements)[1:]
    if announcements.get(instance) or has_predecessor:
        return announcements[instance]
    return FOUND_MESSAGE if _has_expired_events(stack) else None


def _has_expired_events(stack: StackClient) -> bool:
    # A stack's id is the log index of its first event.
    oldest = stack.oldest_event()
    return oldest is None or bool(oldest.index > oldest.stack_id)


def _announcements(stack: StackClient, call: Any) -> dict[int, str | None]:
    """Attribute each announcement, whose event names no instance, to the next new instance of the resource, oldest first."""
    messages: dict[int, str | None] = {}
    latest = None
    for event in reversed(list(stack.recent_events(resource=call.resource))):
        if is_announcement(event):
            latest = FOUND_MESSAGE if FOUND_MESSAGE in event.text else UNREADABLE_MESSAGE
        elif event.instance not in (0, _instance(call), *messages):
            messages[event.instance] = latest
            latest = None
    messages[_instance(call)] = latest
    return messages


def _instance(call: Any) -> int:
    return int(call.instance.rpartition("-")[2])
