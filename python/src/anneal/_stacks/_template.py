"""The template of a flow as an editable value. This module performs no I/O.

A flow is *open* while its program may still add steps. The template then contains the resource `OPEN`, which waits at a hook
that is never cleared. The stack therefore cannot converge: no client takes the flow for complete, and a rollback returns to
the last complete run. Steps of earlier runs depend on `OPEN` until they are declared again, so they neither run nor are undone.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from ._secret_copies import hide_copies

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

# These names are stored, and must not change.
OPEN = "anneal:open"
SWEEP = "anneal:sweep"
EXPANDER_PREFIX = "anneal:expand "
WAIT_TYPE = "Anneal::Wait"

Resource = dict[str, Any]


@dataclass
class Template:
    """The resources of a flow, and the values of their secret arguments."""

    description: str = ""
    resources: dict[str, Resource] = field(default_factory=dict)
    secrets: dict[str, tuple[str, str]] = field(default_factory=dict, repr=False)
    """The type and value of each hidden parameter."""
    copies: dict[str | int, str] = field(default_factory=dict, repr=False)
    """The literals in `resources` that contain a secret, and the hidden parameters that replace them in the document."""

    def parameters(self) -> dict[str, tuple[str, str]]:
        """Return the type and value of each parameter of the document."""
        return self.secrets | {name: ("string" if isinstance(value, str) else "number", str(value)) for value, name in self.copies.items()}

    def document(self) -> dict[str, Any]:
        """Return the HOT document, which contains no secret values."""
        parameters = {name: {"type": kind, "hidden": True} for name, (kind, _) in self.parameters().items()}
        steps = [name for name, resource in self.resources.items() if not is_internal(name) and not is_held(resource)]
        return {
            "heat_template_version": "2021-04-16",
            "description": self.description,
            **({"parameters": parameters} if parameters else {}),
            "resources": hide_copies(self.resources, self.copies),
            "outputs": {name: {"value": result_of(name)} for name in steps},
        }

    def environment(self) -> dict[str, Any] | None:
        """Return the environment that keeps an open flow from converging."""
        return {"resource_registry": {"resources": {OPEN: {"hooks": "pre-create"}}}} if OPEN in self.resources else None

    def contains(self, resources: dict[str, Resource], secrets: dict[str, tuple[str, str]]) -> bool:
        """Return whether the template includes all of `resources` and `secrets`, with identical definitions."""
        own = {name: self.resources.get(name) for name in resources}
        # Compare as JSON, because `==` does not distinguish 1, 1.0 and True.
        return secrets.items() <= self.secrets.items() and json.dumps(own, sort_keys=True) == json.dumps(resources, sort_keys=True)

    def retain(self, previous: Template, names: Iterable[str]) -> list[str]:
        """Copy missing resources from `previous`, with the resources and secrets that they use. Return the copied names."""
        pending, copied = list(names), []
        while pending:
            name = pending.pop()
            if name in self.resources or name in (OPEN, SWEEP):
                continue
            resource = self.resources[name] = dict(previous.resources[name])
            copied.append(name)
            pending.extend(references(resource.get("properties"), "get_attr"))
            for parameter in references(resource.get("properties"), "get_param"):
                if parameter in previous.secrets:
                    self.secrets.setdefault(parameter, previous.secrets[parameter])
        return copied

    def hold(self, names: Iterable[str], holder: str) -> None:
        """Keep resources from running while `holder`, which is `OPEN` or `SWEEP`, exists."""
        for name in names:
            resource = self.resources[name]
            others = [other for other in dependencies(resource) if other in self.resources and other not in (OPEN, SWEEP)]
            self.resources[name] = {**resource, "depends_on": [*others, holder]}


def is_internal(name: str) -> bool:
    """Return whether a resource is bookkeeping, which results, previews and progress omit."""
    return name in (OPEN, SWEEP) or name.startswith(EXPANDER_PREFIX)


def is_held(resource: Resource) -> bool:
    """Return whether a resource is kept only because the flow may turn out to need it."""
    return any(name in (OPEN, SWEEP) for name in dependencies(resource))


def dependencies(resource: Resource) -> list[str]:
    """Return the explicit dependencies of a resource."""
    names = resource.get("depends_on") or []
    return [names] if isinstance(names, str) else names


def result_of(name: str) -> dict[str, Any]:
    """Return the expression for a step's result."""
    return {"get_attr": [name, "result"]}


def references(properties: dict[str, Any] | None, function: str) -> Iterator[str]:
    """Yield the names that properties pass to `get_attr` or `get_param`."""
    pending = list((properties or {}).values())
    while pending:
        value = pending.pop()
        if isinstance(value, dict) and value.keys() == {function}:
            yield value[function][0] if isinstance(value[function], list) else value[function]
        elif isinstance(value, (dict, list)):
            pending.extend(value.values() if isinstance(value, dict) else value)
