"""Matches the calls of a flow to those of the previous run by their arguments, regardless of order or other calls."""

from __future__ import annotations

import functools
from collections import Counter, defaultdict
from typing import TYPE_CHECKING, Any

from anneal._calls import Call, fingerprint, results_in, to_template
from anneal._errors import AnnealError
from anneal._stacks._map_template import COLLECT_TYPE, ItemCall, collectors, items_of
from anneal._stacks._template import EXPANDER_PREFIX, WAIT_TYPE, references
from anneal._values._format import plain
from anneal._values._template import from_template
from anneal._values._upgrade import upgrade

from ._map_calls import MapCall

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from anneal._steps import Step

_NAME_FIELDS = ("id", "name")
_UNCERTAIN = "uncertain"
MatchKey = tuple[str, ...]
KeyedCall = tuple[Call, list[MatchKey]]


class _StoredCalls:
    """An index of the stored resources whose names calls can reclaim."""

    def __init__(self, calls: Sequence[Call], previous: Mapping[str, Any], *, submitted: int, is_open: bool) -> None:
        steps = {name: call.step for call in calls for name in (call.step.type, *call.step.previous_names)}
        map_calls = [call for call in calls if isinstance(call, MapCall)]
        self._repeats = _possible_repeats(calls, submitted)
        maps = collectors(previous)
        self.items = {item for collector in maps.values() for item in items_of(collector)}
        self.by_key: dict[MatchKey, list[str]] = defaultdict(list)
        self.properties = {name: resource.get("properties") or {} for name, resource in previous.items()}
        by_upgraded_key: dict[MatchKey, list[str]] = defaultdict(list)
        names = previous.keys() - {call.explicit_name for call in calls}
        # Sort by length first, so that among identical calls number 10 follows number 9.
        for name in sorted(names, key=lambda name: (name in self.items, len(name), name)):
            type_name, item_parameter = previous[name].get("type"), None
            if name in maps:
                item_call = ItemCall.of(maps[name])
                type_name, item_parameter = item_call.type, item_call.parameter
                self.properties[name] = {item_parameter: self.properties.get(EXPANDER_PREFIX + name, {}).get("items"), **item_call.shared}
            if type_name not in steps:
                continue
            step, properties = steps[type_name], self.properties[name]
            keys = _match_keys(step, properties, item_parameter)
            # The program may still declare the map that owns this item. Index the item only by its exact arguments, so
            # that a different call cannot replace the item.
            owners = (call for call in map_calls if call.step.type == type_name)
            if name in self.items and (is_open or any(_may_keep(owner, self.properties[name]) for owner in owners)):
                keys = keys[-1:]
            for key in keys:
                self.by_key[key].append(name)
            if upgraded := _upgraded_arguments(step, properties):
                for key in _match_keys(step, properties | upgraded, item_parameter)[-len(keys) :]:
                    by_upgraded_key[key].append(name)
        self.by_key = by_upgraded_key | self.by_key
        self.names = {name for names in self.by_key.values() for name in names}

    def candidates(self, call: Call, unique_depth: int) -> list[str]:
        """Return the names that a call may reclaim, best first. Keys before `unique_depth` also match other calls."""
        *prefix_matches, exact_matches = [self.by_key.get(key, []) for key in _keys_of(call)[unique_depth:]]
        if call in self._repeats:
            # Do not reuse the name of a map item: the map would lose the item and run it again before the wait.
            exact_matches = [name for name in exact_matches if name not in self.items]
        # Among identical calls, only the first can have been given the short label.
        first = [call.short_label] if call.short_label in exact_matches and call.short_label not in self.items else []
        return [*first, *exact_matches, *(names[0] for names in prefix_matches if len(names) == 1)]


def _upgraded_arguments(step: Step[Any], properties: Mapping[str, Any]) -> dict[str, Any]:
    """Return the stored arguments that the program would now write differently."""
    stored = {name: from_template(expression) for name, expression in properties.items()}
    upgraded = {name: upgrade(data, functools.partial(step.decode_argument, name)) for name, data in stored.items()}
    return {name: to_template(data) for name, data in upgraded.items() if data != stored[name]}


