"""Restores values from their stored form.

Marked data states its own type. Plain JSON, which templates, other languages and earlier releases write, is converted
according to the annotation. Error messages omit the data, which may be secret.
"""

from __future__ import annotations

import collections
import contextlib
import copy
import dataclasses
import enum
import json
import typing
from collections.abc import Iterator, Mapping
from typing import Any

from ._codecs import CODECS_BY_TAG, KNOWN_CLASSES, class_name, codec_for, field_adapter, is_model, is_named_tuple, is_record
from ._format import CLASS, MARKER, MODEL_FIELD, OBJECT, RECORD, UNSET, entries, json_keys, plain, split_sequence, tag_of
from ._hints import alternatives, field_hints, is_subclass, is_typed_dict, item_hint, split, without_none

_SETS = {"set": set, "frozenset": frozenset}


class DecodeError(ValueError):
    """Data does not match its annotation."""


class UnknownClass(DecodeError):
    """Data refers to a class that this program has not annotated or registered."""


@dataclasses.dataclass(frozen=True)
class _Decoder:
    #: Whether to reject JSON of the wrong type, such as a string for `int`.
    strict: bool = False

    def decode(self, data: Any, hint: Any) -> Any:
        if (hint is Any or hint is type(data)) and not isinstance(data, (list, dict)):
            return data
        cls, arguments = split(hint)
        if cls is typing.Union:
            return self._union(data, hint)
        if cls is typing.Literal:
            return self._literal(data, arguments)
        try:
            value = self._marked(data, hint) if tag_of(data) else self._unmarked(data, hint)
        except DecodeError:
            raise
        except Exception as error:
            raise DecodeError(f"cannot restore a value of type {cls.__name__}: {_describe(error)}") from error
        if self.strict and not _is_instance(value, cls):
            raise DecodeError(f"expected {cls.__name__}, found {type(value).__name__}")
        return value

    def _literal(self, data: Any, choices: tuple[Any, ...]) -> Any:
        value = self.decode(data, Any)
        for choice in choices:
            if value in (choice, getattr(choice, "value", choice)) and (type(value) is type(choice) or isinstance(choice, enum.Enum)):
                return choice
        if self.strict:
            raise DecodeError(f"expected one of {', '.join(map(repr, choices))}")
        return value

    def _union(self, data: Any, hint: Any) -> Any:
        members = alternatives(hint)
        if data is not None and (member := without_none(hint)) is not hint:
            return self.decode(data, member)
        # Prefer the union member that needs no conversion, so that a string stays a string in `Path | str`.
        with contextlib.suppress(DecodeError):
            value = _LENIENT.decode(data, Any)
            members.sort(key=lambda member: not _describes(member, value))
        for member in members:
            with contextlib.suppress(DecodeError):
                return _STRICT.decode(data, member)
        if self.strict:
            raise DecodeError(f"expected {hint}")
        return self.decode(data, Any)

    def _marked(self, data: dict[str, Any], hint: Any) -> Any:
        tag = data[MARKER]
        if codec := CODECS_BY_TAG.get(tag):
            return codec.decode(self.decode(data["value"], Any))
        if tag in _SETS or tag == "deque":
            items = [self.decode(item, item_hint(hint, 0)) for item in data["value"]]
            return _SETS[tag](items) if tag in _SETS else collections.deque(items, data.get("maxlen"))
        if tag not in (RECORD, OBJECT, MODEL_FIELD):
            raise DecodeError(f"unknown value format {tag!r}: upgrade the anneal package")
        annotated, arguments = split(hint)
        cls = _find_class(data[CLASS], annotated)
        if tag == MODEL_FIELD and cls:
            return field_adapter(cls, data["name"]).validate_json(json.dumps(plain(data["value"])))
        if tag == RECORD and cls and is_record(cls):
            return self._record(data, cls, arguments if cls is annotated else ())
        if tag == OBJECT and cls and (codec_for(cls) or issubclass(cls, enum.Enum)):
            return self._converted(data["value"], cls)
        if tag == RECORD and issubclass(annotated, Mapping):
            return self.decode(entries(data), hint)
        raise UnknownClass(f"the value has the class {data[CLASS]}, which no step mentions: add the class to the step's annotations")

    def _converted(self, data: Any, cls: type[Any]) -> Any:
        """Restore an enum member, or an instance of a class that has a codec."""
        codec, value = codec_for(cls), self.decode(data, Any)
        return codec.decode(value) if codec and (codec.tag == OBJECT or not issubclass(cls, enum.Enum)) else cls(value)

    def _unmarked(self, data: Any, hint: Any) -> Any:
        cls, arguments = split(hint)
        if data is not None and cls is not object:
            if codec_for(cls) or issubclass(cls, enum.Enum):
                return self._converted(data, cls)
            if is_model(cls):
                return cls.model_validate(self.decode(data, Any), strict=False)
            if is_record(cls):
                return _STRICT._record(data, cls, arguments)
        if isinstance(data, list):
            return self._sequence(data, hint)
        if isinstance(data, dict):
            return self._mapping(data, hint)
        return cls(data) if data is not None and cls is not bool and issubclass(cls, type(data)) else data

    def _sequence(self, data: list[Any], hint: Any) -> Any:
        cls, arguments = split(hint)
        items, marker = split_sequence(data)
        named = _find_class(marker[CLASS], cls) if marker and CLASS in marker else None
        if named and named is not cls and is_named_tuple(named):
            cls = hint = named
        if issubclass(cls, tuple):
            if self.strict and cls is tuple and arguments and ... not in arguments and len(items) != len(arguments):
                raise DecodeError(f"expected {len(arguments)} items, found {len(items)}")
            values = [self.decode(item, item_hint(hint, index)) for index, item in enumerate(items)]
            return cls(*values) if is_named_tuple(cls) else cls(values)
        element = item_hint(hint, 0)
        values = [self.decode(item, element) for item in items]
        if issubclass(cls, (list, set, frozenset, collections.deque)):
            return cls(values)
        return tuple(values) if marker else values

    def _mapping(self, data: dict[str, Any], hint: Any) -> Any:
        cls, arguments = split(hint)
        items = entries(data)
        stored_keys = data.get(MARKER, [])
        keys = {name: key for name, key in zip(json_keys(stored_keys), stored_keys, strict=True) if name in items}
        keys |= {name: name for name in items if name not in keys}
        key_hint = arguments[0] if arguments and not is_typed_dict(cls) else Any
        values = {self._key(key, key_hint): self._field(items[name], item_hint(hint, name), cls, name) for name, key in keys.items()}
        if len(values) < len(items):
            raise DecodeError("two keys are equal after conversion to the annotated type")
        if is_typed_dict(cls):
            if self.strict and (missing := _required_keys(cls) - values.keys()):
                raise DecodeError(f"{cls.__name__} lacks the key {min(missing)!r}")
            return values
        if cls is collections.defaultdict:
            return cls(None, values)
        return cls(values) if issubclass(cls, dict) and cls is not dict else values

    def _key(self, data: Any, hint: Any) -> Any:
        if isinstance(data, str) and is_subclass(split(hint)[0], (int, float)):
            with contextlib.suppress(ValueError):
                return _STRICT.decode(json.loads(data), hint)
        return self.decode(data, hint)

    def _field(self, data: Any, hint: Any, cls: type[Any], name: str) -> Any:
        try:
            return self.decode(data, hint)
        except DecodeError as error:
            if name not in field_hints(cls):
                raise
            raise type(error)(f"{cls.__name__}.{name}: {error}") from error.__cause__

    def _record(self, data: Any, cls: type[Any], arguments: tuple[Any, ...]) -> Any:
        if not isinstance(data, dict):
            raise DecodeError(f"expected {cls.__name__}, found {type(data).__name__}")
        hints, items, is_marked = field_hints(cls, arguments), entries(data), tag_of(data) == RECORD
        if not is_marked and (unknown := items.keys() - hints.keys()):
            raise DecodeError(f"{cls.__name__} has no field {min(unknown)!r}")
        if missing := _required_fields(cls) - items.keys():
            raise DecodeError(f"the value lacks the field {cls.__name__}.{min(missing)}, which has no default")
        keeps_extra = is_model(cls) and cls.model_config.get("extra") == "allow"
        values = {name: self._field(item, hints.get(name, Any), cls, name) for name, item in items.items() if name in hints or keeps_extra}
        if is_model(cls):
            # Validators already ran on these values, and a second run could change them.
            return cls.model_construct(_fields_set=values.keys() - data.get(UNSET, ()), **values)
        return _build_dataclass(cls, values, is_marked=is_marked)


