"""Moves literals that contain a secret into hidden parameters, and back. This format is durable. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping

COPY_PREFIX = "secret_copy_"


def literals_in(value: Any, *, with_keys: bool = True) -> list[Any]:
    """Return the strings and numbers in a JSON value."""
    if isinstance(value, dict):
        value = [*(value if with_keys else ()), *value.values()]
    if isinstance(value, list):
        return [leaf for item in value for leaf in literals_in(item, with_keys=with_keys)]
    return [value] if isinstance(value, (str, int, float)) and not isinstance(value, bool) else []


def secrets_of(argument: Any) -> list[str]:
    """Return the strings to hide for a secret argument. Its keys are field names, such as `user`."""
    return list(map(str, literals_in(argument, with_keys=False)))


def contains_secret(value: Any, secrets: Collection[str]) -> bool:
    """Return whether one of `secrets` occurs in a JSON value."""
    return any(secret in str(literal) for literal in literals_in(value) for secret in secrets)


def hide_copies(resources: dict[str, Any], copies: Mapping[str | int, str]) -> dict[str, Any]:
    """Replace each literal in `copies` with a reference to its parameter."""

    def hide(value: Any) -> Any:
        # A single key names an intrinsic function.
        if isinstance(value, dict) and len(value) > 1 and (names := [copies[key] for key in value if key in copies]):
            renamed = {copies.get(key, key): item for key, item in value.items()}
            return {"map_replace": [renamed, {"keys": {name: {"get_param": name} for name in names}}]}
        return {"get_param": copies[value]} if isinstance(value, (str, int)) and value in copies else value

    return _rewrite_arguments(resources, hide) if copies else resources


def reveal_copies(resources: dict[str, Any], copies: Mapping[str | int, str]) -> dict[str, Any]:
    """Reverse `hide_copies`."""
    texts = {parameter: text for text, parameter in copies.items()}

    def reveal(value: Any) -> Any:
        match value:
            case {"get_param": str(parameter)} if len(value) == 1:
                return texts.get(parameter, value)
            case {"map_replace": [dict(renamed), _]} if any(key in texts for key in renamed):
                return {texts.get(key, key): item for key, item in renamed.items()}
        return value

    return _rewrite_arguments(resources, reveal) if copies else resources


def _rewrite_arguments(resources: dict[str, Any], rewrite: Callable[[Any], Any]) -> dict[str, Any]:
    """Apply `rewrite` to each part of each argument, innermost first."""

    def visit_entries(entries: dict[str, Any]) -> dict[str, Any]:
        return {key: visit(item) for key, item in entries.items()}

    def visit(value: Any) -> Any:
        if isinstance(value, dict) and value.keys() == {"get_attr"}:
            path = value["get_attr"]
            return {"get_attr": [*path[:2], *map(rewrite, path[2:])]}
        if isinstance(value, dict) and value.keys() != {"get_param"}:
            value = visit_entries(value)
        return list(map(visit, value)) if isinstance(value, list) else rewrite(value)

    return {
        name: {**item, "properties": visit_entries(item["properties"])} if item.get("properties") else item
        for name, item in resources.items()
    }
