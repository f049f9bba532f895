"""Finds the other steps of a flow that may have the same object as a call.

A wait or a dependency can hide that an item has moved, so the item gets a second step. Whichever of the two steps is removed,
by an edit or by a rollback, must leave the object to the other.
"""

from __future__ import annotations

import contextlib
import functools
import inspect
import json
import threading
from collections import defaultdict
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from anneal._bounded import BoundedDict
from anneal._errors import Fail, Pending
from anneal._stacks._map_template import COLLECT_TYPE, ItemCall, collectors, reveal_items
from anneal._stacks._stack import StackClient, find_stack
from anneal._stacks._template import WAIT_TYPE, dependencies, is_held, is_internal, references
from anneal._values._format import canonical, plain
from anneal._values._template import evaluate, fingerprint

from ._call_state import Origin, arguments_of, current_defaults, origin_in
from ._failures import OWNERSHIP_CHECK

if TYPE_CHECKING:
    from collections.abc import Iterator

    from anneal._cluster import Cluster
    from anneal._steps import Step

# An index holds a whole template, and is needed only while the undos of one revision run.
_MAX_INDEXES = 8
_POLL_SECONDS = 0.2
_COMPUTED = ""


class _Index:
    """The declared and the removed steps of one revision, by the arguments that a map can fill."""

    def __init__(self, stack: StackClient) -> None:
        current = stack.load_for_matching()
        self.declared = reveal_items(current)
        self.steps = dict(self.declared)
        maps = list(collectors(current.resources).values())
        for resources, removed in stack.revisions_with_pending_undos():
            self.steps |= {name: resources[name] for name in removed}
            maps += collectors(resources).values()
        self.parameters = {(call.type, call.parameter) for call in map(ItemCall.of, maps)}
        self.by_argument: dict[tuple[str, str, str], list[str]] = defaultdict(list)
        for name, resource in self.steps.items():
            for parameter, expression in (resource.get("properties") or {}).items():
                if (resource["type"], parameter) in self.parameters:
                    key = _COMPUTED if any(references({parameter: expression}, "get_attr")) else fingerprint(expression)
                    self.by_argument[resource["type"], parameter, key].append(name)


class SharedObjects:
    """Answers questions about the steps that have the same item as a call, and pass the same arguments to `undo`."""

    def __init__(self, cluster: Cluster) -> None:
        """Start without cached flows."""
        self._cluster = cluster
        self._lock = threading.Lock()
        self._indexes: BoundedDict[tuple[Any, ...], _Index] = BoundedDict(_MAX_INDEXES)

    def is_created_by_flow(self, step: Step[Any], call: Any) -> bool:
        """Return whether another step of the flow created the object that a call has found."""
        if not (flow := self._load(call)):
            return False
        others = (flow.stack.attributes(name) for name in flow.steps_with_same_item(step, call, call.properties_json))
        return any(attributes and not origin_in(attributes).is_older for attributes in others)

    def remaining_owner(self, step: Step[Any], call: Any) -> str | None:
        """Return a declared step that has the object of a removed step. Raise `Pending` or `Fail` while that is unknown."""
        flow = self._load(call)
        if not flow:
            return None
        if call.resource in flow.index.declared:
            # The token is the log index of the call. A later revision, such as a rollback, may have restored the step.
            before_call = next(flow.stack.recent_events(from_index=call.token, page_size=1), None)
            is_outdated = before_call and before_call.revision < flow.stack.history()[-1].revision
            if is_outdated and any(flow.steps_with_same_item(step, call, call.known.properties_json)):
                raise Pending(f"{OWNERSHIP_CHECK}: the flow has changed since the undo was scheduled", after=_POLL_SECONDS)
            return None
        for name in flow.steps_with_same_item(step, call, call.known.properties_json):
            if name in flow.index.declared and flow.has_run(name, call) and _has_same_object(step, call, name, flow.stack):
                return name
        return None

    def _load(self, call: Any) -> _Flow | None:
        if not (_is_generated(call.resource) and (stack := find_stack(self._cluster, call))):
            return None
        revision = stack.history()[-1]
        if revision.change == "delete":
            return None
        key = stack.namespace, stack.name, revision.revision, revision.time_ms
        with self._lock:
            index = self._indexes[key] = self._indexes.get(key) or _Index(stack)
        return _Flow(stack, index)


