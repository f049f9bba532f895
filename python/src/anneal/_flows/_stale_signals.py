"""Keeps a signal that was sent for one `after` value from completing the wait for another.

A wait ignores the signals up to its `cursor`, which is a log index. A completed wait reads that property only when it restarts.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any

from anneal._stacks._map_template import COLLECT_TYPE, EXPAND_TYPE, collectors, items_of
from anneal._stacks._template import WAIT_TYPE, Template, dependencies, references

if TYPE_CHECKING:
    from anneal._stacks._stack import StackClient

# Properties that change without an edit of the program.
_BOOKKEEPING = {
    WAIT_TYPE: ("cursor", "seconds", "until"),
    EXPAND_TYPE: ("nonce",),
    COLLECT_TYPE: ("results", "former", "expanded", "position", "stage"),
}


class StaleSignals:
    """The signals that a flow received before the current run."""

    def __init__(self, stack: StackClient, stored: Template) -> None:
        """Read the state of the flow's waits. The run must not have submitted anything yet."""
        self._stack, self._stored = stack, stored
        self._last_event = next((event.index for event in stack.recent_events(page_size=1)), 0)
        waits = {name: stack.resource(name) for name in waits_with_subject(stored)}
        self._consumed = {
            name: stack.attributes(name).get("cursor") for name, wait in waits.items() if wait and not (wait.awaits_signal or wait.failure)
        }

    def skip(self, template: Template) -> None:
        """Hide these signals from each wait that has completed, or whose `after` value is now computed differently."""
        for name in waits_with_subject(template):
            previous = self._stored if name in self._stored.resources else self._rolled_back
            if name not in previous.resources:
                continue
            consumed = self._consumed.get(name)
            if (consumed is not None or _subject(template, name) != _subject(previous, name)) and self._last_signal > (consumed or 0):
                _set_cursor(template, name, self._last_signal)
            else:
                _set_cursor(template, name, previous.resources[name]["properties"].get("cursor"))

    @functools.cached_property
    def _last_signal(self) -> int:
        """The log index of the last signal, or of the oldest event if earlier events have expired."""
        index = 0
        for event in self._stack.recent_events(from_index=self._last_event):
            index = 0 if (event.kind, event.revision) == ("revised", 1) else event.index
            if event.kind == "signalled" and not event.resource:
                break
        return index

    @functools.cached_property
    def _rolled_back(self) -> Template:
        """The template of the last run that was rolled back. Its waits are gone, but their signals remain."""
        rollbacks = [item.revision for item in self._stack.history() if item.change == "rollback"]
        return self._stack.load_if_retained(rollbacks[-1] - 1) if rollbacks else Template()


def keep_cursors(template: Template, previous: Template) -> None:
    """Restore the cursors that earlier runs have set."""
    for name in set(waits_with_subject(template)) & set(waits_with_subject(previous)):
        _set_cursor(template, name, previous.resources[name]["properties"].get("cursor"))


def waits_with_subject(template: Template) -> list[str]:
    """Return the names of the signal waits that have an `after` value."""
    waits = {name: item.get("properties") or {} for name, item in template.resources.items() if item.get("type") == WAIT_TYPE}
    return [name for name, properties in waits.items() if {"signal", "after"} <= properties.keys()]


def _subject(template: Template, name: str) -> tuple[Any, dict[str, Any]]:
    """Return the `after` expression of a wait, and the arguments of the calls from which that value is computed."""
    after, sources = template.resources[name]["properties"].get("after"), Template()
    sources.retain(template, references({"after": after}, "get_attr"))
    items = {item for collector in collectors(sources.resources).values() for item in items_of(collector)}
    return after, {
        source: {key: value for key, value in step["properties"].items() if key not in _BOOKKEEPING.get(step["type"], ())}
        for source, step in sources.resources.items()
        if source not in items
    }


def _set_cursor(template: Template, name: str, cursor: Any) -> None:
    if not isinstance(cursor, int):
        return
    wait = template.resources[name]
    # The replaced expression ordered the wait after the previous wait for the same signal.
    earlier = references({"cursor": wait["properties"].get("cursor")}, "get_attr")
    template.resources[name] = {
        **wait,
        "properties": wait["properties"] | {"cursor": cursor},
        "depends_on": sorted({*dependencies(wait), *earlier}),
    }