def _build_dataclass(cls: type[Any], values: dict[str, Any], *, is_marked: bool) -> Any:
    """Run the constructor, which sets defaults and derived attributes, and then restore the stored fields."""
    arguments = {field.name: values[field.name] for field in dataclasses.fields(cls) if field.init and field.name in values}
    try:
        instance = cls(**(copy.deepcopy(arguments) if hasattr(cls, "__post_init__") else arguments))
    except Exception:
        # A constructor may need an `InitVar`, or reject the fields that it has converted itself.
        if not is_marked:
            raise
        instance = object.__new__(cls)
    for name, value in values.items():
        if is_marked or name not in arguments:
            object.__setattr__(instance, name, value)
    return instance


def _required_fields(cls: type[Any]) -> set[str]:
    if is_model(cls):
        return {name for name, field in cls.model_fields.items() if field.is_required()}
    fields = [field for field in dataclasses.fields(cls) if field.init]
    return {field.name for field in fields if field.default is dataclasses.MISSING and field.default_factory is dataclasses.MISSING}


def _required_keys(cls: type[Any]) -> set[str]:
    # `__required_keys__` overlooks `NotRequired` in annotations that are strings.
    return {key for key in cls.__required_keys__ if "NotRequired[" not in str(cls.__annotations__[key])}


