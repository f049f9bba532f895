"""Requests that protect an object which existed before its step ran."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Any

from anneal._stacks._stack import StackClient, find_stack

from ._failures import OWNERSHIP_CHECK

if TYPE_CHECKING:
    from anneal._cluster import Cluster
    from anneal._steps import Step

#: A create that finds an object first answers `Pending` with this message, and runs the step in its next attempt. The resulting
#: event is the only record that survives a crash during the step, so this text is durable.
FOUND_MESSAGE = f"{OWNERSHIP_CHECK}: the object already exists"
#: The remark of an undo that was skipped. The flow's error lists the steps whose deletion event has this remark.
SPARED_REMARK = "`read` found the object before the step ran"


def spares_older_objects(step: Step[Any]) -> bool:
    """Return whether a step's `undo` is skipped for an object that `read` returned before the step."""
    return step.undo is not None and step.stateful and not step.undo_existing


def is_spared(event: Any) -> bool:
    """Return whether an event records that a step was removed without its `undo`."""
    return event.code == "instance_deleted" and SPARED_REMARK in event.arguments.get("remark", "")


def replaces_own_object(cluster: Cluster, call: Any) -> bool:
    """Return whether a create overlaps with an object that the same step created, and that `read` therefore finds."""
    stack = find_stack(cluster, call)
    if not (stack and (resource := stack.resource(call.resource)) and resource.deposed):
        return False
    return not {item.instance for item in resource.deposed} <= _instances_that_found_objects(stack, call)


def has_found_object(cluster: Cluster, call: Any) -> bool:
    """Return whether the cluster has recorded that a create found an object before its step started."""
    stack = find_stack(cluster, call)
    return stack is not None and _instance(call) in _instances_that_found_objects(stack, call)


def may_be_leftover(cluster: Cluster, call: Any) -> bool:
    """Return whether an earlier attempt at a create found no object, ran the step, and raised an exception."""
    stack = find_stack(cluster, call)
    events = stack.recent_events(resource=call.resource) if stack else ()
    attempts = itertools.takewhile(lambda event: event.kind not in ("created", "instance_deleted"), events)
    errors = [event.text for event in attempts if event.kind in ("failed", "retrying") and event.code == "external" and not event.instance]
    return any(OWNERSHIP_CHECK not in text for text in errors) and not any(FOUND_MESSAGE in text for text in errors)


def _instances_that_found_objects(stack: StackClient, call: Any) -> set[int]:
    """Attribute each `FOUND_MESSAGE` event, which names no instance, to the next new instance of the resource."""
    has_found: dict[int, bool] = {}
    is_announced = False
    for event in reversed(list(stack.recent_events(resource=call.resource))):
        if FOUND_MESSAGE in event.text:
            is_announced = True
        elif event.instance not in (0, _instance(call), *has_found):
            has_found[event.instance], is_announced = is_announced, False
    has_found[_instance(call)] = is_announced
    return {instance for instance, found in has_found.items() if found}


def _instance(call: Any) -> int:
    return int(call.instance.rpartition("-")[2])


def changes_older_object(cluster: Cluster, call: Any) -> bool:
    """Return whether a create applies edited arguments to an object that its predecessor's undo has spared."""
    stack = find_stack(cluster, call)
    if not (stack and _instances_that_found_objects(stack, call) - {_instance(call)}):
        return False
    settled_revision = stack.show().settled_revision
    settled = stack.load_if_retained(settled_revision).resources.get(call.resource) if settled_revision else None
    declared = stack.load_for_matching().resources.get(call.resource)
    return bool(settled and declared and settled.get("properties") != declared.get("properties"))
