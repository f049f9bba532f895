"""Step calls, references to their results, and the template representation of both."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import json
import secrets
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, Generic, TypeVar, cast, overload

from ._stacks._secret_copies import contains_secret
from ._values._codecs import is_named_tuple, is_pydantic_secret
from ._values._decode import decode_stored
from ._values._encode import Encoder, encode
from ._values._format import RECORD, is_equivalent, json_key, plain, select, tag_of, without_layout
from ._values._hints import alternatives, field_hints, is_typed_dict, item_hint, split, without_none
from ._values._template import fingerprint, from_template, plain_index_references, to_template, with_plain_indexes

if TYPE_CHECKING:
    import typing_extensions

    from ._steps import Step

    # `default=Any` lets users write `Result` without a type argument under strict type checking.
    T_co = typing_extensions.TypeVar("T_co", covariant=True, default=Any)
else:
    T_co = TypeVar("T_co", covariant=True)
Key = TypeVar("Key")
Item = TypeVar("Item")

__all__ = ["Call", "Result", "fingerprint", "results_in", "to_template", "unwrap"]

_MAX_NAME_LENGTH = 100
PARAMETER_TYPES = {str: "string", int: "number", float: "number", bool: "boolean", dict: "json", list: "json", tuple: "json"}


class Call:
    """An invocation of a step in a flow, with its arguments."""

    item_parameter = ""
    """In a map, the parameter whose argument is the list of items."""

    def __init__(self, step: Step[Any], explicit_name: str | None, arguments: dict[str, Any]) -> None:
        """Record the step, the name set with `Step.named` (if any) and the arguments, or raise `TypeError`."""
        self.step = step
        self.type = step.type
        """The resource type, which is a previous name of the step if the flow was stored under that name."""
        self.creates_first = False
        """Whether the call has the name of a step that may manage another object, which must not be undone early."""
        self.explicit_name = explicit_name
        self.encoded = {name: _encode_argument(self, name, value) for name, value in arguments.items()}
        """The stored form of each argument, with `Result` objects in place of references."""
        self.arguments: dict[str, Any] = snapshot(arguments)
        self.hint: Any = step.result_hint
        self.previous: Mapping[str, Any] | None = None
        """The properties of this call in the previous run."""
        self.name = explicit_name or ""
        self._masks: dict[str, str] = {}
        # Cached, because each label in a long chain of steps contains the label of the previous step.
        self.short_label = self.label()
        self.unmasked_label = self.short_label
        """The label by which the program can look up the result. Never stored."""

    def contents(self, argument: str) -> list[Any]:
        """Return the data that the program has put into an argument, including the keys that it selects from results."""
        data = self.encoded[argument]
        return [plain(data), *(str(key) for result in results_in(data) for key in result.path)]

    def mask_label(self, hidden: frozenset[str]) -> None:
        """Label the arguments that contain a `hidden` string randomly. A digest would let a reader verify guesses."""
        for name in self.encoded:
            if name not in self.step.secret and contains_secret(self.contents(name), hidden):
                self._masks.setdefault(name, f"secret {secrets.token_hex(4)}")
        # The label also contains the labels of referenced calls.
        self.short_label = self.label()

    def is_hidden(self, argument: str) -> bool:
        """Return whether an argument is passed as a hidden parameter instead of appearing in the template.

        An argument that references another step's result is never hidden, because it has no value yet.
        """
        data = self.encoded[argument]
        return argument in self.step.secret and data is not None and next(results_in(data), None) is None

    def _secret(self, argument: str) -> tuple[str, Any]:
        """Return the name and the value of the hidden parameter that holds a secret argument."""
        name = f"secret_{hashlib.sha256(f'{self.name}/{argument}'.encode()).hexdigest()[:12]}"
        data = self.encoded[argument]
        # The previous run's secret cannot be inspected here. The suffix `_typed` in the parameter's name therefore
        # records whether the value was stored with markers for tuples and key order.
        typed = {"get_param": f"{name}_typed"}
        if isinstance(data, (list, dict)) and (self.previous or {}).get(argument) in (None, typed) and without_layout(data) != data:
            return typed["get_param"], data
        return name, without_layout(data)

    def parameter(self, argument: str) -> str:
        """Return the name of the hidden parameter that holds a secret argument."""
        return self._secret(argument)[0]

    def secrets(self) -> Iterator[tuple[str, str, str]]:
        """Yield the name, type and value of each hidden parameter."""
        for name, data in map(self._secret, filter(self.is_hidden, self.encoded)):
            yield name, PARAMETER_TYPES[type(data)], data if isinstance(data, str) else json.dumps(data)

    def properties(self) -> dict[str, Any]:
        """Return the arguments as template properties."""
        return {name: {"get_param": self.parameter(name)} if self.is_hidden(name) else self._property(name) for name in self.encoded}

    def _property(self, name: str) -> Any:
        """Return the template expression for an argument.

        If the value is unchanged, reuse the previous run's expression, because a different expression would replace the
        step.
        """
        data = self.encoded[name]
        expression = to_template(data)
        if not self.previous or name not in self.previous:
            return expression
        previous = self.step.coerce(name, self.previous[name])
        new, old = from_template(expression), from_template(previous)
        if is_equivalent(new, old):
            if any(plain_index_references(previous)):
                # Pass the old-style indexes to the local worker through `result.path`. Otherwise the worker would rely
                # on `plain_index_paths`, whose request to the cluster can fail.
                for result in results_in(data):
                    result.path = with_plain_indexes(result.path)
            return previous
        # The argument is also unchanged if the old value decodes to the new value. For example, a `Path` parameter
        # received a string in the previous run, and now receives the equivalent `Path`.
        with contextlib.suppress(TypeError, ValueError):
            if is_equivalent(new, encode(self.step.decode_argument(name, old))):
                return previous
        return expression

    def label(self, max_arguments: int | None = 1) -> str:
        """Return a label built from the first `max_arguments` non-secret arguments, which usually identify the object."""
        shown = [name for name in self.arguments if name not in self.step.secret][:max_arguments]
        labels = [self._masks.get(name) or _label(self.arguments[name], self.encoded.get(name)) for name in shown]
        text = f"{self.step.function.__name__}({', '.join(labels)})"
        sanitized = "".join(char if char.isprintable() and char != "/" else "_" for char in text)
        if sanitized == text and len(text) <= _MAX_NAME_LENGTH:
            return text
        return f"{sanitized[:_MAX_NAME_LENGTH]}~{hashlib.sha256(text.encode(errors='replace')).hexdigest()[:6]}"


def _label(value: Any, data: Any) -> str:
    if isinstance(value, Result):
        return f"{value.call.short_label}{''.join(f'.{part}' for part in value.path)}"
    # The string of a set or a registered class can differ between runs, and Python refuses to format huge integers.
    if tag_of(data) in (None, RECORD):
        with contextlib.suppress(ValueError):
            return str(value)
    return str(plain(data))


class _Shadowing:
    """Marks `Result.name` or `Result.path` when the step's return value has a field of the same name.

    A user who passes such an attribute to a step probably meant the field.
    """


class _ShadowingName(_Shadowing, str):
    __slots__ = ()


class _ShadowingPath(_Shadowing, tuple[Any, ...]):
    __slots__ = ()


class Result(Generic[T_co]):
    """A reference to the future result of a step.

    Pass the reference, or an item of it, to other steps. `flow.wait()[result]` returns the value.
    """

    def __init__(self, call: Call, path: tuple[str | int, ...] = ()) -> None:
        """Create a reference to the result of `call`, or to the item at `path` within that result."""
        self.call = call
        self.path = path
        if "path" in _fields(self.hint):
            self.path = _ShadowingPath(path)

    @property
    def hint(self) -> Any:
        """The annotation of the referenced value."""
        return functools.reduce(item_hint, self.path, self.call.hint)

    @property
    def name(self) -> str:
        """The name of the step, which is final once the flow's template has been built."""
        name = self.call.name or self.call.short_label
        return _ShadowingName(name) if "name" in _fields(self.hint) else name

    @property
    def ref(self) -> T_co:
        """The same reference, typed as the step's return value so that type checkers accept `server.ref.name`."""
        return cast("T_co", _Proxy(self))

    def resolve(self, data: Any) -> T_co:
        """Return the referenced value, given the stored result of the whole step."""
        if self.path and isinstance(self.path[-1], slice):
            return cast("T_co", Result(self.call, self.path[:-1]).resolve(data)[self.path[-1]])
        try:
            data = select(data, self.path)
        except LookupError as error:
            raise type(error)(f"{self.name}: requested {error.args[0]}") from None
        return cast("T_co", decode_stored(data, self.hint))

    @overload
    def __getitem__(self: Result[dict[Key, Item]], key: Key) -> Result[Item]: ...
    @overload
    def __getitem__(self: Result[list[Item]], key: int) -> Result[Item]: ...
    @overload
    def __getitem__(self, key: object) -> Result[Any]: ...
    def __getitem__(self, key: Any) -> Result[Any]:
        """Return a reference to an item of the result."""
        part: Any = key if isinstance(key, slice) else encode(key)
        return Result(self.call, (*self.path, part if type(part) in (int, slice) else json_key(part)))

    def __getattr__(self, field: str) -> Result[Any]:
        """Return a reference to a field of an annotated dataclass, model or named tuple."""
        if field.startswith("_") or field in ("call", "path", "hint"):
            raise AttributeError(field)
        return _field(self, field)

    def __iter__(self) -> Iterator[object]:
        """Raise `TypeError`, because the number of items is not known yet."""
        raise TypeError(f"the result of {self.name} is not known yet: pass it to a step, or access its items by key")

    def __bool__(self) -> bool:
        """Raise `TypeError`, because the value is not known yet."""
        raise TypeError(f"the result of {self.name} is not known yet: test it inside a step")

    def __eq__(self, other: object) -> bool:
        """Compare two references. Comparing with a plain value raises `TypeError`."""
        if isinstance(other, Result):
            return self.call is other.call and self.path == other.path
        raise TypeError(f"the result of {self.name} is not known yet: compare it inside a step")

    def __hash__(self) -> int:
        """Hash the identity of the call and the path."""
        return hash((id(self.call), self.path))

    def __str__(self) -> str:
        """Raise `TypeError`, because the string would not contain the value."""
        raise TypeError(f"the result of {self.name} is not known yet: build the string inside a step")

    def __format__(self, spec: str) -> str:
        """Raise `TypeError`, like `__str__`."""
        return str(self)

    def __repr__(self) -> str:
        """Show the step name and the path."""
        return f"<result of {self.name}{''.join(f'[{part!r}]' for part in self.path)}>"


