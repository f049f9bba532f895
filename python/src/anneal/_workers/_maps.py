"""The built-in steps behind `Step.map`, which every worker serves. See `_map_template` for their roles.

These steps change their own stack while they are in flight. The stack therefore cannot converge with an unexpanded map, and an
interrupted expansion is repeated like any other step, without the program that declared the flow.
"""

from __future__ import annotations

import functools
import json
from typing import TYPE_CHECKING, Any

from anneal._errors import ClusterError, Fail, Retry
from anneal._stacks._map_template import (
    COLLECT_TYPE,
    EXPAND_TYPE,
    SWEEP_TYPE,
    ItemCall,
    digest,
    expand,
    hold_until_expanded,
    reveal_items,
    split_items,
    sweep,
)
from anneal._stacks._moved_items import await_lists, evaluate_lists, possible_origins
from anneal._stacks._stack import CONFLICTS, MAP_AUTHOR, UPDATE, StackClient
from anneal._stacks._template import EXPANDER_PREFIX, OPEN, Template
from anneal._steps import REGISTRY
from anneal._values._upgrade import stored_forms
from anneal._wire import work

if TYPE_CHECKING:
    from anneal._cluster import Cluster

_DELETE = 3
_TRANSIENT, _PERMANENT = 0, 1
_NO_EFFECT = 1
_CONTINUE = 1
# Each conflict means that another map of the flow was expanded, so this limit is reached only by a runaway client.
_MAX_CONFLICTS = 200
# The same limit as for the result of any other step.
_MAX_RESULT_BYTES = 8 << 20

BUILTIN_TYPES = [
    work.Type(name=name, description=description, stateless=True, properties=[work.Property(name=key, in_place=True) for key in keys])
    for name, description, keys in (
        (EXPAND_TYPE, "Adds a step to a Python flow for each item of a list.", ("namespace", "nonce", "items")),
        (
            COLLECT_TYPE,
            "Collects the results of a map in a Python flow.",
            ("call", "position", "stage", "results", "expanded", "expected", "former"),
        ),
        (SWEEP_TYPE, "Removes the steps that the maps of a Python flow no longer contain.", ("namespace", "nonce")),
    )
]
BUILTIN_NAMES = frozenset(declaration.name for declaration in BUILTIN_TYPES)


def serve(cluster: Cluster, call: Any) -> Any:
    """Return the response to a call of a built-in step. The steps are idempotent, so a probe repeats the lost call."""
    answer = work.Answer(call=call.id)
    if _DELETE in (call.action, call.lost) or not call.properties_json:
        answer.absent.SetInParent()
        return answer
    try:
        answer.made.attributes_json = _run(cluster, call, json.loads(call.properties_json))
    except Exception as error:  # noqa: BLE001 - reported as the step's failure
        is_transient = isinstance(error, Retry) or (isinstance(error, ClusterError) and error.reason != "invalid_template")
        if call.lost and not is_transient:
            # The cluster then issues a normal call, which reports the failure.
            answer.absent.SetInParent()
        else:
            kind = _TRANSIENT if is_transient else _PERMANENT
            answer.failure.CopyFrom(work.Failure(message=str(error), effect=_NO_EFFECT, **{"class": kind}))
    return answer


def _run(cluster: Cluster, call: Any, properties: dict[str, Any]) -> str:
    """Run a built-in step, and return its attributes as JSON."""
    if call.type == COLLECT_TYPE:
        return _collect(properties)
    stack = StackClient(cluster, call.stack, properties["namespace"])
    items = split_items(properties.get("items")) if call.type == EXPAND_TYPE else []
    for _ in range(_MAX_CONFLICTS):
        try:
            _revise(stack, call, properties["nonce"], items)
            return json.dumps({"result": digest(items)})
        except ClusterError as error:
            if error.reason not in CONFLICTS:
                raise
    raise Retry("another client keeps changing the flow")


def _collect(properties: dict[str, Any]) -> str:
    if properties["expanded"] != properties["expected"]:
        raise Fail("the list changed while the map was being expanded: run the flow again")
    attributes = json.dumps({"result": properties["results"]})
    if len(attributes) > _MAX_RESULT_BYTES:
        raise Fail(f"the results total {len(attributes) >> 20} MB, but the limit is 8 MB: store the data elsewhere and return references")
    return attributes


def _revise(stack: StackClient, call: Any, nonce: str, items: list[Any]) -> None:
    """Submit the expanded or swept template, unless the call is obsolete or has already taken effect."""
    snapshot = stack.show()
    resource = stack.resource(call.resource)
    # Any template can use these types and name any namespace, so require proof that the call belongs to this stack.
    if snapshot.status == "deleting" or resource is None or not call.instance.endswith(f"-{resource.instance}"):
        return
    stored = stack.load(with_secrets=True)
    if stored.resources.get(call.resource, {}).get("properties", {}).get("nonce") != nonce:
        return
    template = Template(stored.description, dict(stored.resources), stored.secrets, stored.copies)
    if call.type == SWEEP_TYPE:
        sweep(template)
    else:
        _expand(stack, template, call.resource.removeprefix(EXPANDER_PREFIX), items, snapshot.settled_revision)
    if template == stored:
        return
    has_failed = snapshot.counts.failed and snapshot.options.on_failure != _CONTINUE and snapshot.revision != snapshot.settled_revision
    if snapshot.paused or has_failed:
        # A new revision would restart the flow.
        raise Retry("the flow has stopped")
    stack.submit(stack.submission(template, UPDATE, by=MAP_AUTHOR, base_revision=snapshot.revision))


def _expand(stack: StackClient, template: Template, name: str, items: list[Any], settled_revision: int) -> None:
    expanded, items = digest(items), _stored_items(template, name, items)
    # Replace or remove steps only during a change that a user submitted. If drift repair changed the list, the user has not
    # agreed to undo any step, so the unused steps remain until the next run.
    lists = {}
    if (origins := possible_origins(template, name, items)) and stack.changes_after(settled_revision):
        if await_lists(template, name, origins):
            return
        lists = evaluate_lists(template, origins, stack.outputs())
    unused = expand(template, name, items, stack.pending_undos(), lists)
    template.resources[name]["properties"]["expanded"] = expanded
    if OPEN in template.resources:
        template.hold(unused, OPEN)
    elif unused and stack.changes_after(settled_revision):
        hold_until_expanded(template, unused)


def _stored_items(template: Template, name: str, items: list[Any]) -> list[Any]:
    """Return the items in the form that their existing steps have, if this worker defines the map's step."""
    call = ItemCall.of(template.resources[name])
    step = next((step for step in list(REGISTRY.values()) if call.type in (step.type, *step.previous_names)), None)
    steps = (item for item in reveal_items(template).values() if item["type"] == call.type and call.parameter in item["properties"])
    return stored_forms(items, map(call.item, steps), functools.partial(step.decode_argument, call.parameter)) if step else items
