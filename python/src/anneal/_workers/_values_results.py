"""Converts the results of steps to and from the attributes of resources."""

from __future__ import annotations

import contextlib
import json
import logging
import types
from typing import TYPE_CHECKING, Any

from anneal._values._codecs import is_secret_class
from anneal._values._decode import decode
from anneal._values._encode import encode
from anneal._values._format import (
    CLASS,
    MARKER,
    OBJECT,
    PlainIndex,
    canonical,
    is_equivalent,
    plain,
    select,
    split_sequence,
    tag_of,
    without_layout,
)
from anneal._values._signature import Stored
from anneal._wire import work

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from anneal._steps import Step

_MAX_RESULT_BYTES = 8 << 20
#: The attribute that holds the result with its markers, when `result` must be plain JSON for a template.
_TYPED_RESULT = "$anneal"


def stored_result(call: Any) -> Stored | None:
    """Return the result that the cluster has stored for a call's object, if any."""
    attributes = json.loads(call.known.attributes_json or "{}")
    data = attributes.get(_TYPED_RESULT, attributes.get("result"))
    return None if data is None else Stored(data)


def encode_result(
    step: Step[Any],
    call: Any,
    result: Any,
    *,
    paths: Iterable[tuple[Any, ...]] = (),
    partial: bool = False,
    find_plain_indexes: Callable[[], Iterable[tuple[Any, ...]]] = tuple,
) -> Any:
    """Return the message that stores a result. `paths` are the items that other steps are known to use.

    Raises:
        TypeError: The result has an unsupported type.
        ValueError: The result is too large.

    """
    if isinstance(result, Stored):
        if call.known.attributes_json:
            return _message(call.known.attributes_json)
        data = result.data
    else:
        data = encode(result)
    if partial and tag_of(data) and step.undo is None and step.result_hint is types.NoneType:
        raise TypeError(f"the step returns None and has no undo function to receive a {type(result).__name__}")
    if stored := stored_result(call):
        if _is_same_value(data, stored.data, step.result_hint):
            return _message(call.known.attributes_json)
        data = _keep_unchanged(data, stored.data)
    # `find_plain_indexes` may send a request to the cluster, so skip the call unless the result contains a tuple.
    for path in (*paths, *find_plain_indexes()) if _has_tuple(data) else ():
        # A missing item fails the step that uses it.
        with contextlib.suppress(LookupError):
            _prepare_path(data, path)
    data = _within_limit(data, call)
    # Expose the keys of a dictionary as attributes, so that templates can reference them by name.
    fields = plain(data)
    attributes = {**fields, "result": data} if isinstance(fields, dict) else {"result": data}
    if step.may_serve_template(call.resource) and fields != data:
        attributes |= {"result": fields, _TYPED_RESULT: data}
    return _message(json.dumps(attributes))


def _message(attributes_json: str) -> Any:
    """Return the message that stores the attributes. A pydantic secret anywhere in a result makes the whole result secret."""
    attributes = json.loads(attributes_json)
    return work.Made(attributes_json=attributes_json, secret=list(attributes) if _has_secret(attributes) else [])


def _has_secret(data: Any) -> bool:
    if isinstance(data, dict):
        return (tag_of(data) == OBJECT and is_secret_class(data.get(CLASS, ""))) or any(map(_has_secret, data.values()))
    return isinstance(data, list) and any(map(_has_secret, data))


def _has_tuple(data: Any) -> bool:
    if isinstance(data, dict):
        return any(map(_has_tuple, data.values()))
    return isinstance(data, list) and (split_sequence(data)[1] is not None or any(map(_has_tuple, data)))


def _prepare_path(data: Any, path: tuple[Any, ...]) -> None:
    """Remove the marker of each tuple in which `path` has a `PlainIndex`. Raise `LookupError` if an item is missing."""
    for part in path:
        if isinstance(part, PlainIndex) and isinstance(data, list):
            data[:] = split_sequence(data)[0]
        data = select(data, (part,))


def _within_limit(data: Any, call: Any) -> Any:
    if len(json.dumps(data)) <= _MAX_RESULT_BYTES:
        return data
    # Try again without markers before failing: the step has already run, and earlier releases accepted such a result.
    data = without_layout(data)
    if (size := len(json.dumps(data))) > _MAX_RESULT_BYTES:
        raise ValueError(f"the result is {size >> 20} MB, but the limit is 8 MB: store the data elsewhere and return a reference")
    logging.getLogger("anneal").warning("%s: to fit the result in 8 MB, its keys were sorted and its tuples became lists", call.resource)
    return data


def _is_same_value(data: Any, stored: Any, hint: Any) -> bool:
    """Return whether the stored result, read with the step's present annotation, equals the new result."""
    with contextlib.suppress(TypeError, ValueError):
        return is_equivalent(data, stored) or is_equivalent(data, encode(decode(stored, hint)))
    return False


def _keep_unchanged(data: Any, stored: Any) -> Any:
    """Reuse the stored form of every unchanged part, because a new form would replace the steps that use the part."""
    if not isinstance(data, (list, dict)):
        return data
    if is_equivalent(data, stored) or canonical(_as_released(data)) == canonical(stored):
        return stored
    if isinstance(data, dict) and isinstance(stored, dict):
        return {key: item if key == MARKER else _keep_unchanged(item, stored.get(key)) for key, item in data.items()}
    if isinstance(data, list) and isinstance(stored, list):
        items, (stored_items, stored_marker) = split_sequence(data)[0], split_sequence(stored)
        common = list(map(_keep_unchanged, items, stored_items))
        # A stored list stays a list, because a `PlainIndex` may refer to the list.
        return common + (data if stored_marker else items)[len(common) :]
    return data


def _as_released(data: Any) -> Any:
    """Return the form that earlier releases stored: keys became strings, and large integers became floats."""
    if isinstance(data, list):
        return [_as_released(item) for item in split_sequence(data)[0]]
    if tag_of(data) == "int":
        with contextlib.suppress(OverflowError):
            return float(decode(data))
    if isinstance(data, dict) and not tag_of(data):
        return {key: _as_released(item) for key, item in data.items() if key != MARKER}
    return data
