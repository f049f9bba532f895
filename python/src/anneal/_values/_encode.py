"""Converts values to their stored form. The form depends only on the value, so a wrong annotation cannot lose data."""

from __future__ import annotations

import collections
import dataclasses
import enum
import math
import re
from collections.abc import Mapping
from typing import Any

from ._codecs import CODECS_BY_TAG, codec_for, field_adapter, is_model, is_named_tuple, is_record, remember
from ._format import CLASS, MARKER, MAX_INTEGER, MIN_INTEGER, MODEL_FIELD, OBJECT, RECORD, TUPLE, UNSET, canonical, json_keys

#: Members cannot read JSON that is nested more than 126 levels deep, and they add a few levels of their own.
_MAX_DEPTH = 120
_SURROGATE = re.compile("[\ud800-\udfff]")


class UnsupportedValue(TypeError):
    """A value has a type that cannot be stored."""


class Encoder:
    """Encodes values. Subclasses can override `encode_object` to handle more types."""

    def encode(self, value: Any, depth: int = 0) -> Any:
        """Return the stored form of a value, which shares no mutable object with the value."""
        if depth > _MAX_DEPTH:
            raise TypeError(f"the value contains itself or is nested more than {_MAX_DEPTH} levels deep")
        cls = type(value)
        if value is None or cls is bool:
            return value
        if cls in (str, int, float):
            return value if _is_preserved(value) else {MARKER: cls.__name__, "value": CODECS_BY_TAG[cls.__name__].encode(value)}
        if cls is list:
            return [self.encode(item, depth + 1) for item in value]
        return self._mapping(value, depth + 1) if cls is dict else self.encode_object(value, depth + 1)

    def encode_object(self, value: Any, depth: int) -> Any:
        """Encode a value whose class is not one of the JSON types."""
        cls = type(value)
        codec = codec_for(cls)
        if codec and codec.tag == OBJECT:
            try:
                simpler = codec.encode(value)
            except Exception as error:
                raise TypeError(f"the encoder of {codec.cls.__qualname__} raised {type(error).__name__}: {error}") from error
            return {MARKER: OBJECT, CLASS: remember(codec.cls), "value": self.encode(simpler, depth)}
        # Earlier releases stored subclasses of the JSON types, such as `IntEnum`, as their base type.
        for base, convert in ((str, str.__str__), (int, int.__int__), (float, float.__float__)):
            if isinstance(value, base):
                return self.encode(convert(value), depth)  # type: ignore[arg-type]
        if isinstance(value, enum.Enum):
            return {MARKER: OBJECT, CLASS: remember(cls), "value": self.encode(value.value, depth)}
        if codec:
            return {MARKER: codec.tag, "value": self.encode(codec.encode(value), depth)}
        return self._record(value, depth) if is_record(cls) else self._collection(value, depth)

    def _collection(self, value: Any, depth: int) -> Any:
        if isinstance(value, Mapping):
            return self._mapping(value, depth)
        if isinstance(value, (set, frozenset)):
            # Sorted, because the iteration order differs between processes.
            members = sorted((_ENCODER.encode(item, depth + 1) for item in value), key=canonical)
            return {MARKER: "set" if isinstance(value, set) else "frozenset", "value": members}
        if isinstance(value, collections.deque):
            return {MARKER: "deque", "value": self.encode(list(value), depth), "maxlen": value.maxlen}
        if not isinstance(value, (list, tuple)):
            name = type(value).__name__
            raise UnsupportedValue(f"cannot store a value of type {name}: convert the value, or call anneal.register_type({name}, …)")
        items = [self.encode(item, depth) for item in value]
        if isinstance(value, tuple):
            items.append({MARKER: TUPLE, CLASS: remember(type(value))} if is_named_tuple(type(value)) else {MARKER: TUPLE})
        return items

    def _mapping(self, value: Mapping[Any, Any], depth: int) -> Any:
        keys = [_ENCODER.encode(key, depth + 1) for key in value]
        names = json_keys(keys)
        data = {name: self.encode(item, depth) for name, item in zip(names, value.values(), strict=True)}
        # Members sort the keys of objects.
        if keys != sorted(names):
            data[MARKER] = keys
        return data

    def _record(self, value: Any, depth: int) -> Any:
        cls = type(value)
        if is_model(cls):
            data = {name: self._model_field(value, name, depth) for name in cls.model_fields if name in vars(value)}
            extra = value.model_extra or {}
            if reserved := extra.keys() & {MARKER, CLASS, UNSET}:
                raise TypeError(f"cannot store {cls.__name__}: the field name {min(reserved)} is reserved")
            data |= {name: self.encode(item, depth) for name, item in extra.items()}
            if unset := sorted(data.keys() - value.model_fields_set):
                data[UNSET] = unset
        else:
            names = [field.name for field in dataclasses.fields(value) if hasattr(value, field.name)]
            data = {name: self.encode(getattr(value, name), depth) for name in names}
        return {**data, MARKER: RECORD, CLASS: remember(cls)}

    def _model_field(self, model: Any, name: str, depth: int) -> Any:
        value = vars(model)[name]
        try:
            return self.encode(value, depth)
        except UnsupportedValue as error:
            try:
                simpler = field_adapter(type(model), name).dump_python(value, mode="json", round_trip=True, by_alias=True)
            except (TypeError, ValueError, RuntimeError):
                raise error from None
            return {MARKER: MODEL_FIELD, CLASS: remember(type(model)), "name": name, "value": self.encode(simpler, depth + 1)}


def _is_preserved(value: str | float) -> bool:
    if isinstance(value, str):
        return value.isascii() or not _SURROGATE.search(value)
    return MIN_INTEGER <= value <= MAX_INTEGER if isinstance(value, int) else math.isfinite(value)


_ENCODER = Encoder()


def encode(value: Any) -> Any:
    """Return the stored form of a value, or raise `TypeError` if the value cannot be stored."""
    return _ENCODER.encode(value)
