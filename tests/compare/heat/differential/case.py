"""Test cases, and the helpers that build their template fragments."""

import hashlib
import json
import re
from dataclasses import asdict, dataclass, field
from typing import Any


@dataclass(frozen=True)
class Step:
    """A create or an update, or a stack action if `resources` is `None`."""

    name: str
    resources: dict[str, Any] | None = None
    rollback: bool = False


@dataclass(frozen=True)
class Case:
    """A sequence of steps. The cases of a batch share a stack, and take each step together."""

    name: str
    batch: str
    steps: list[Step]
    outputs: dict[str, Any] = field(default_factory=dict)
    # Resources that never change, and that other cases of the batch may also use.
    fixtures: dict[str, Any] = field(default_factory=dict)
    # A scenario has its project to itself, observes every object, and continues after a failure.
    is_scenario: bool = False

    def resource_names(self) -> set[str]:
        """Returns the names of the case's own resources in all steps."""
        return {name for step in self.steps for name in step.resources or {}}

    def parameter_names(self) -> set[str]:
        """Returns the names of the template parameters that the case uses."""
        return set(re.findall(r'"get_param": "(\w+)"', json.dumps(asdict(self))))

    def digest(self) -> str:
        """Returns a key that changes whenever a recording of the case becomes outdated."""
        return hashlib.sha256(json.dumps(asdict(self), sort_keys=True).encode()).hexdigest()[:16]


def resource(kind: str, *depends_on: str, **properties: Any) -> dict[str, Any]:
    """Returns a resource definition. `kind` is a type name without the `OS::` prefix."""
    definition = {"type": f"OS::{kind}", "properties": properties}
    return {**definition, "depends_on": list(depends_on)} if depends_on else definition


def ref(name: str) -> dict[str, str]:
    """Returns a `get_resource` call."""
    return {"get_resource": name}


def param(name: str) -> dict[str, str]:
    """Returns a `get_param` call. `project.parameters` supplies the value."""
    return {"get_param": name}
