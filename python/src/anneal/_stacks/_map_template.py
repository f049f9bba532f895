"""The template form of `Step.map`. This format is durable. This module performs no I/O.

`load.map(find())` consists of these resources, each of which depends on the previous:

    anneal:expand load.map(find())    the expander, which receives the list and adds the items to the template
    load(a), load(b)                  the items, which are ordinary calls of `load`
    load.map(find())                  the collector, whose result lists the results of the items

An item is identified by its step and arguments, not by its map, so the item survives when its list comes from another source.
For the same reason, an unused item is removed only after all maps are expanded: until then the item depends on `SWEEP`.
"""

from __future__ import annotations

import hashlib
import json
import secrets
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any

from anneal._errors import Fail
from anneal._values._format import canonical, is_equivalent, plain, split_sequence, tag_of, without_layout
from anneal._values._template import from_template, to_template

from ._secret_copies import COPY_PREFIX, contains_secret, secrets_of
from ._template import EXPANDER_PREFIX, SWEEP, Resource, Template, dependencies, is_held, is_internal, references, result_of

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Iterable, Mapping

EXPAND_TYPE, COLLECT_TYPE, SWEEP_TYPE = "anneal::map::Expand", "anneal::map::Collect", "anneal::map::Sweep"
# Every expansion submits the whole template, and the collector depends on every item.
MAX_ITEMS = 10_000
_MAX_LABEL_LENGTH = 100
_SECRET_ITEM_PREFIX = "secret_item_"  # noqa: S105 - the name of a parameter
# Metadata key of an expander: the shared argument that comes first, and therefore identifies the items' objects too.
_FIRST_KEY = "anneal:first"
_NAMESPACE = {"get_param": "OS::project_id"}


@dataclass
class ItemCall:
    """The call that a map makes for each item."""

    type: str
    function: str
    parameter: str
    shared: dict[str, Any]
    """The other arguments, as template properties."""

    @staticmethod
    def of(collector: Resource) -> ItemCall:
        """Read the call from a map's collector."""
        return ItemCall(**json.loads(collector["properties"]["call"]))

    def item(self, resource: Resource) -> Any:
        """Return the item that a step received."""
        return from_template(resource["properties"][self.parameter])

    def matches(self, resource: Resource) -> bool:
        """Return whether a resource is this call for some item."""
        shared = {name: from_template(value) for name, value in resource["properties"].items() if name != self.parameter}
        return resource["type"] == self.type and is_equivalent(shared, {name: from_template(value) for name, value in self.shared.items()})


def split_items(data: Any) -> list[Any]:
    """Return the items of a stored list, tuple or set."""
    if tag_of(data) in ("set", "frozenset"):
        data = data["value"]
    if not isinstance(data, list):
        raise Fail(f"map needs a list, a tuple or a set, but received {type(plain(data)).__name__}")
    items = split_sequence(data)[0]
    if len(items) > MAX_ITEMS:
        raise Fail(f"the list has {len(items)} items, but the limit for a map is {MAX_ITEMS}: map over batches of items")
    return items


def digest(items: list[Any]) -> str:
    """Return a digest with which a collector verifies that its items belong to the current list."""
    return hashlib.sha256(canonical(items).encode()).hexdigest()[:32]


def items_of(collector: Resource) -> list[str]:
    """Return the names of a map's items, in the order of its list."""
    return [result["get_attr"][0] for result in collector["properties"]["results"]]


def collectors(resources: Mapping[str, Resource]) -> dict[str, Resource]:
    """Return the collectors among the resources, in program order."""
    found = [(name, resource) for name, resource in resources.items() if resource.get("type") == COLLECT_TYPE]
    return dict(sorted(found, key=lambda entry: entry[1]["properties"]["position"]))


def step_types(resources: Mapping[str, Resource]) -> set[str]:
    """Return the types of a flow's steps, including those of maps that have no items yet."""
    steps = [resource for name, resource in resources.items() if not is_internal(name)]
    return {ItemCall.of(step).type if step.get("type") == COLLECT_TYPE else str(step.get("type")) for step in steps}


