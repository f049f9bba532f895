"""Protects the object of an item whose move became known only after the item got a second step. This module performs no I/O.

A wait or a dependency can hide that a later map will drop an item. The undo of the old step could remove the object of its successor.
"""

from __future__ import annotations

import secrets
from collections import defaultdict
from typing import TYPE_CHECKING, Any, NamedTuple

from anneal._errors import Fail
from anneal._values._template import fingerprint

from ._map_template import ItemCall, collectors, declared_collectors, first_parameter_of, items_of, reveal_items
from ._template import EXPANDER_PREFIX, SWEEP, Template, dependencies, is_held

if TYPE_CHECKING:
    from collections.abc import Callable

#: Metadata key of an expander whose step is stateful: the arguments that `undo` receives, and `RESULT` and `CONTEXT` if applicable.
UNDO_KEY = "anneal:undo"
RESULT, CONTEXT = "$result", "ctx"


class Move(NamedTuple):
    """A step that the sweep removes, and a declared step for the same item."""

    old: str
    new: str
    undo_inputs: tuple[str, ...]


def find_moves(template: Template, load_settled: Callable[[], Template]) -> list[Move]:
    """Return the moves since the last complete run. An item that already had both steps in that run has not moved."""
    resources = reveal_items(template)
    moves: set[Move] = set()
    for name, collector in declared_collectors(template).items():
        inputs = (template.resources[EXPANDER_PREFIX + name].get("metadata") or {}).get(UNDO_KEY)
        if inputs is None:
            continue
        call, first = ItemCall.of(collector), first_parameter_of(template, name)
        by_item: dict[str, list[str]] = defaultdict(list)
        for step, resource in resources.items():
            # An explicit name declares a separate object.
            if resource["type"] == call.type and step.startswith(f"{call.function}("):
                by_item[fingerprint([resource["properties"].get(key) for key in (first, call.parameter)])].append(step)
        for steps in by_item.values():
            removed = {step for step in steps if is_held(resources[step])}
            moves |= {Move(old, new, tuple(inputs)) for old in removed for new in steps if new not in removed}
    if not moves:
        return []
    settled = load_settled().resources
    items = {item for source in (settled, resources) for collector in collectors(source).values() for item in items_of(collector)}
    return sorted(move for move in moves if not {move.old, move.new} <= settled.keys() and {move.old, move.new} & items)


def prepare_sweep(template: Template, moves: list[Move], result_of: Callable[[str], Any]) -> bool:
    """Leave each moved object to its new step, or raise `Fail`. Return whether the sweep must wait for the changed template."""
    moves = [move for move in moves if "deletion_policy" not in template.resources[move.old]]
    if not moves:
        return False
    sweep, resources = template.resources[SWEEP], reveal_items(template)
    awaited = {*dependencies(sweep), *(move.new for move in moves)}

    def undo_call(step: str, inputs: tuple[str, ...]) -> list[Any]:
        values = {**resources[step]["properties"], CONTEXT: step}
        return [result_of(step) if name == RESULT else fingerprint(values.get(name)) for name in inputs]

    if awaited == set(dependencies(sweep)):
        shared = {old for old, new, inputs in moves if undo_call(old, inputs) == undo_call(new, inputs)}
        for old, new, inputs in moves:
            # If `undo` receives no arguments or different ones, it can tell the objects apart.
            arguments = tuple(name for name in inputs if name not in (RESULT, CONTEXT))
            if old not in shared and arguments and undo_call(old, arguments) == undo_call(new, arguments):
                raise Fail(
                    f"the undo of the removed step {old} could delete the object of {new}, which has the same item. If both have "
                    "one object, let `undo` take only the arguments that identify the object. Otherwise, run the flow with "
                    "`stateful=False` on the step"
                )
        if not shared:
            return False
        for old in shared:
            template.resources[old] = {**template.resources[old], "deletion_policy": "retain"}
    template.resources[SWEEP] = {
        **sweep,
        "properties": sweep["properties"] | {"nonce": secrets.token_hex(8)},
        "depends_on": sorted(awaited),
    }
    return True