def _fields(hint: Any) -> list[str]:
    classes = [split(member)[0] for member in alternatives(hint)]
    return [name for cls in classes if not is_typed_dict(cls) for name in field_hints(cls)]


def _field(result: Result[Any], field: str) -> Result[Any]:
    fields = _fields(result.hint)
    if field not in fields:
        advice = f"its fields are {', '.join(fields)}" if fields else f"annotate the step's return type, or use [{field!r}]"
        raise AttributeError(f"the result of {result.name} has no field {field!r}: {advice}")
    cls = split(without_none(result.hint))[0]
    return result[fields.index(field) if isinstance(cls, type) and is_named_tuple(cls) else field]


class _Proxy:
    """The value of `Result.ref`. The proxy has no public attributes, which could hide fields."""

    def __init__(self, result: Result[Any]) -> None:
        self._result = result

    def __getattr__(self, field: str) -> _Proxy:
        if field.startswith("_"):
            raise AttributeError(field)
        return _Proxy(_field(self._result, field))

    def __getitem__(self, key: Any) -> _Proxy:
        return _Proxy(self._result[key])

    def __iter__(self) -> Iterator[object]:
        return iter(self._result)

    def __bool__(self) -> bool:
        return bool(self._result)

    def __eq__(self, other: object) -> bool:
        return bool(self._result == unwrap(other))

    def __hash__(self) -> int:
        return hash(self._result)

    def __str__(self) -> str:
        return str(self._result)

    def __repr__(self) -> str:
        return repr(self._result)