def list_of(template: Template, name: str) -> Any:
    """Return the expression for the list of the map `name`."""
    return template.resources[EXPANDER_PREFIX + name]["properties"].get("items")


def first_parameter_of(template: Template, name: str) -> str:
    """Return the step's first parameter, or an empty string if that parameter receives the items of the map `name`."""
    return str((template.resources[EXPANDER_PREFIX + name].get("metadata") or {}).get(_FIRST_KEY, ""))


def declared_collectors(template: Template) -> dict[str, Resource]:
    """Return the collectors of the maps that the current run has declared."""
    return {name: resource for name, resource in collectors(template.resources).items() if not is_held(resource)}


def declare(template: Template, name: str, call: ItemCall, *, position: int, stage: int, first_parameter: str) -> None:
    """Replace the resource `name`, which passes the whole list to the step, with an unexpanded map."""
    original = template.resources[name]
    # A new nonce makes the expander run even if the list is unchanged, and invalidates its calls in flight.
    properties = {"namespace": _NAMESPACE, "nonce": secrets.token_hex(8), "items": original["properties"].get(call.parameter)}
    template.resources[EXPANDER_PREFIX + name] = {**original, "type": EXPAND_TYPE, "properties": properties}
    if first_parameter != call.parameter:
        template.resources[EXPANDER_PREFIX + name]["metadata"] = {_FIRST_KEY: first_parameter}
    template.resources[name] = {
        "type": COLLECT_TYPE,
        "properties": {
            # A string, so that the member does not evaluate the shared arguments.
            "call": canonical(asdict(call)),
            "position": position,
            "stage": stage,
            "results": [],
            "former": [],
            "expanded": "",
            "expected": result_of(EXPANDER_PREFIX + name),
        },
        "depends_on": sorted({EXPANDER_PREFIX + name, *references(call.shared, "get_attr")}),
    }


def keep_expansions(template: Template, previous: Template, *, expands_again: bool) -> None:
    """Restore the items of the maps that make the same call as in `previous`."""
    declared, stored = set(template.resources), collectors(previous.resources)
    for name, collector in collectors(template.resources).items():
        if name not in stored:
            continue
        old, new, items = stored[name]["properties"], collector["properties"], items_of(stored[name])
        if old["call"] != new["call"] or not declared.isdisjoint(items):
            new["former"] = items or old["former"]
            continue
        new.update({key: old[key] for key in ("results", "former", "expanded")})
        template.retain(previous, items)
        if not expands_again:
            expander = EXPANDER_PREFIX + name
            template.resources[expander]["properties"]["nonce"] = previous.resources[expander]["properties"]["nonce"]
    _link_items(template)


def _link_items(template: Template) -> set[str]:
    """Make each item wait for the expander of the first map that contains the item, and return all items."""
    linked: set[str] = set()
    for name, collector in declared_collectors(template).items():
        items = set(items_of(collector)) - linked
        for item in items:
            # Keep only the dependencies on items of earlier maps, which prevents dependency cycles.
            sources = [other for other in dependencies(template.resources[item]) if other in linked]
            template.resources[item] = {**template.resources[item], "depends_on": [EXPANDER_PREFIX + name, *sources]}
        linked |= items
    return linked


