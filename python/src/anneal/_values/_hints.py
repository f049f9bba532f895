"""Resolves and inspects type annotations."""

from __future__ import annotations

import collections
import dataclasses
import enum
import functools
import inspect
import pathlib
import sys
import types
import typing
from collections import abc
from typing import Any, TypeVar

from ._codecs import KNOWN_CLASSES, codec_for, field_adapter, is_model, is_named_tuple, is_record, remember

#: The number of classes whose resolved fields are cached. Notebooks and tests define classes without bound.
_MAX_CACHED_CLASSES = 1_024
_BUILT_IN_CLASSES = (types.NoneType, bool, int, float, str, list, tuple, dict, set, frozenset, collections.deque)
_QUALIFIERS = ("Annotated", "Required", "NotRequired", "ReadOnly", "Final")


def resolve(annotation: Any, names: abc.Mapping[str, Any], local_prefix: str = "") -> Any:
    """Evaluate the strings in an annotation. The parts that cannot be evaluated at run time become `Any`.

    `local_prefix` is the qualified name of the enclosing function, whose classes are not among the module's `names`.
    """
    if annotation is inspect.Parameter.empty:
        return Any
    found: dict[str, Any] = {}
    while True:
        try:
            holder = types.SimpleNamespace(__annotations__={"hint": _with_forward_references(annotation)})
            return typing.get_type_hints(holder, {}, found)["hint"]
        except NameError as error:
            if not error.name or error.name in found:
                return Any
            found[error.name] = names.get(error.name, KNOWN_CLASSES.get(local_prefix + error.name, Any))
        except Exception:  # noqa: BLE001 - an annotation is an arbitrary expression
            return Any


def _with_forward_references(hint: Any) -> Any:
    """Convert the strings in `list["Server"]`, which Python 3.10 does not evaluate."""
    if type(hint) is not types.GenericAlias:
        return hint
    arguments = (typing.ForwardRef(item) if isinstance(item, str) else _with_forward_references(item) for item in hint.__args__)
    return types.GenericAlias(typing.cast("type", hint.__origin__), tuple(arguments))


def split(hint: Any) -> tuple[Any, tuple[Any, ...]]:
    """Return the class (or `Union`, or `Literal`) and the arguments of an annotation. The class of `Any` is `object`."""
    if hint is Any:
        return object, ()
    if type(hint) is type:
        return hint, ()
    origin, arguments = typing.get_origin(hint) or hint, typing.get_args(hint)
    if origin in (typing.Union, types.UnionType, typing.Literal):
        return (typing.Union if origin is types.UnionType else origin), arguments
    if arguments and (origin is typing.Annotated or getattr(origin, "_name", None) in _QUALIFIERS):
        return split(arguments[0])
    if isinstance(origin, type):
        return origin, arguments
    return split(_aliased(origin, arguments))


def _aliased(origin: Any, arguments: tuple[Any, ...]) -> Any:
    """Return the annotation behind `None`, a `type` statement, a `NewType` or a type variable."""
    if origin is None:
        return types.NoneType
    if type(origin).__name__ == "TypeAliasType":
        try:
            return _substitute(origin.__value__, dict(zip(origin.__type_params__, arguments, strict=False)))
        except NameError:
            return Any
    return getattr(origin, "__supertype__", None) or getattr(origin, "__bound__", None) or Any


def _substitute(hint: Any, bindings: dict[Any, Any]) -> Any:
    if isinstance(hint, TypeVar):
        return bindings.get(hint, hint)
    parameters = getattr(hint, "__parameters__", ()) if bindings and typing.get_origin(hint) else ()
    return hint[tuple(bindings.get(parameter, parameter) for parameter in parameters)] if parameters else hint


def alternatives(hint: Any) -> list[Any]:
    """Return the members of a union, or else the annotation itself."""
    cls, arguments = split(hint)
    return [member for argument in arguments for member in alternatives(argument)] if cls is typing.Union else [hint]


def is_subclass(cls: Any, base: Any) -> bool:
    """Call `issubclass`, and return False for the classes that reject the check, such as protocols."""
    try:
        return issubclass(cls, base)
    except TypeError:
        return False


def is_typed_dict(cls: Any) -> bool:
    """Return whether a class is a `TypedDict`, including one from `typing_extensions`."""
    return hasattr(cls, "__required_keys__")


