"""Applies the annotations of a step's functions to arguments and results."""

from __future__ import annotations

import contextlib
import enum
import functools
import inspect
import math
from typing import TYPE_CHECKING, Any, NamedTuple

from ._codecs import is_record, remember
from ._decode import decode
from ._encode import encode
from ._format import tag_of
from ._hints import resolve, returned_hint, scan

if TYPE_CHECKING:
    from collections.abc import Callable


class Stored(NamedTuple):
    """A stored result, which is decoded only if a function receives it."""

    data: Any


class Signature:
    """The parameters and resolved annotations of a function. Stored data may refer to every class that they mention."""

    def __init__(self, function: Callable[..., Any]) -> None:
        """Resolve the annotations with the names that are defined now."""
        signature = inspect.signature(function)
        while isinstance(function, functools.partial):
            function = function.func
        function = inspect.unwrap(function)
        names = dict(getattr(function, "__globals__", {}))
        for name, cell in (
            zip(function.__code__.co_freevars, function.__closure__ or (), strict=True) if inspect.isfunction(function) else ()
        ):
            with contextlib.suppress(ValueError):
                names[name] = cell.cell_contents
        prefix = f"{getattr(function, '__module__', '')}.{getattr(function, '__qualname__', '').rpartition('.')[0]}."
        self.parameters = tuple(signature.parameters.values())
        self.hints = {param.name: resolve(param.annotation, names, prefix) for param in self.parameters if param.name != "ctx"}
        self.result = returned_hint(resolve(signature.return_annotation, names, prefix), function)
        self._other = next((self.hints[param.name] for param in self.parameters if param.kind == param.VAR_KEYWORD), Any)
        # A function without annotations can return the classes of its module.
        for item in names.values():
            if issubclass(type(item), type) and (is_record(item) or issubclass(item, (enum.Enum, tuple))):
                remember(item)
        for hint in (*self.hints.values(), self.result):
            scan(hint)

    def hint(self, name: str) -> Any:
        """Return the annotation of an argument, which may be collected by `**kwargs`."""
        return self.hints.get(name, self._other)


def to_number(data: Any, cls: type[Any]) -> Any:
    """Convert the argument of a required `int` or `float` parameter by the rules that members apply to properties."""
    if data is None or type(data) in (int, cls) or tag_of(data) in ("int", cls.__name__):
        return decode(data)
    if isinstance(data, str) or (isinstance(data, float) and data.is_integer()):
        with contextlib.suppress(ValueError, OverflowError):
            if math.isfinite(number := cls(data)):
                return number
    raise ValueError(f"expected {'an integer' if cls is int else 'a number'}, found {tag_of(data) or type(data).__name__}")


def coerce_literal(data: Any, cls: Any) -> Any:
    """Convert a literal as a member does when it compiles a number property. Earlier releases stored the converted value."""
    if cls is int and isinstance(data, (bool, float)):
        return encode(int(data))
    if cls in (int, float) and isinstance(data, str):
        for candidate in (int, cls):
            with contextlib.suppress(ValueError):
                return encode(to_number(data, candidate))
    return data