def expand(
    template: Template, name: str, items: list[Any], pending_undos: Mapping[str, Resource], lists: Mapping[str, list[Any]]
) -> list[str]:
    """Expand the map `name` into a step for each distinct value in `items`. `lists` holds known items of other maps.

    Return the names of the map's previous and new steps that no declared map uses.
    """
    collector = template.resources[name]
    call = ItemCall.of(collector)
    existing = {**pending_undos, **reveal_items(template)}
    hidden = secret_strings(template)
    reusable = _reusable_steps(template, name, existing, lists)
    sources = _source_items(template, name)
    keys = [canonical(without_layout(item)) for item in items]
    names = _match_items(call, dict(zip(keys, items, strict=True)), reusable, existing)
    for key, position in {key: position for position, key in enumerate(keys)}.items():
        item = items[position]
        properties = {call.parameter: to_template(item), **call.shared}
        is_secret = contains_secret(plain(item), hidden)
        if key not in names:
            # Name a secret item randomly. A digest in the name would let a reader verify guesses of the secret.
            names[key] = _new_name(call, f"secret {secrets.token_hex(4)}" if is_secret else item, existing)
        elif call.matches(old := existing[names[key]]) and is_equivalent(call.item(old), item):
            # Equal values can have different stored forms. Keep the old form, because a change would replace the step.
            properties = old["properties"]
        parameter = _SECRET_ITEM_PREFIX + digest([names[key]])
        # Hiding or revealing an argument of an existing step would repeat the step.
        if (is_secret and names[key] not in template.resources) or parameter in template.secrets:
            template.secrets[parameter] = "json", json.dumps([from_template(properties[call.parameter])])
            properties = {**properties, call.parameter: {"get_param": [parameter, 0]}}
        resource = {"type": call.type, "properties": properties, "depends_on": sources[position : position + 1]}
        existing[names[key]] = template.resources[names[key]] = resource
    results = [result_of(names[key]) for key in keys]
    changes = {"results": results, "former": []}
    template.resources[name] = {**collector, "properties": collector["properties"] | changes}
    return sorted({*items_of(collector), *names.values()} - _link_items(template))


def reveal_items(template: Template) -> dict[str, Resource]:
    """Return the resources with the values of secret items in place of their hidden parameters, for matching."""
    resources = dict(template.resources)
    for name, resource in template.resources.items():
        for argument, expression in (resource.get("properties") or {}).items():
            match expression:
                case {"get_param": [str(parameter), 0]} if parameter.startswith(_SECRET_ITEM_PREFIX) and parameter in template.secrets:
                    item = to_template(json.loads(template.secrets[parameter][1])[0])
                    resources[name] = {**resource, "properties": {**resource["properties"], argument: item}}
    return resources


def keep_items_hidden(template: Template, previous: Template) -> None:
    """Restore the hidden parameter of each secret item that has become an ordinary call, so that the step is not repeated."""
    for name, revealed in reveal_items(previous).items():
        if name not in template.resources or revealed is previous.resources[name]:
            continue
        properties, parameter = template.resources[name]["properties"], _SECRET_ITEM_PREFIX + digest([name])
        for argument, expression in previous.resources[name]["properties"].items():
            if expression != revealed["properties"][argument] == properties.get(argument):
                properties[argument] = expression
                template.secrets[parameter] = previous.secrets[parameter]


def has_secret_items(template: Template) -> bool:
    """Return whether matching needs the template's secrets."""
    parameters = (name for resource in template.resources.values() for name in references(resource.get("properties"), "get_param"))
    return any(str(name).startswith((_SECRET_ITEM_PREFIX, COPY_PREFIX)) for name in parameters)


def secret_strings(template: Template) -> set[str]:
    """Return the strings in the secret arguments of a flow."""
    arguments = [secret for name, secret in template.secrets.items() if not name.startswith(_SECRET_ITEM_PREFIX)]
    return {text for kind, value in arguments for text in secrets_of(plain(json.loads(value)) if kind == "json" else value) if text}


def _match_items(call: ItemCall, items: dict[str, Any], reusable: list[str], existing: Mapping[str, Resource]) -> dict[str, str]:
    """Assign reusable steps to items: first by value, and then ignoring types, so that an item survives a renamed class."""
    names: dict[str, str] = {}
    for simplify in (without_layout, plain):
        taken = set(names.values())
        steps = {canonical(simplify(call.item(existing[step]))): step for step in reversed(reusable) if step not in taken}
        for key, item in items.items():
            if key not in names and (step := steps.pop(canonical(simplify(item)), None)):
                names[key] = step
    return names


def _source_items(template: Template, name: str) -> list[str]:
    """Return the items of the map that produced this map's list, if any. They must be undone after this map's items."""
    expression = list_of(template, name)
    return next((items_of(other) for source, other in collectors(template.resources).items() if expression == result_of(source)), [])


