"""Requests that protect an object which existed before its step ran."""

from __future__ import annotations

import itertools
import json
from typing import TYPE_CHECKING, Any

from anneal._errors import Fail
from anneal._stacks._secret_copies import contains_secret
from anneal._stacks._stack import StackClient, find_stack
from anneal._values._format import is_equivalent

from ._call_state import origin_in
from ._failures import OWNERSHIP_CHECK, PERMANENT, to_failure

if TYPE_CHECKING:
    from collections.abc import Callable

    from anneal._cluster import Cluster
    from anneal._steps import Step

#: A create that finds an object first answers `Pending` with this message, and runs the step in its next attempt. The resulting
#: event is the only record that survives a crash during the step, so this text is durable.
FOUND_MESSAGE = f"{OWNERSHIP_CHECK}: the object already exists"
#: What `read` usually raises for an absent object, or for lack of the step's result.
ABSENCE_ERRORS = (FileNotFoundError, LookupError, TypeError, AttributeError)
# How members display a secret.
_MASK = "******"


def may_mean_absent(step: Step[Any], call: Any, error: Exception) -> bool:
    """Return whether a step may start although its `read` has raised `error`. Many libraries raise for an absent object."""
    if isinstance(error, (Fail, ConnectionError, TimeoutError, PermissionError)):
        return False
    return isinstance(error, FileNotFoundError) or getattr(to_failure(step, call, error), "class") == PERMANENT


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


def reject_replacement(cluster: Cluster, step: Step[Any], call: Any, exists: Callable[[dict[str, Any]], bool]) -> None:
    """Raise `Fail` if the successor of an adopted step would adopt the object again, and thereby ignore its new arguments."""
    stack = find_stack(cluster, call)
    resource = stack.resource(call.resource, properties=True, desired=True) if stack else None
    if not (stack and resource and resource.properties_json and resource.type in (step.type, *step.previous_names)):
        return
    old = json.loads(call.known.properties_json or "{}")
    new = {
        name: old.get(name) if contains_secret(value, [_MASK]) else value for name, value in json.loads(resource.properties_json).items()
    }
    if is_equivalent(old, new):
        return
    successor = {} if call.instance.endswith(f"-{resource.instance}") else stack.attributes(call.resource)
    if origin_in(successor).is_older if successor else exists(new):
        raise Fail(
            "cannot apply the changed arguments, because the object is older than the step, and is therefore never undone. Restore "
            "the arguments and run the flow. Then give the step an `update` function, or delete the object yourself"
        )
