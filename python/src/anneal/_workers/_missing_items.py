"""Finds a step's references to items that the results of other steps lack.

A member evaluates such a reference to null, as Heat does. In a flow, the step must fail instead of receiving None.
"""

from __future__ import annotations

import json
import threading
from typing import TYPE_CHECKING, Any

from anneal._bounded import BoundedDict
from anneal._ownership import is_flow
from anneal._stacks._stack import StackClient, find_stack
from anneal._stacks._template import WAIT_TYPE, Template
from anneal._values._format import TUPLE, select
from anneal._values._template import item_references

from ._flow_hints import used_paths

if TYPE_CHECKING:
    from collections.abc import Iterator

    from anneal._cluster import Cluster

# An entry holds a whole template, and is needed only while the steps of one revision run.
_MAX_TEMPLATES = 8
# After an eviction, only the references that yield null or a marker are checked.
_MAX_SUSPECT_FLOWS = 1_000


class MissingItems:
    """Checks the references of the calls that a worker receives."""

    def __init__(self, cluster: Cluster) -> None:
        """Start without cached flows."""
        self._cluster = cluster
        self._lock = threading.Lock()
        self._templates: BoundedDict[tuple[int, int], Template] = BoundedDict(_MAX_TEMPLATES)
        self._suspect_flows: BoundedDict[str, None] = BoundedDict(_MAX_SUSPECT_FLOWS)

    def note_result(self, call: Any, made: Any) -> None:
        """Remember that a flow uses an item which a new result lacks. An ambiguous key would otherwise go unnoticed."""
        if paths := used_paths(self._cluster, call.stack, call.resource):
            result = json.loads(made.attributes_json)["result"]
            if any(_lookup_error(result, path) for path in paths):
                self._suspect_flows[call.stack] = None

    def describe(self, call: Any) -> str | None:
        """Describe the first missing item that a call uses, if any. Raise `ClusterError` if the flow cannot be read."""
        # Most calls need no request. An index just past the end of a tuple selects its marker instead of null.
        is_suspect = "null" in call.properties_json or f'"{TUPLE}"' in call.properties_json or call.stack in self._suspect_flows
        if not (is_suspect and (stack := find_stack(self._cluster, call))):
            return None
        template = self._load(stack)
        for source, path in _used_items(template, call.resource):
            attributes = stack.attributes(source)
            if "result" not in attributes or not (error := _lookup_error(attributes["result"], path)):
                continue
            # A path that contains a secret is stored as a hidden parameter, and must stay out of events.
            is_secret = any(part in template.copies for part in path)
            return f"from the result of {source}, it uses {'a missing item' if is_secret else error}"
        return None

    def _load(self, stack: StackClient) -> Template:
        """Return the template of a flow, or an empty template for any other stack."""
        snapshot = stack.show()
        if not is_flow(snapshot.description):
            return Template()
        key = snapshot.id, snapshot.revision
        with self._lock:
            if (template := self._templates.get(key)) is None:
                template = self._templates[key] = stack.load_if_retained(snapshot.revision)
            return template


def _used_items(template: Template, name: str) -> Iterator[tuple[str, tuple[Any, ...]]]:
    """Yield the step and path of each item that reaches a step, directly or through the `after` value of a wait."""
    pending, seen = [name], {name}
    while pending:
        for source, path in item_references(template.resources.get(pending.pop(), {}).get("properties")):
            if path:
                yield source, path
            if source not in seen and template.resources.get(source, {}).get("type") == WAIT_TYPE:
                seen.add(source)
                pending.append(source)


def _lookup_error(result: Any, path: tuple[Any, ...]) -> str | None:
    try:
        select(result, path)
    except KeyError as error:
        return str(error.args[0])
    except IndexError:
        # The exception quotes a truncated value, in which the member could not recognize a secret.
        return f"the missing item {''.join(f'[{part!r}]' for part in path)}"
    return None