def _subclasses(cls: type[Any]) -> Iterator[type[Any]]:
    yield cls
    for subclass in reversed(type.__subclasses__(cls)):
        yield from _subclasses(subclass)


def _find_class(name: str, annotated: type[Any]) -> type[Any] | None:
    """Return the class for a stored name. An unknown name is assumed to be a former name of the annotated class."""
    if annotated is object:
        return KNOWN_CLASSES.get(name)
    found = next((cls for cls in _subclasses(annotated) if class_name(cls) == name), None) or KNOWN_CLASSES.get(name)
    # A script's classes belong to `__main__`, but to the script's module when a worker imports the script.
    return found or next((cls for cls in _subclasses(annotated) if name.endswith(f".{cls.__qualname__}")), annotated)


def _is_instance(value: Any, cls: type[Any]) -> bool:
    if cls in (int, float):
        return isinstance(value, (int, cls)) and not isinstance(value, bool)
    return getattr(cls, "_is_protocol", False) or isinstance(value, dict if is_typed_dict(cls) else cls)


def _describes(hint: Any, value: Any) -> bool:
    """Return whether a value has the annotated type without any conversion."""
    for member in alternatives(hint):
        cls, arguments = split(member)
        if value in arguments if cls is typing.Literal else _is_instance(value, cls):
            items = value.items() if isinstance(value, dict) else enumerate(value if isinstance(value, (list, tuple, set)) else ())
            if cls is object or all(_describes(item_hint(member, key), item) for key, item in items):
                return True
    return False


def _describe(error: Any) -> str:
    """Describe a failed conversion without the exception's message, which usually quotes the value."""
    if type(error).__module__.startswith("pydantic") and hasattr(error, "errors"):
        return "; ".join(f"{'.'.join(map(str, item['loc']))}: {item['msg']}" for item in error.errors())
    return f"the conversion raised {type(error).__name__}"


_LENIENT, _STRICT = _Decoder(), _Decoder(strict=True)


def decode(data: Any, hint: Any = Any, *, strict: bool = False) -> Any:
    """Restore a value, or raise `ValueError`. Unless `strict` is set, JSON types are not checked against `hint`."""
    return (_STRICT if strict else _LENIENT).decode(data, hint)


def decode_stored(data: Any, hint: Any) -> Any:
    """Restore a value that must not be rejected: one that contradicts its annotation is returned as it was stored."""
    try:
        return decode(data, hint)
    except UnknownClass:
        raise
    except DecodeError:
        return decode(data)


def decode_result(data: Any, hint: Any = Any) -> Any:
    """Restore a result of a step that this program may not define. A result with unknown classes becomes plain JSON."""
    try:
        return decode_stored(data, hint)
    except UnknownClass:
        return plain(data)
