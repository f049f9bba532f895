"""Moves literals that contain a secret into hidden parameters, and back. This format is durable. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping

COPY_PREFIX = "secret_copy_"


def literals_in(value: Any) -> list[Any]:
    """Return the strings and numbers in a JSON value."""
    if isinstance(value, (dict, list)):
        return [leaf for item in (value.values() if isinstance(value, dict) else value) for leaf in literals_in(item)]
    return [value] if isinstance(value, (str, int, float)) and not isinstance(value, bool) else []


def strings_in(value: Any) -> list[str]:
    """Return the strings and numbers in a JSON value, as strings."""
    return list(map(str, literals_in(value)))


def contains_secret(value: Any, secrets: Collection[str]) -> bool:
    """Return whether one of `secrets` occurs in a JSON value."""
    return any(secret in text for text in strings_in(value) for secret in secrets)


def hide_copies(resources: dict[str, Any], copies: Mapping[str | int, str]) -> dict[str, Any]:
    """Replace each literal in `copies` with a reference to its parameter."""

    def hide(leaf: Any) -> Any:
        return {"get_param": copies[leaf]} if isinstance(leaf, (str, int)) and leaf in copies else leaf

    return _replace_leaves(resources, hide) if copies else resources


def reveal_copies(resources: dict[str, Any], copies: Mapping[str | int, str]) -> dict[str, Any]:
    """Reverse `hide_copies`."""
    texts = {parameter: text for text, parameter in copies.items()}

    def reveal(leaf: Any) -> Any:
        return texts.get(str(leaf.get("get_param")), leaf) if isinstance(leaf, dict) else leaf

    return _replace_leaves(resources, reveal) if copies else resources


def _replace_leaves(resources: dict[str, Any], replace: Callable[[Any], Any]) -> dict[str, Any]:
    def visit(value: Any) -> Any:
        if isinstance(value, dict) and value.keys() not in ({"get_param"}, {"get_attr"}):
            return {key: visit(item) for key, item in value.items()}
        return list(map(visit, value)) if isinstance(value, list) else replace(value)

    return {name: {**item, "properties": visit(item["properties"])} if "properties" in item else item for name, item in resources.items()}
