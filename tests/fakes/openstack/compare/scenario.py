"""Scenario definitions. A scenario is a list of calls that can reference earlier responses."""

import re
from dataclasses import dataclass
from typing import Any

# `{port.id}` expands to the `id` field in the response to the call named `port`.
REFERENCE = re.compile(r"\{([a-z0-9_]+(?:\.[^{}.]+)*)\}")


@dataclass(frozen=True)
class Call:
    """A request to a service. With `until`, polls until the object has that status or is `gone`."""

    name: str
    service: str
    method: str
    path: str
    body: Any = None
    version: str = ""
    user: str = "demo"
    until: str = ""


def resolve(value: Any, responses: dict[str, Any]) -> Any:
    """Resolves references in a value. A reference that spans a whole string keeps its type."""
    if isinstance(value, dict):
        return {resolve(key, responses): resolve(item, responses) for key, item in value.items()}
    if isinstance(value, list):
        return [resolve(item, responses) for item in value]
    if not isinstance(value, str):
        return value
    whole = REFERENCE.fullmatch(value)
    if whole:
        return lookup(whole[1], responses)
    return REFERENCE.sub(lambda match: str(lookup(match[1], responses)), value)


def lookup(reference: str, responses: dict[str, Any]) -> Any:
    """Returns the value of a reference. Numeric path segments index into lists."""
    first, *path = reference.split(".")
    value = responses[first]
    if isinstance(value, dict) and len(value) == 1 and path and path[0] not in value:
        value = next(iter(value.values()))
    for step in path:
        value = value[int(step)] if isinstance(value, list) else value[step]
    return value
