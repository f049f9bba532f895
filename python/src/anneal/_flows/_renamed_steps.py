"""Keeps a renamed step under its stored type name, because the cluster replaces a resource whose type changes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from anneal._errors import AnnealError
from anneal._stacks._map_template import step_types
from anneal._steps import REGISTRY
from anneal._workers._worker import steps_by_type

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from anneal._calls import Call
    from anneal._stacks._template import Resource

# Metadata key for the current name of a step that is stored under a previous name.
_STEP_KEY = "anneal:step"


def keep_stored_types(flow: str, calls: Sequence[Call], previous: Mapping[str, Resource]) -> None:
    """Set the type of each call. Names must have been assigned."""
    called = steps_by_type({call.step for call in calls})
    for name, resource in previous.items():
        step = called.get((resource.get("metadata") or {}).get(_STEP_KEY, ""))
        if step and (missing := step_types({name: resource}) - called.keys()):
            raise AnnealError(f"flow {flow}: {name} would run again: keep {min(missing)!r} in the `previous_names` of {step.type}")
    if not (renamed := [call for call in calls if call.step.previous_names]):
        return
    served, stored = steps_by_type(list(REGISTRY.values())), step_types(previous)
    for call in renamed:
        # A later definition can take a previous name over.
        names = [call.step.type, *(name for name in call.step.previous_names if name in served and served[name].type == call.step.type)]
        # A new call gets the type of the step's other calls, so that a map can take over any of them.
        used = step_types({call.name: previous[call.name]}) if call.name in previous else stored
        call.type = next((name for name in names if name in used), call.step.type)


def record_current_names(calls: Sequence[Call], resources: Mapping[str, Resource]) -> None:
    """Mark the calls that have a previous type name, so that a later run notices if their step drops that name."""
    for call in calls:
        if call.type != call.step.type:
            resources[call.name].setdefault("metadata", {})[_STEP_KEY] = call.step.type
