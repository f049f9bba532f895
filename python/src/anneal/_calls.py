"""Step calls, references to their results, and the template representation of both."""

from __future__ import annotations

import hashlib
import math
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ._steps import Step

_MAX_NAME_LENGTH = 100
PARAMETER_TYPES = {str: "string", int: "number", float: "number", bool: "boolean", dict: "json", list: "json", tuple: "json"}


class Call:
    """An invocation of a step in a flow, with its arguments."""

    def __init__(self, step: Step[Any], explicit_name: str | None, arguments: dict[str, Any]) -> None:
        """Record the step, the name set with `Step.named` (if any) and the arguments."""
        self.step = step
        self.explicit_name = explicit_name
        self.arguments = arguments
        self.name = explicit_name or ""
        # Cached, because each label in a long chain of steps contains the label of the previous step.
        self.short_label = self.label()

    def is_hidden(self, argument: str) -> bool:
        """Return whether an argument is passed as a hidden parameter instead of appearing in the template.

        An argument that references another step's result is never hidden, because it has no value yet.
        """
        value = self.arguments[argument]
        return argument in self.step.secret and type(value) in PARAMETER_TYPES and next(results_in(value), None) is None

    def parameter(self, argument: str) -> str:
        """Return the name of the hidden parameter that holds a secret argument."""
        return f"secret_{hashlib.sha256(f'{self.name}/{argument}'.encode()).hexdigest()[:12]}"

    def properties(self) -> dict[str, Any]:
        """Return the arguments as template properties."""
        return {
            name: {"get_param": self.parameter(name)} if self.is_hidden(name) else to_template(value)
            for name, value in self.arguments.items()
        }

    def label(self, max_arguments: int | None = 1) -> str:
        """Return a label built from the first `max_arguments` non-secret arguments, which usually identify the object."""
        shown = [value for name, value in self.arguments.items() if name not in self.step.secret][:max_arguments]
        arguments = [
            f"{item.call.short_label}{''.join(f'.{part}' for part in item.path)}" if isinstance(item, Result) else str(item)
            for item in shown
        ]
        text = f"{self.step.function.__name__}({', '.join(arguments)})"
        sanitized = "".join(char if char.isprintable() and char != "/" else "_" for char in text)
        if sanitized == text and len(text) <= _MAX_NAME_LENGTH:
            return text
        return f"{sanitized[:_MAX_NAME_LENGTH]}~{hashlib.sha256(text.encode()).hexdigest()[:6]}"


class Result:
    """A reference to the future result of a step.

    Pass the reference, or an item of it, to other steps. `flow.wait()[result]` returns the value.
    """

    def __init__(self, call: Call, path: tuple[str | int, ...] = ()) -> None:
        """Create a reference to the result of `call`, or to the item at `path` within that result."""
        self.call = call
        self.path = path

    @property
    def name(self) -> str:
        """The name of the step, which is final once the flow's template has been built."""
        return self.call.name or self.call.short_label

    def __getitem__(self, key: str | int) -> Result:
        """Return a reference to an item of the result."""
        return Result(self.call, (*self.path, key))

    def __iter__(self) -> Iterator[Any]:
        """Raise `TypeError`, because the number of items is not known yet."""
        raise TypeError(f"the result of {self.name} is not known yet: pass it to a step, or access its items by key")

    def __bool__(self) -> bool:
        """Raise `TypeError`, because the value is not known yet."""
        raise TypeError(f"the result of {self.name} is not known yet: test it inside a step")

    def __eq__(self, other: object) -> bool:
        """Compare two references. Comparing with a plain value raises `TypeError`."""
        if isinstance(other, Result):
            return self.call is other.call and self.path == other.path
        raise TypeError(f"the result of {self.name} is not known yet: compare it inside a step")

    def __hash__(self) -> int:
        """Hash the identity of the call and the path."""
        return hash((id(self.call), self.path))

    def __str__(self) -> str:
        """Raise `TypeError`, because the string would not contain the value."""
        raise TypeError(f"the result of {self.name} is not known yet: build the string inside a step")

    def __format__(self, spec: str) -> str:
        """Raise `TypeError`, like `__str__`."""
        return str(self)

    def __repr__(self) -> str:
        """Show the step name and the path."""
        return f"<result of {self.name}{''.join(f'[{part!r}]' for part in self.path)}>"


def to_template(value: Any) -> Any:
    """Convert a value to template syntax, escaping data that could be mistaken for an intrinsic function."""
    if isinstance(value, Result):
        return {"get_attr": [value.name, "result", *value.path]}
    if isinstance(value, Mapping):
        if any(not isinstance(key, str) for key in value):
            raise TypeError(f"mapping keys must be strings: {value!r}")
        items = {key: to_template(item) for key, item in value.items()}
        if len(items) != 1:
            return items
        # A mapping with a single key would be parsed as an intrinsic function.
        ((key, item),) = items.items()
        return {"map_replace": [{"key-0": item}, {"keys": {"key-0": key}}]}
    if isinstance(value, (list, tuple)):
        return [to_template(item) for item in value]
    if isinstance(value, float) and not math.isfinite(value):
        raise TypeError(f"{value} cannot be represented in JSON")
    if value is None or isinstance(value, (str, int, float, bool)):
        return value
    raise TypeError(f"cannot pass {type(value).__name__} to a step: arguments and results must be JSON-serializable")


def snapshot(value: Any) -> Any:
    """Deep-copy containers, because the caller may mutate a list or dictionary before the flow starts."""
    if isinstance(value, Mapping):
        return {key: snapshot(item) for key, item in value.items()}
    if isinstance(value, list):
        return [snapshot(item) for item in value]
    return tuple(map(snapshot, value)) if isinstance(value, tuple) else value


def results_in(value: Any) -> Iterator[Result]:
    """Yield every `Result` nested in a value."""
    if isinstance(value, Result):
        yield value
    elif isinstance(value, (Mapping, list, tuple)):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from results_in(item)