@dataclass
class _Flow:
    stack: StackClient
    index: _Index

    def steps_with_same_item(self, step: Step[Any], call: Any, properties_json: str) -> Iterator[str]:
        """Yield the other steps that have the call's item, first argument and arguments for `undo`."""
        defaults = current_defaults(step)
        own = defaults | arguments_of(step, call, properties_json)
        attributes = functools.cache(self.stack.attributes)
        for type_name, item in sorted(self.index.parameters):
            if type_name not in (step.type, *step.previous_names):
                continue
            compared = {item, *list(step.parameters)[:1], *_undo_arguments(step, own)} - step.secret
            keys = (_key(own.get(item)), _COMPUTED)
            for name in (name for key in keys for name in self.index.by_argument.get((type_name, item, key), ())):
                if name == call.resource or not _is_generated(name):
                    continue
                properties = defaults | self.index.steps[name]["properties"]
                # A step whose inputs are not known yet has no object.
                with contextlib.suppress(LookupError):
                    values = {key: evaluate(properties.get(key), lambda source: attributes(source)["result"]) for key in compared}
                    if all(_key(value) == _key(own.get(key)) for key, value in values.items()):
                        yield name

    def has_run(self, name: str, call: Any) -> bool:
        """Return whether a declared step has an object. Delay the undo `call` while that step is about to run."""
        resource = self.stack.resource(name)
        if self.stack.attributes(name):
            return True
        if resource is None or resource.phase == "failed" or is_held(self.index.declared[name]) or self._blocks_replacement(call):
            return False
        if resource.phase == "waiting" and any(other.desired_revision for other in self.stack.resources(phases=["failed"])):
            raise Fail(f"the undo could delete the object of {name}, which has not run yet: fix the failed step, and run the flow again")
        raise Pending(f"{OWNERSHIP_CHECK}: waiting for {name}, which may take over the object", after=_POLL_SECONDS)

    def _blocks_replacement(self, call: Any) -> bool:
        """Return whether a replaced dependency waits for an undo, which therefore must not wait for new steps."""
        pending, seen = {call.resource}, set()
        while pending:
            seen.add(name := pending.pop())
            if is_internal(name) or (step := self.index.steps.get(name)) is None or step["type"] in (COLLECT_TYPE, WAIT_TYPE):
                continue
            if name in self.index.declared and (resource := self.stack.resource(name)) and resource.deposed:
                return True
            pending |= {*dependencies(step), *references(step.get("properties"), "get_attr")} - seen
        return False


def _has_same_object(step: Step[Any], call: Any, other: str, stack: StackClient) -> bool:
    """Return whether `undo` selects the same object for two steps that pass it equal arguments."""
    own, others = json.loads(call.known.attributes_json or "{}"), stack.attributes(other)
    if Origin.SHARED in (origin_in(own), origin_in(others)):
        return True
    if step.takes_result(step.undo) and (own.get("result"), others.get("result")) != (None, None):
        return _key(own.get("result")) == _key(others.get("result"))
    if not _undo_arguments(step, json.loads(call.known.properties_json or "{}")):
        return False
    if not takes_context(step.undo):
        return True
    if step.read and takes_context(step.read):
        # Neither step found the object of the other.
        return False
    raise Fail(
        f"the undo could delete the object of {other}, which has the same item. If both steps have one object, remove `ctx` from "
        "the parameters of `undo`. Otherwise, run the flow with `stateful=False` on the step"
    )


def takes_context(function: Any) -> bool:
    """Return whether a callback could select its object by the idempotency key."""
    return "ctx" in inspect.signature(function).parameters


def _undo_arguments(step: Step[Any], arguments: dict[str, Any]) -> set[str]:
    taken = inspect.signature(step.undo or step.function).parameters
    takes_all = any(parameter.kind == parameter.VAR_KEYWORD for parameter in taken.values())
    return {name for name in (*step.parameters, *arguments) if takes_all or name in taken} - step.secret


def _is_generated(name: str) -> bool:
    """Return whether Anneal named a step. An explicit name declares a separate object."""
    return "(" in name


def _key(data: Any) -> str:
    return canonical(plain(data))