def _claim(template: Template, name: str, items: list[Any] | None) -> Callable[[Resource], bool]:
    """Return a test of whether a step can be an item of the map `name`. Without `items`, only a literal list is known."""
    call, expression = ItemCall.of(template.resources[name]), list_of(template, name)
    if items is None:
        if not isinstance(expression, list) or any(references({"items": expression}, "get_attr")):
            return call.matches
        items = split_items(from_template(expression))
    listed = {canonical(plain(item)) for item in items}
    return lambda step: call.parameter in step["properties"] and call.matches(step) and canonical(plain(call.item(step))) in listed


def _reusable_steps(template: Template, name: str, existing: Mapping[str, Resource], lists: Mapping[str, list[Any]]) -> list[str]:
    """Return the existing steps that a map may use as its items, best first."""
    collector = template.resources[name]
    call, former = ItemCall.of(collector), set(collector["properties"]["former"])
    others = {other_name: other for other_name, other in declared_collectors(template).items() if other_name != name}
    claims = [_claim(template, other_name, lists.get(other_name)) for other_name in others]
    if first := first_parameter_of(template, name):
        # A map with another first argument manages other objects, so its items are never taken over.
        claims += [other.matches for other in map(ItemCall.of, others.values()) if other.shared.get(first) != call.shared.get(first)]
    stages = {item: other["properties"]["stage"] for other in others.values() for item in items_of(other)}
    own = set(items_of(collector))
    # An open flow may still declare the maps that it holds.
    reserved = {item for other in collectors(template.resources).values() if is_held(other) for item in items_of(other)}
    expanders = {EXPANDER_PREFIX + other_name for other_name in others}
    ranked: list[tuple[int, str]] = []
    for step, resource in existing.items():
        # A former item has another type if the step was renamed.
        if (resource["type"] != call.type and step not in former) or call.parameter not in resource["properties"]:
            continue
        is_item = any(other.startswith(EXPANDER_PREFIX) for other in dependencies(resource))
        is_unused = step not in stages and (is_item or is_held(resource) or step not in template.resources)
        is_released = is_unused and (step in former or SWEEP in dependencies(resource))
        # Another map holds its old items until its own expansion, which may come later.
        may_be_released = step not in reserved and (step in stages or (is_held(resource) and bool(expanders & {*dependencies(resource)})))
        if call.matches(resource):
            # A map that follows a wait repeats the calls of an earlier map on purpose.
            reasons = [step in own, step in former and is_unused, is_unused, stages.get(step) == collector["properties"]["stage"]]
            rank = reasons.index(True) if any(reasons) else None
        elif (is_released or may_be_released) and not any(may_use(resource) for may_use in claims):
            # The shared arguments have changed. Replace the step, because a later undo could remove the new step's object.
            rank = 4 if step in former else 5
        else:
            rank = None
        if rank is not None:
            ranked.append((rank, step))
    return [step for _, step in sorted(ranked)]


def _new_name(call: ItemCall, item: Any, taken: Container[str]) -> str:
    text = f"{call.function}({plain(item)})"
    label = "".join(char if char.isprintable() and char != "/" else "_" for char in text[:_MAX_LABEL_LENGTH])
    if label != text:
        label += f"~{digest([item])[:6]}"
    number, name = 1, label
    while name in taken:
        number += 1
        name = f"{label} {number}"
    return name


def hold_until_expanded(template: Template, names: Iterable[str]) -> None:
    """Schedule steps for removal after all maps are expanded. A step that a map uses by then is kept."""
    template.hold(names, SWEEP)
    template.resources[SWEEP] = {
        "type": SWEEP_TYPE,
        "properties": {"namespace": _NAMESPACE, "nonce": secrets.token_hex(8)},
        "depends_on": [EXPANDER_PREFIX + name for name in declared_collectors(template)],
    }


def sweep(template: Template) -> None:
    """Remove `SWEEP`, the steps that it holds, and their secrets."""
    template.resources = {name: item for name, item in template.resources.items() if name != SWEEP and SWEEP not in dependencies(item)}
    arguments = [item["properties"] for item in template.resources.values()]
    arguments += [ItemCall.of(collector).shared for collector in collectors(template.resources).values()]
    used = {name for properties in arguments for name in references(properties, "get_param")}
    template.secrets = {name: value for name, value in template.secrets.items() if name in used}
