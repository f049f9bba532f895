"""Converts stored values and references to template expressions, and back."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from ._format import MARKER, TUPLE, PlainIndex, canonical, plain, select

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator


def to_template(data: Any) -> Any:
    """Convert a stored value, which may contain `Result` references, to template syntax."""
    if data is None or isinstance(data, (str, int, float)):
        return data
    if isinstance(data, (list, tuple)):
        return [to_template(item) for item in data]
    if not isinstance(data, dict):
        return _reference(data.call.name or data.call.short_label, data.path)
    items = {key: to_template(item) for key, item in data.items()}
    if len(items) != 1:
        return items
    # A mapping with a single key would be parsed as an intrinsic function.
    ((key, item),) = items.items()
    return {"map_replace": [{"key-0": item}, {"keys": {"key-0": key}}]}


def _reference(name: str, path: tuple[Any, ...]) -> Any:
    parts: list[Any] = [name, "result"]
    for part in path:
        if isinstance(part, int) and part < 0:
            # An index from the end must skip the marker, if the result turns out to be a tuple.
            is_tuple = {"contains": [TUPLE, [{"get_attr": [*parts, -1, MARKER]}]]}
            expression = "$.data.index - switch($.data.is_tuple => 1, true => 0)"
            parts.append({"yaql": {"expression": expression, "data": {"index": int(part), "is_tuple": is_tuple}}})
        else:
            parts.append(part)
    return {"get_attr": parts}


def from_template(expression: Any) -> Any:
    """Reverse `to_template`. A reference becomes a dictionary with its path, which is useful only for comparison."""
    if isinstance(expression, list):
        return [from_template(item) for item in expression]
    if not isinstance(expression, dict):
        return expression
    if len(expression) == 1:
        match expression:
            case {"map_replace": [{"key-0": item}, {"keys": {"key-0": key}}]}:
                return {key: from_template(item)}
            case {"yaql": {"data": {"index": index}}}:
                return index
            case {"get_attr": path}:
                return {f"{MARKER} reference": from_template(path)}
    return {key: from_template(item) for key, item in expression.items()}


def evaluate(expression: Any, result_of: Callable[[str], Any]) -> Any:
    """Return the stored value of an expression, or raise `LookupError`."""

    def resolve(data: Any) -> Any:
        if isinstance(data, list):
            return list(map(resolve, data))
        if not isinstance(data, dict):
            return data
        if path := data.get(f"{MARKER} reference"):
            return select(result_of(path[0]), tuple(path[2:]))
        return {key: resolve(item) for key, item in data.items()}

    return resolve(from_template(expression))


def item_references(properties: dict[str, Any] | None) -> Iterator[tuple[str, tuple[Any, ...]]]:
    """Yield the step and the path of each reference to a result. The path is empty for a whole result."""
    pending = [from_template(expression) for expression in (properties or {}).values()]
    while pending:
        data = pending.pop()
        if isinstance(data, dict) and (path := data.get(f"{MARKER} reference")):
            if path[1:2] == ["result"]:
                yield path[0], tuple(path[2:])
        elif isinstance(data, (dict, list)):
            pending.extend(data.values() if isinstance(data, dict) else data)


def with_plain_indexes(path: Iterable[Any]) -> tuple[Any, ...]:
    """Mark the negative indexes of a path as written by an earlier release."""
    return tuple(PlainIndex(part) if isinstance(part, int) and part < 0 else part for part in path)


def plain_index_references(expression: Any) -> Iterator[tuple[str, tuple[Any, ...]]]:
    """Yield the step and path of each reference that has a negative index in the form that earlier releases wrote."""
    match expression:
        case {"get_attr": [str(step), "result", *parts]} if len(expression) == 1:
            path = with_plain_indexes(parts)
            if any(isinstance(part, PlainIndex) for part in path):
                yield step, path
        case dict():
            yield from plain_index_references(list(expression.values()))
        case list():
            for item in expression:
                yield from plain_index_references(item)


def fingerprint(expression: Any) -> str:
    """Return a string that identifies an argument across runs, regardless of its markers."""
    return canonical(plain(from_template(expression)))
