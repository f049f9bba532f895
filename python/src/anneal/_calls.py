"""Calls of steps, what they will give, and how both are written in a template."""

from __future__ import annotations

import hashlib
import math
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ._steps import Step

_LONGEST_NAME = 100
TYPES = {str: "string", int: "number", float: "number", bool: "boolean", dict: "json", list: "json", tuple: "json"}


class Call:
    """A step of a flow, with its arguments."""

    def __init__(self, step: Step[Any], given: str | None, arguments: dict[str, Any]) -> None:
        """Take what was called."""
        self.step = step
        self.given = given
        self.arguments = arguments
        self.name = given or ""
        # Kept: in a long row of steps each label has that of the one before in it.
        self.short = self.label()

    def hides(self, argument: str) -> bool:
        """Say whether an argument is kept out of the template. What refers to other steps has no value yet."""
        value = self.arguments[argument]
        return argument in self.step.secret and type(value) in TYPES and next(results_in(value), None) is None

    def parameter(self, argument: str) -> str:
        """Name the parameter that has a secret argument."""
        return f"secret_{hashlib.sha256(f'{self.name}/{argument}'.encode()).hexdigest()[:12]}"

    def properties(self) -> dict[str, Any]:
        """Write its arguments as a template has them."""
        return {name: {"get_param": self.parameter(name)} if self.hides(name) else written(value) for name, value in self.arguments.items()}

    def label(self, most: int | None = 1) -> str:
        """Say which call it is, by what it was first given: that names things, as a rule."""
        shown = [value for name, value in self.arguments.items() if name not in self.step.secret][:most]
        texts = [f"{it.call.short}{''.join(f'.{part}' for part in it.path)}" if isinstance(it, Result) else str(it) for it in shown]
        text = f"{self.step.function.__name__}({', '.join(texts)})"
        plain = "".join(letter if letter.isprintable() and letter != "/" else "_" for letter in text)
        if plain == text and len(text) <= _LONGEST_NAME:
            return text
        return f"{plain[:_LONGEST_NAME]}~{hashlib.sha256(text.encode()).hexdigest()[:6]}"


class Result:
    """What a step will give. Pass it, or a part of it, to other steps; `flow.wait()[it]` is its value."""

    def __init__(self, call: Call, path: tuple[str | int, ...] = ()) -> None:
        """Refer to this step."""
        self.call = call
        self.path = path

    @property
    def name(self) -> str:
        """The step's name, once the flow is written."""
        return self.call.name or self.call.short

    def __getitem__(self, key: str | int) -> Result:
        """Refer to a part of it."""
        return Result(self.call, (*self.path, key))

    def __iter__(self) -> Iterator[Any]:
        """Refuse: nobody knows yet how many there are."""
        raise TypeError(f"what {self.name} gives is not known yet: pass it to a step, or take parts of it by their keys")

    def __bool__(self) -> bool:
        """Refuse, likewise."""
        raise TypeError(f"what {self.name} gives is not known yet: decide on it within a step")

    def __eq__(self, other: object) -> bool:
        """Refuse, likewise."""
        if isinstance(other, Result):
            return self.call is other.call and self.path == other.path
        raise TypeError(f"what {self.name} gives is not known yet: compare it within a step")

    def __hash__(self) -> int:
        """Tell it from others."""
        return hash((id(self.call), self.path))

    def __str__(self) -> str:
        """Refuse: the text would have no value in it."""
        raise TypeError(f"what {self.name} gives is not known yet: put texts together within a step")

    def __format__(self, spec: str) -> str:
        """Refuse, likewise."""
        return str(self)

    def __repr__(self) -> str:
        """Name the step."""
        return f"<result of {self.name}{''.join(f'[{part!r}]' for part in self.path)}>"


def written(value: Any) -> Any:
    """Write a value so that the template says just that, whatever it looks like."""
    if isinstance(value, Result):
        return {"get_attr": [value.name, "result", *value.path]}
    if isinstance(value, Mapping):
        if any(not isinstance(key, str) for key in value):
            raise TypeError(f"keys are texts, and {value!r} has others")
        items = {key: written(item) for key, item in value.items()}
        if len(items) != 1:
            return items
        # With one key it could be taken for a function.
        ((key, item),) = items.items()
        return {"map_replace": [{"key-0": item}, {"keys": {"key-0": key}}]}
    if isinstance(value, (list, tuple)):
        return [written(item) for item in value]
    if isinstance(value, float) and not math.isfinite(value):
        raise TypeError(f"JSON has no word for {value}")
    if value is None or isinstance(value, (str, int, float, bool)):
        return value
    raise TypeError(f"{type(value).__name__} can't be given to a step: what steps take and give is what JSON can say")


def copied(value: Any) -> Any:
    """Keep a value as it is now: a loop may change its list or dictionary before the flow starts."""
    if isinstance(value, Mapping):
        return {key: copied(item) for key, item in value.items()}
    if isinstance(value, list):
        return [copied(item) for item in value]
    return tuple(map(copied, value)) if isinstance(value, tuple) else value


def results_in(value: Any) -> Iterator[Result]:
    """Go through the results of other steps that are in it."""
    if isinstance(value, Result):
        yield value
    elif isinstance(value, (Mapping, list, tuple)):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from results_in(item)