def unwrap(value: Any) -> Any:
    """Return the `Result` behind a `Result.ref`, and any other value unchanged."""
    return value._result if isinstance(value, _Proxy) else value  # noqa: SLF001 - see `_Proxy`


class _ArgumentEncoder(Encoder):
    """Leaves references in place, and rejects arguments that are probably mistakes."""

    def __init__(self, *, is_secret: bool) -> None:
        self._is_secret = is_secret

    def encode_object(self, value: Any, depth: int) -> Any:
        if isinstance(value, (Result, _Proxy)):
            return unwrap(value)
        if isinstance(value, _Shadowing):
            field = "name" if isinstance(value, str) else "path"
            raise TypeError(f"`result.{field}` is an attribute of the reference: write `result.ref.{field}` for the field of the result")
        if not self._is_secret and is_pydantic_secret(type(value)):
            raise TypeError(f"a {type(value).__name__} would be visible in the template: list the argument in the step's `secret` option")
        return super().encode_object(value, depth)


def _encode_argument(call: Call, name: str, value: Any) -> Any:
    step = call.step
    try:
        data = _ArgumentEncoder(is_secret=name in step.secret).encode(value)
        if not isinstance(data, Result) and name != call.item_parameter:
            step.check_argument(name, data)
            data = step.coerce(name, data)
    except (TypeError, ValueError) as error:
        raise TypeError(f"{step.function.__name__}({name}=…): {error}") from None
    return data


def snapshot(value: Any) -> Any:
    """Deep-copy containers, because the caller may mutate a list or dictionary before the flow starts."""
    if isinstance(value, Mapping):
        return {key: snapshot(item) for key, item in value.items()}
    if isinstance(value, list):
        return [snapshot(item) for item in value]
    return tuple(map(snapshot, value)) if isinstance(value, tuple) else unwrap(value)


def results_in(value: Any) -> Iterator[Result]:
    """Yield every `Result` nested in a value."""
    if isinstance(value, Result):
        yield value
    elif isinstance(value, (Mapping, list, tuple)):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from results_in(item)