def _resolve_fields(cls: Any) -> dict[str, Any]:
    if not isinstance(cls, type) or not (is_record(cls) or is_named_tuple(cls) or is_typed_dict(cls)):
        return {}
    record: Any = cls
    if is_model(cls):
        return {name: field.annotation for name, field in record.model_fields.items()}
    hints: dict[str, Any] = {}
    for base in reversed(cls.__mro__):
        own = {item.__name__: item for item in (base, *vars(base).get("__type_params__", ()))} if base is not typing.Generic else {}
        nested = {name: item for name, item in vars(base).items() if isinstance(item, type)}
        names = collections.ChainMap(own, nested, getattr(sys.modules.get(base.__module__), "__dict__", {}))
        prefix = f"{base.__module__}.{base.__qualname__.removesuffix(base.__name__)}"
        hints |= {name: resolve(annotation, names, prefix) for name, annotation in inspect.get_annotations(base).items()}
    fields = [field.name for field in dataclasses.fields(record)] if is_record(cls) else getattr(cls, "_fields", hints)
    return {name: hints.get(name, Any) for name in fields}


_cached_fields = functools.lru_cache(_MAX_CACHED_CLASSES)(_resolve_fields)


def field_hints(cls: Any, arguments: tuple[Any, ...] = ()) -> dict[str, Any]:
    """Return the annotated fields of a dataclass, model, named tuple or `TypedDict`. Other classes have none."""
    fields = _cached_fields(cls)
    if not (fields and arguments):
        return fields
    bindings = dict(zip(getattr(cls, "__parameters__", ()), arguments, strict=False))
    return {name: _substitute(hint, bindings) for name, hint in fields.items()}


def item_hint(hint: Any, key: Any) -> Any:
    """Return the annotation of an item or field of an annotated value."""
    if hint is Any:
        return Any
    cls, arguments = split(without_none(hint))
    if cls is object or not isinstance(cls, type):
        return Any
    if fields := field_hints(cls, arguments):
        if not is_named_tuple(cls):
            return fields.get(key, Any)
        arguments = tuple(fields.values())
    if issubclass(cls, tuple) and ... not in arguments:
        return arguments[key] if isinstance(key, int) and -len(arguments) <= key < len(arguments) else Any
    position = 1 if issubclass(cls, abc.Mapping) else 0
    return arguments[position] if position < len(arguments) else Any


def without_none(hint: Any) -> Any:
    """Return `T` for `T | None`, and any other annotation unchanged."""
    members = [member for member in alternatives(hint) if member is not types.NoneType]
    return members[0] if len(members) == 1 else hint


def returned_hint(hint: Any, function: abc.Callable[..., Any]) -> Any:
    """Return the annotation of a step's result, given the return annotation of its function."""
    cls, arguments = split(hint)
    if cls in (abc.Generator, abc.Coroutine):
        return next(iter(arguments[2:]), Any)
    if is_subclass(cls, abc.Awaitable):
        return arguments[0] if arguments else Any
    if cls in (abc.AsyncGenerator, abc.AsyncIterator, abc.AsyncIterable, abc.Iterator, types.GeneratorType):
        return Any
    return Any if cls is abc.Iterable and inspect.isgeneratorfunction(function) else hint


def scan(hint: Any, seen: list[Any] | None = None) -> list[str]:
    """Remember every class in an annotation, and return a description of each class that cannot be stored."""
    seen = [] if seen is None else seen
    cls, arguments = split(hint)
    if cls is object or hint in seen:
        return []
    seen.append(hint)
    if cls is typing.Literal:
        arguments = tuple(map(type, arguments))
    problems = []
    if isinstance(cls, type):
        remember(cls)
        if codec_for(cls):
            return []
        if not _is_storable(cls):
            return [cls.__qualname__]
        # The cache is bypassed, because a field may refer to a class that is defined after the step.
        for name, field in _resolve_fields(cls).items():
            found = scan(field, seen)
            if found and not _is_serialized_by_pydantic(cls, name):
                problems += [f"{problem} in {cls.__name__}.{name}" for problem in found]
    return problems + [problem for argument in arguments for problem in scan(argument, seen)]


def _is_serialized_by_pydantic(cls: type[Any], name: str) -> bool:
    try:
        return is_model(cls) and field_adapter(cls, name) is not None
    except (TypeError, RuntimeError):
        return False


def _is_storable(cls: type[Any]) -> bool:
    if is_record(cls) or issubclass(cls, (*_BUILT_IN_CLASSES, enum.Enum, abc.Mapping)) or getattr(cls, "_is_protocol", False):
        return True
    # A base class such as `Sequence` is satisfied by values that can be stored.
    return any(is_subclass(known, cls) for known in (*_BUILT_IN_CLASSES, pathlib.Path)) or (
        cls.__module__ not in ("builtins", "collections.abc") and any(map(is_record, type.__subclasses__(cls)))
    )


def check_annotation(hint: Any, where: str) -> None:
    """Raise `TypeError` if values with this annotation cannot be stored."""
    if problems := scan(hint):
        raise TypeError(
            f"{where}: cannot store values of type {problems[0]}; use a dataclass or another supported type, "
            "or call anneal.register_type(CLASS, encode=…, decode=…) first"
        )