def _may_keep(owner: MapCall, item: Mapping[str, Any]) -> bool:
    """Return whether an ordinary call with the same first argument must leave a stored item to a map."""
    is_identified_by_item = owner.item_parameter == next(iter(owner.step.parameters))
    return not is_identified_by_item or owner.may_list(item.get(owner.item_parameter))


def _possible_repeats(calls: Sequence[Call], submitted: int) -> set[Call]:
    """Return the calls after a wait that could duplicate an item of a map before that wait."""
    maps: list[MapCall] = []
    awaited = 0
    repeats: set[Call] = set()
    for position, call in enumerate(calls):
        if position == submitted or call.step.type == WAIT_TYPE:
            awaited = len(maps)
        if isinstance(call, MapCall):
            maps.append(call)
        elif position >= submitted and any(earlier.may_contain(call) for earlier in maps[:awaited]):
            repeats.add(call)
    return repeats


def assign_names(calls: Sequence[Call], previous: Mapping[str, Any], *, submitted: int = 0, is_open: bool = False) -> None:
    """Give each call the name that it has among the `previous` resources, or else a new name.

    Names must be stable: a renamed call could run again, and the undo of its old name would then remove the object.
    The first `submitted` calls keep their names. If `is_open` is set, more calls may follow.
    """
    stored = _StoredCalls(calls, previous, submitted=submitted, is_open=is_open)
    # Until names are assigned, referenced calls are identified by their position.
    for position, call in enumerate(calls[submitted:]):
        call.name, call.previous = call.explicit_name or f"/{position}", None
    taken = {call.name for call in calls}
    unnamed = [(call, _keys_of(call)) for call in calls if not call.explicit_name]
    key_counts = Counter(key for _, keys in unnamed for key in keys)
    label_counts = Counter(call.short_label for call in calls)
    _reject_ambiguous_calls(unnamed)

    for layer in _layers(calls, [(call, keys) for call, keys in unnamed if call.name.startswith("/")]):
        # Existing calls reclaim their names before any new name is assigned.
        new = []
        for call, keys in layer:
            unique_depth = next((depth for depth, key in enumerate(keys) if key_counts[key] == 1), len(keys) - 1)
            if name := next((name for name in stored.candidates(call, unique_depth) if name not in taken), ""):
                call.name = name
                taken.add(name)
            else:
                new.append(call)
        if not is_open:
            _match_edited_calls(new, {name: previous[name] for name in stored.names - stored.items - taken} if new else {}, taken)
        for call in (call for call in new if call.name.startswith("/")):
            is_unique = label_counts[call.short_label] == 1 and not (is_open and call.short_label in stored.names)
            number, name = 1, (label := call.short_label if is_unique else call.label(None))
            # A previously used name may belong to a call in a later layer, or to a call that is not declared yet.
            while name in taken or name in stored.items or (name in stored.names and not is_unique):
                number += 1
                name = f"{label} {number}"
            call.name = name
            taken.add(name)
    for call in calls:
        call.previous = stored.properties.get(call.name)


def _match_edited_calls(calls: Sequence[Call], unclaimed: Mapping[str, Any], taken: set[str]) -> None:
    """Give a new call the name of the removed call that may have the same object.

    Under two names, the undo could follow the new call. Under one name, equal values cause no call at all. Raise
    `AnnealError` if a wrong match would update another object.
    """
    calls = [call for call in calls if call.step.undo and not call.item_parameter]
    steps = {name: call.step for call in calls for name in (call.step.type, *call.step.previous_names)}
    new: dict[MatchKey, list[Call]] = defaultdict(list)
    old: dict[MatchKey, list[str]] = defaultdict(list)
    for call in calls:
        has_lookup = any(not used.call.step.undo for used in results_in(call.encoded))
        for key in _loose_keys(call.step, call.properties(), ignores_references=has_lookup):
            new[key].append(call)
    for name, resource in unclaimed.items():
        if step := steps.get(resource["type"]):
            properties = resource.get("properties") or {}
            for key in _loose_keys(step, properties, ignores_references=not taken.issuperset(references(properties, "get_attr"))):
                old[key].append(name)
    for key, (call, *others) in sorted(new.items(), key=lambda entry: entry[0][0] == _UNCERTAIN):
        if others or len(old[key]) != 1 or not call.name.startswith("/") or (name := old[key][0]) in taken:
            continue
        if key[0] != _UNCERTAIN or not call.step.update:
            call.name, call.creates_first = name, key[0] == _UNCERTAIN
            taken.add(name)
        elif call.step.stateful:
            raise AnnealError(
                f"{call.label(None)} may have the same object as the removed step {name}, whose undo would then delete that object. "
                f"To change that step, call {call.step.function.__name__}.named({name!r})(…). For a separate object, pass a new name"
            )


