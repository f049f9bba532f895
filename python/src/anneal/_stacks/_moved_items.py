"""Tells an item that has moved between computed maps from an item that both maps list. This module performs no I/O.

A moved item must keep its step, because the undo of the old step could remove the object of a new step.
"""

from __future__ import annotations

import contextlib
import secrets
from typing import TYPE_CHECKING, Any

from anneal._errors import Fail
from anneal._values._format import canonical, plain
from anneal._values._template import evaluate

from ._map_template import COLLECT_TYPE, ItemCall, declared_collectors, first_parameter_of, list_of, reveal_items, split_items
from ._template import EXPANDER_PREFIX, Template, dependencies, references

if TYPE_CHECKING:
    from collections.abc import Mapping


def possible_origins(template: Template, name: str, items: list[Any]) -> list[str]:
    """Return the computed maps from which a new item of the map `name` may come, if `name` can wait for their lists."""
    maps = declared_collectors(template)
    call, first = ItemCall.of(template.resources[name]), first_parameter_of(template, name)
    others = {other: ItemCall.of(maps[other]) for other in maps if list_of(template, other) != list_of(template, name)}
    others = {other: rival for other, rival in others.items() if rival.type == call.type and _sources(template, other)}
    if not others:
        return []
    steps = [step for step in reveal_items(template).values() if step["type"] == call.type and call.parameter in step["properties"]]
    new = {canonical(plain(item)) for item in items} - {canonical(plain(call.item(step))) for step in steps if call.matches(step)}
    steps = [step for step in steps if canonical(plain(call.item(step))) in new]
    return [
        other
        for other, rival in others.items()
        if rival.shared.get(first) == call.shared.get(first) and any(map(rival.matches, steps)) and _can_await(template, name, other)
    ]


def await_lists(template: Template, name: str, origins: list[str]) -> bool:
    """Make the map `name` expand again once the lists of `origins` are known. Return False if they already are."""
    expander = template.resources[EXPANDER_PREFIX + name]
    needed = {source for other in origins for source in _sources(template, other)}
    needed |= {EXPANDER_PREFIX + other for other in origins if _position(template, other) < _position(template, name)}
    if needed <= set(dependencies(expander)):
        return False
    properties = expander["properties"] | {"nonce": secrets.token_hex(8)}
    template.resources[EXPANDER_PREFIX + name] = {
        **expander,
        "properties": properties,
        "depends_on": sorted({*needed, *dependencies(expander)}),
    }
    return True


def evaluate_lists(template: Template, origins: list[str], results: Mapping[str, Any]) -> dict[str, list[Any]]:
    """Return the items of each map in `origins`, given the results of the flow's steps."""
    lists = {}
    for other in origins:
        # A map with an invalid list fails by itself, and keeps its items.
        with contextlib.suppress(Fail, LookupError):
            lists[other] = split_items(evaluate(list_of(template, other), results.__getitem__))
    return lists


def _sources(template: Template, name: str) -> set[str]:
    return set(references({"items": list_of(template, name)}, "get_attr"))


def _position(template: Template, name: str) -> int:
    return int(template.resources[name]["properties"]["position"])


def _can_await(template: Template, name: str, other: str) -> bool:
    """Return whether the list of the map `other` needs only maps that precede `name`, which rules out a dependency cycle."""
    pending, seen = _sources(template, other), set()
    while pending:
        seen.add(source := pending.pop())
        resource = template.resources[source]
        if resource["type"] != COLLECT_TYPE:
            pending |= {*dependencies(resource), *references(resource.get("properties"), "get_attr")} - seen
        elif _position(template, source) >= _position(template, name):
            return False
    return True
