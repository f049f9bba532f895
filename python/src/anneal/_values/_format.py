"""The stored form of values: JSON, with markers for the details that a member would not preserve.

This format is durable. Containers keep their JSON shape, so that `get_attr` can select their items:

    (1, 2)              [1, 2, {"$anneal": "tuple"}]
    {"z": 1, 2: 3}      {"z": 1, "2": 3, "$anneal": ["z", 2]}
    Server(id=1)        {"id": 1, "$anneal": "record", "$class": "shop.Server"}
    date(2030, 1, 2)    {"$anneal": "date", "value": "2030-01-02"}

In this package, "data" is a stored form and "value" is a Python object.
"""

from __future__ import annotations

import json
from typing import Any

MARKER = "$anneal"
CLASS = "$class"
#: The fields of a pydantic model that hold their default because the caller did not set them.
UNSET = "$unset"
TUPLE = "tuple"
RECORD = "record"
#: The tag of enum members and of instances of registered classes.
OBJECT = "object"
#: The tag of a model field that pydantic serialized.
MODEL_FIELD = "field"
#: The integers that a member stores exactly.
MIN_INTEGER, MAX_INTEGER = -(1 << 63), (1 << 64) - 1


class PlainIndex(int):
    """A negative index that an earlier release stored in a reference.

    A stored tuple now ends with a marker, which such an index would count as an item. The referenced tuple must
    therefore be stored without its marker.
    """

    def __eq__(self, other: object) -> bool:
        """Compare unequal to an `int` of the same value, so that a set of paths keeps both kinds of index."""
        return isinstance(other, PlainIndex) and int(self) == int(other)

    __hash__ = int.__hash__


def tag_of(data: Any) -> str | None:
    """Return the name of the type that the data is marked with, or None for scalars, lists and dictionaries."""
    tag = data.get(MARKER) if isinstance(data, dict) else None
    return tag if isinstance(tag, str) else None


def split_sequence(data: list[Any]) -> tuple[list[Any], dict[str, Any] | None]:
    """Return the items of a stored list or tuple, and the marker of a tuple."""
    return (data[:-1], data[-1]) if data and tag_of(data[-1]) == TUPLE else (data, None)


def entries(data: dict[str, Any]) -> dict[str, Any]:
    """Return the entries of a stored dictionary or record without markers."""
    markers = (MARKER, CLASS, UNSET) if tag_of(data) == RECORD else (MARKER,)
    return {key: item for key, item in data.items() if key not in markers}


def json_key(key: Any) -> str:
    """Return the JSON key for the stored form of a dictionary key."""
    key = plain(key)
    if not isinstance(key, str):
        return canonical(key)
    return f"{key}$" if key.startswith(MARKER) else key


def json_keys(keys: list[Any]) -> list[str]:
    """Return a distinct JSON key for each key. In a collision, as between `1` and `"1"`, the string keeps its name."""
    taken = {json_key(key) for key in keys if isinstance(key, str)}
    names = []
    for key in keys:
        name = json_key(key)
        while not isinstance(key, str) and name in taken:
            name += "~"
        taken.add(name)
        names.append(name)
    return names


def canonical(data: Any) -> str:
    """Serialize data for comparison. Unlike `==`, the string distinguishes `1`, `1.0` and `True`."""
    return json.dumps(data, sort_keys=True)


def plain(data: Any) -> Any:
    """Remove all markers, for readers other than this package."""
    if isinstance(data, list):
        return [plain(item) for item in split_sequence(data)[0]]
    if not isinstance(data, dict):
        return data
    if tag_of(data) not in (None, RECORD):
        return plain(data.get("value"))
    return {key: plain(item) for key, item in entries(data).items()}


def without_layout(data: Any, *, keep_classes: bool = True) -> Any:
    """Remove the markers of tuples and key order, which earlier releases did not write."""
    if isinstance(data, list):
        return [without_layout(item, keep_classes=keep_classes) for item in split_sequence(data)[0]]
    if not isinstance(data, dict):
        return data
    dropped = (MARKER, CLASS, UNSET) if tag_of(data) and not keep_classes else (MARKER,)
    stripped = {key: without_layout(item, keep_classes=keep_classes) for key, item in data.items() if key not in dropped}
    marker = data.get(MARKER)
    if isinstance(marker, str):
        stripped[MARKER] = marker
    elif isinstance(marker, list) and any(key != json_key(key) for key in marker):
        stripped[MARKER] = marker if keep_classes else sorted(canonical(without_layout(key, keep_classes=False)) for key in marker)
    return stripped


def is_equivalent(left: Any, right: Any) -> bool:
    """Return whether two stored values differ at most in key order, tuples versus lists, and the names of classes."""
    return canonical(without_layout(left, keep_classes=False)) == canonical(without_layout(right, keep_classes=False))


def select(data: Any, path: tuple[Any, ...]) -> Any:
    """Return the data that `get_attr` selects with a path, or raise `KeyError` or `IndexError`."""
    for part in path:
        if isinstance(data, dict) and tag_of(data) in (None, RECORD):
            keys = data[MARKER] if isinstance(data.get(MARKER), list) else ()
            if isinstance(part, int) and part in keys and str(part) in keys:
                raise KeyError(f"{part!r}, but the result also has the key '{part}': use the whole result instead")
            if str(part) not in data:
                raise KeyError(f"{part!r}, but the result has only the keys {', '.join(entries(data))}")
            data = data[str(part)]
            continue
        try:
            data = (split_sequence(data)[0] if isinstance(data, list) else data)[part]
        except (LookupError, TypeError):
            raise IndexError(f"{part!r}, but the result is {plain(data)!r:.60}") from None
    return data