def _loose_keys(step: Step[Any], properties: Mapping[str, Any], *, ignores_references: bool) -> list[MatchKey]:
    """Return keys for the names and the strings in a first argument that has fields, and a key for the literal arguments."""
    literals = {
        name: value for name, value in properties.items() if name not in step.secret and not any(references({name: value}, "get_attr"))
    }
    first = plain(from_template(literals.get(next((name for name in step.parameters if name not in step.secret), ""))))
    fields = sorted(first.items()) if isinstance(first, dict) else []
    names = [f"{field}={value}" for field, value in fields if field in _NAME_FIELDS and value]
    strings = [f"{field}={value}" for field, value in fields if isinstance(value, str)]
    keys: list[MatchKey] = [("strings", step.type, *names, *strings)] if names or (strings and not step.update) else []
    if names:
        # `update` would act on another object if, for example, the region has changed.
        keys.append((_UNCERTAIN if step.update else "names", step.type, *names))
    if ignores_references and literals:
        keys.append((_UNCERTAIN, *_match_keys(step, literals, None)[-1]))
    return keys


def changes_stored_call(call: Call, stored: dict[str, Any]) -> bool:
    """Return whether a call has another step or other identifying arguments than the stored resource with the call's name."""
    if isinstance(call, MapCall):
        if stored.get("type") != COLLECT_TYPE:
            return True
        old, new = ItemCall.of(stored).shared, call.item_call().shared
    elif stored.get("type") not in (call.step.type, *call.step.previous_names):
        # Functions of different modules can have the same name, and therefore the same label.
        return True
    else:
        old, new = stored.get("properties") or {}, call.properties()
    return _match_keys(call.step, old, None)[-1] != _match_keys(call.step, new, None)[-1]


def _layers(calls: Sequence[Call], unnamed: Sequence[KeyedCall]) -> list[list[KeyedCall]]:
    """Group calls by dependency depth, because a call's match keys contain the names of its dependencies."""
    depths: dict[Call, int] = {}
    for call in calls:
        depths[call] = max((depths.get(used.call, 0) + 1 for used in results_in(call.encoded)), default=0)
    layers: dict[int, list[KeyedCall]] = defaultdict(list)
    for call, keys in unnamed:
        layers[depths[call]].append((call, keys))
    return [layers[depth] for depth in sorted(layers)]


def _reject_ambiguous_calls(unnamed: Sequence[KeyedCall]) -> None:
    """Reject calls that differ only in secret arguments, because stored state could not show which was removed."""
    first: dict[MatchKey, Call] = {}
    for call, keys in unnamed:
        other = first.setdefault(keys[-1], call)
        if any(to_template(call.encoded.get(name)) != to_template(other.encoded.get(name)) for name in call.step.secret):
            function = call.step.function.__name__
            raise AnnealError(f"two calls of {function} differ only in secret arguments: name them with {function}.named(NAME)(…)")


def _keys_of(call: Call) -> list[MatchKey]:
    return _match_keys(call.step, call.properties(), call.item_parameter if isinstance(call, MapCall) else None)


def _match_keys(step: Step[Any], properties: Mapping[str, Any], item_parameter: str | None) -> list[MatchKey]:
    """Return the keys that identify a call, from least to most specific. A map has an `item_parameter`.

    The keys cover the first argument, the first two, and so on. The last key matches only the complete argument list.
    """
    kind = f"{step.type}.map" if item_parameter else step.type
    names = [name for name in step.parameters if name in properties] + sorted(properties.keys() - step.parameters.keys())
    arguments = [f"{name}={fingerprint(step.coerce(name, properties[name]))}" for name in names if name not in step.secret]
    # A map also gets a key without arguments, so a step's only map keeps its name when its arguments change. This is
    # safe because the items are matched individually.
    depths = range(0 if item_parameter else 1, len(arguments) + 1)
    return [(kind, *arguments[:depth]) for depth in depths] + [(kind, *arguments, "")]
