"""Rejects refactorings that the cluster would take for a reason to undo a stateful step."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from anneal._calls import Call, fingerprint, to_template
from anneal._errors import AnnealError
from anneal._stacks._map_template import collectors, items_of
from anneal._values._encode import encode

from ._map_calls import MapCall
from ._names import changes_stored_call

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from anneal._steps import Step


def reject_rewritten_calls(flow: str, calls: Sequence[Call], previous: Mapping[str, Any], has_object: Callable[[str], bool]) -> None:
    """Raise `AnnealError` if a stateful step would be replaced, although its function receives the same values.

    The edit cannot be ignored, because a default may have changed since the step ran.
    """
    for call in calls:
        if call.name in previous and call.previous is not None and _is_rewritten(call, call.previous):
            # The items of a map can exist without its collector.
            if not call.item_parameter and not has_object(call.name):
                continue
            arguments = ", ".join(sorted(call.previous.keys() ^ call.encoded.keys()))
            raise AnnealError(
                f"flow {flow}: {call.name} would be undone and run again with the same values, because its arguments are written "
                f"differently ({arguments}). To keep the object, revert that edit. To replace the object, revert the edit and run "
                "the flow once without the call"
            )


def _is_rewritten(call: Call, previous: Mapping[str, Any]) -> bool:
    step = call.step
    if previous.keys() == call.encoded.keys() or step.undo is None or not step.stateful:
        return False
    # A map finds its items by the name of their parameter, so `update` does not save them.
    if step.update and (not call.item_parameter or call.item_parameter in previous):
        return False
    old, new = _without_defaults(step, previous), _without_defaults(step, call.properties())
    if call.item_parameter in old:
        # The items that stay in an edited list would be undone too.
        old[call.item_parameter] = new[call.item_parameter] = ""
    old_names = old.keys() - step.parameters.keys() - new.keys()
    new_names = (new.keys() & step.parameters.keys()) - old.keys()
    return sorted(map(old.pop, old_names)) == sorted(map(new.pop, new_names)) and old == new


def reject_renamed_calls(flow: str, calls: Sequence[Call], previous: Mapping[str, Any]) -> None:
    """Raise `AnnealError` if a call before an inner wait gives a name to a stored step.

    The cluster recognizes a rename only within a revision, but the old name stays until the block ends.
    """
    undeclared = previous.keys() - {call.name for call in calls}
    for call in calls:
        if not (call.explicit_name and call.step.undo and call.step.stateful) or call.name in previous:
            continue
        # A label that contains a secret is random.
        masked = [name for name in undeclared if name.startswith(f"{call.step.function.__name__}(") and "secret " in name]
        for name in (call.unmasked_label, call.label(None), *masked):
            if name in undeclared and not changes_stored_call(call, previous[name]):
                raise AnnealError(
                    f"flow {flow}: {call.name} before a wait repeats the step {name}, whose undo could then delete the object. "
                    f"To keep that step, call {call.step.function.__name__}.named({name!r})(…). To add a second step, first run "
                    "the flow with the new call after the last wait"
                )


def reject_possible_items(flow: str, calls: Sequence[Call], previous: Mapping[str, Any]) -> None:
    """Raise `AnnealError` if a new call has the first argument of an item that a computed map may drop."""
    maps = [call for call in calls if isinstance(call, MapCall) and call.is_computed and call.step.undo and call.step.stateful]
    parameters = {call.type: call.item_parameter for call in maps if call.item_parameter == next(iter(call.step.parameters))}
    new = [call for call in calls if call.type in parameters and not (call.item_parameter or call.explicit_name or call.name in previous)]
    if not new:
        return
    items = {item for collector in collectors(previous).values() for item in items_of(collector)} - {call.name for call in calls}
    by_argument = {(call.type, fingerprint(call.properties().get(parameters[call.type]))): call for call in new}
    for name in sorted(items):
        type_name, properties = previous[name]["type"], previous[name]["properties"]
        if call := by_argument.get((type_name, fingerprint(properties.get(parameters.get(type_name))))):
            raise AnnealError(
                f"flow {flow}: {call.label(None)} may have the same object as the item {name}, which is undone if its map drops the "
                f"item. To take over that step, call {call.step.function.__name__}.named({name!r})(…). To add a step, pass a new name"
            )


def _without_defaults(step: Step[Any], properties: Mapping[str, Any]) -> dict[str, str]:
    """Return the fingerprints of the arguments that differ from their defaults."""
    fingerprints = {name: fingerprint(expression) for name, expression in properties.items()}
    return {name: value for name, value in fingerprints.items() if value != _default_fingerprint(step, name)}


def _default_fingerprint(step: Step[Any], name: str) -> str | None:
    parameter = step.parameters.get(name)
    if parameter is None or parameter.default is parameter.empty:
        return None
    try:
        return fingerprint(to_template(encode(parameter.default)))
    except (TypeError, ValueError):
        # No argument equals a default that cannot be stored, such as a sentinel object.
        return None
