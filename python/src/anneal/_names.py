"""Matches the calls of a flow to those of the previous run by their arguments, regardless of order or other calls."""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from typing import TYPE_CHECKING, Any

from ._calls import Call, results_in, to_template
from ._errors import AnnealError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from ._steps import Step

MatchKey = tuple[str, ...]
KeyedCall = tuple[Call, list[MatchKey]]


def assign_names(calls: Sequence[Call], previous: Mapping[str, Any]) -> None:
    """Give each call the name that it has among the `previous` resources, or else a new name.

    Names must be stable: a renamed call could run again, and the undo of its old name would then remove the object.
    """
    taken = {call.explicit_name for call in calls if call.explicit_name}
    steps = {name: call.step for call in calls for name in (call.step.type, *call.step.previous_names)}
    previous_by_key: dict[MatchKey, list[str]] = defaultdict(list)
    # Sort by length first, so that among identical calls number 10 follows number 9.
    for name in sorted(previous.keys() - taken, key=lambda name: (len(name), name)):
        if step := steps.get(previous[name].get("type")):
            for key in _match_keys(step, previous[name].get("properties") or {}):
                previous_by_key[key].append(name)
    reserved = {name for names in previous_by_key.values() for name in names}

    # Until names are assigned, referenced calls are identified by their position.
    for position, call in enumerate(calls):
        call.name = call.explicit_name or f"/{position}"
    unnamed = [(call, _match_keys(call.step, call.properties())) for call in calls if not call.explicit_name]
    key_counts = Counter(key for _, keys in unnamed for key in keys)
    label_counts = Counter(call.short_label for call in calls)
    _reject_ambiguous_calls(unnamed)

    for layer in _layers(calls, unnamed):
        # Existing calls reclaim their names before any new name is assigned.
        new = []
        for call, keys in layer:
            unique_depth = next((depth for depth, key in enumerate(keys) if key_counts[key] == 1), len(keys) - 1)
            *prefix_matches, exact_matches = [
                previous_by_key.get(key, []) for key in _match_keys(call.step, call.properties())[unique_depth:]
            ]
            candidates = [*exact_matches, *(names[0] for names in prefix_matches if len(names) == 1)]
            if name := next((name for name in candidates if name not in taken), ""):
                call.name = name
                taken.add(name)
            else:
                new.append(call)
        for call in new:
            is_unique = label_counts[call.short_label] == 1
            number, name = 1, (label := call.short_label if is_unique else call.label(None))
            # A previously used name may belong to a call in a later layer.
            while name in taken or (name in reserved and not is_unique):
                number += 1
                name = f"{label} {number}"
            call.name = name
            taken.add(name)


def _layers(calls: Sequence[Call], unnamed: Sequence[KeyedCall]) -> list[list[KeyedCall]]:
    """Group calls by dependency depth, because a call's match keys contain the names of its dependencies."""
    depths: dict[Call, int] = {}
    for call in calls:
        depths[call] = max((depths.get(used.call, 0) + 1 for used in results_in(call.arguments)), default=0)
    layers: dict[int, list[KeyedCall]] = defaultdict(list)
    for call, keys in unnamed:
        layers[depths[call]].append((call, keys))
    return [layers[depth] for depth in sorted(layers)]


def _reject_ambiguous_calls(unnamed: Sequence[KeyedCall]) -> None:
    """Reject calls that differ only in secret arguments, because stored state could not show which was removed."""
    first: dict[MatchKey, Call] = {}
    for call, keys in unnamed:
        other = first.setdefault(keys[-1], call)
        if any(to_template(call.arguments.get(name)) != to_template(other.arguments.get(name)) for name in call.step.secret):
            function = call.step.function.__name__
            raise AnnealError(f"two calls of {function} differ only in secret arguments: name them with {function}.named(NAME)(…)")


def _match_keys(step: Step[Any], properties: Mapping[str, Any]) -> list[MatchKey]:
    """Return the keys that identify a call, from least to most specific.

    The keys cover the first argument, the first two, and so on. The last key matches only the complete argument list.
    """
    names = [name for name in step.parameters if name in properties] + sorted(properties.keys() - step.parameters.keys())
    arguments = [json.dumps([name, properties[name]], sort_keys=True) for name in names if name not in step.secret]
    return [(step.type, *arguments[:depth]) for depth in range(1, len(arguments) + 1)] + [(step.type, *arguments, "")]
