"""Which call of a flow is which of the run before: by what it is given, wherever it stands and whatever stands beside it."""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from typing import TYPE_CHECKING, Any

from ._calls import Call, results_in, written
from ._errors import AnnealError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from ._steps import Step

Mark = tuple[str, ...]
Marked = tuple[Call, list[Mark]]


def name_all(calls: Sequence[Call], before: Mapping[str, Any]) -> None:
    """Give each call the name that it had among the resources `before`, or a new one.

    Under another name a call may be done again, and what it had made be undone after that.
    """
    taken = {call.given for call in calls if call.given}
    steps = {name: call.step for call in calls for name in (call.step.type, *call.step.former)}
    earlier: dict[Mark, list[str]] = defaultdict(list)
    # Of calls that are all alike, the tenth comes after the ninth.
    for name in sorted(before.keys() - taken, key=lambda name: (len(name), name)):
        if step := steps.get(before[name].get("type")):
            for mark in _marks(step, before[name].get("properties") or {}):
                earlier[mark].append(name)
    held = {name for names in earlier.values() for name in names}

    # Until they have names, calls that are referred to are told apart by their places.
    for place, call in enumerate(calls):
        call.name = call.given or f"/{place}"
    nameless = [(call, _marks(call.step, call.properties())) for call in calls if not call.given]
    alike = Counter(mark for _, marks in nameless for mark in marks)
    short = Counter(call.short for call in calls)
    _refuse_twins(nameless)

    for layer in _layers(calls, nameless):
        # All that were there before keep their names, before any name is given anew.
        new = []
        for call, marks in layer:
            own = next((depth for depth, mark in enumerate(marks) if alike[mark] == 1), len(marks) - 1)
            *beginnings, whole = [earlier.get(mark, []) for mark in _marks(call.step, call.properties())[own:]]
            same = [*whole, *(names[0] for names in beginnings if len(names) == 1)]
            if name := next((name for name in same if name not in taken), ""):
                call.name = name
                taken.add(name)
            else:
                new.append(call)
        for call in new:
            is_alone = short[call.short] == 1
            number, name = 1, (label := call.short if is_alone else call.label(None))
            # A call of a later layer may be the one that had it.
            while name in taken or (name in held and not is_alone):
                number += 1
                name = f"{label} {number}"
            call.name = name
            taken.add(name)


def _layers(calls: Sequence[Call], nameless: Sequence[Marked]) -> list[list[Marked]]:
    """Put each call after those whose results it uses: it is known by their names."""
    depths: dict[Call, int] = {}
    for call in calls:
        depths[call] = max((depths.get(used.call, 0) + 1 for used in results_in(call.arguments)), default=0)
    layers: dict[int, list[Marked]] = defaultdict(list)
    for call, marks in nameless:
        layers[depths[call]].append((call, marks))
    return [layers[depth] for depth in sorted(layers)]


def _refuse_twins(nameless: Sequence[Marked]) -> None:
    """Refuse calls that differ in secrets alone: nothing that is stored would tell which of them has left the flow."""
    first: dict[Mark, Call] = {}
    for call, marks in nameless:
        twin = first.setdefault(marks[-1], call)
        if any(written(call.arguments.get(name)) != written(twin.arguments.get(name)) for name in call.step.secret):
            function = call.step.function.__name__
            raise AnnealError(f"two calls of {function} differ only in secret arguments: tell them apart, as in {function}.named(NAME)(…)")


def _marks(step: Step[Any], properties: Mapping[str, Any]) -> list[Mark]:
    """Give what a call is known by, ever more exactly: its first argument, its first two, and so on; last, that there are no more."""
    names = [name for name in step.parameters if name in properties] + sorted(properties.keys() - step.parameters.keys())
    given = [json.dumps([name, properties[name]], sort_keys=True) for name in names if name not in step.secret]
    return [(step.type, *given[:depth]) for depth in range(1, len(given) + 1)] + [(step.type, *given, "")]
