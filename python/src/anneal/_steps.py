"""Steps: functions with side effects, each with an optional undo function."""

from __future__ import annotations

import difflib
import functools
import inspect
import logging
import re
import typing
from collections.abc import Callable, Coroutine, Generator, Mapping
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar, overload

from . import _identity
from ._errors import Fail
from ._fork import call_in_this_process
from ._loop import run_to_completion
from ._retry import RetryPolicy, declared_fields
from ._values._decode import decode, decode_stored
from ._values._format import tag_of
from ._values._hints import check_annotation, split
from ._values._signature import Signature, Stored, coerce_literal, to_number
from ._wire import work

if TYPE_CHECKING:
    from ._calls import Result
    from ._context import Context
    from ._flows._flow import Flow
    from ._step_types import P, StepDecorator, T, TypedStep, WithContext

Function = TypeVar("Function", bound=Callable[..., Any])
Lost = Literal["again", "undo", "ask"]
_KINDS = {str: 1, int: 2, float: 3, bool: 4, list: 5, tuple: 5, dict: 6}
REGISTRY: dict[str, Step[Any]] = {}
_log = logging.getLogger("anneal")


class Step(Generic[Function]):
    """A function that flows can call and that templates can use as a resource type."""

    def __init__(self, function: Function, type_name: str | None, options: Mapping[str, Any]) -> None:
        """Validate the options and register `function` as a step."""
        self.function = function
        unknown = options.keys() - _OPTIONS
        if unknown:
            suggestions = difflib.get_close_matches(min(unknown), _OPTIONS, 1)
            raise TypeError(f"unknown step option {min(unknown)!r}" + (f"; did you mean {suggestions[0]!r}?" if suggestions else ""))
        if type_name is None and not function.__name__.isidentifier():
            raise TypeError("an anonymous function needs an explicit step name: step(name='shop::Invoice')")
        self.type = type_name or f"{_type_prefix(function)}::{function.__name__}"
        self.previous_names: tuple[str, ...] = _as_tuple(options.get("previous_names"))
        self.overlaps: bool = options.get("overlaps", False)
        self.stateful: bool = options.get("stateful", True)
        self.undo: Callable[..., Any] | None = options.get("undo")
        self.undo_existing: bool = options.get("undo_existing", False)
        self.read: Callable[..., Any] | None = options.get("read")
        self.update: Callable[..., Any] | None = options.get("update")
        retry = options.get("retry")
        self.retry_policy: RetryPolicy | None = retry if isinstance(retry, RetryPolicy) else None
        self.retry: tuple[type[BaseException], ...] = _as_tuple(self.retry_policy.on if self.retry_policy else retry)
        self.lost: Lost = options.get("lost", "again")
        self._declares_lost = "lost" in options
        self.secret: frozenset[str] = frozenset(_as_tuple(options.get("secret")))
        self.timeout: float | None = options.get("timeout")
        self.concurrency: int = options.get("concurrency") or 0
        functools.update_wrapper(self, function)
        parameters = list(inspect.signature(function).parameters.values())
        if parameters and parameters[0].name in ("self", "cls"):
            raise TypeError(f"{function.__qualname__} is a method, but a step must be a function: a worker has no instance to call it on")
        self.parameters = {param.name: param for param in parameters if param.name != "ctx"}
        self._signature = inspect.Signature(list(self.parameters.values()))
        self._var_keyword = next((name for name, param in self.parameters.items() if param.kind == param.VAR_KEYWORD), None)
        for parameter in self.parameters.values():
            if parameter.kind in (parameter.VAR_POSITIONAL, parameter.POSITIONAL_ONLY):
                raise TypeError(f"{self.type}: step parameters must accept keyword arguments, but `{parameter}` does not")
        self._signatures: dict[int, tuple[Callable[..., Any], Signature]] = {}
        self._has_type_name = type_name is not None
        self._has_named_calls = False
        self._has_been_called = False
        self._check_options()
        for name in ("undo", "read", "update"):
            self._check_callback(name, options.get(name))
        check_annotation(self.result_hint, f"return annotation of {self.type}")
        # Annotations are resolved again on first use, when their forward references are defined.
        self._signatures.clear()
        self._register()

    def _register(self) -> None:
        """Add the step to the registry, in place of an earlier definition."""
        if existing := REGISTRY.get(self.type):
            if "<locals>" in self.function.__qualname__:
                raise TypeError(f"step {self.type} is already defined: give this one a unique name with step(name='…::…')")
            if self._hides(existing):
                old, new = existing.function.__qualname__, self.function.__qualname__
                # Not an error, because a program may define both steps and call only the last.
                _log.warning("calls of %s will run %s, because both are named %s: use step(name='…::…')", old, new, self.type)
        REGISTRY[self.type] = self

    def _hides(self, earlier: Step[Any]) -> bool:
        """Return whether this step has taken the type name of another function by accident, instead of redefining it."""
        name = self.function.__qualname__
        return not self._has_type_name and getattr(earlier.function, "__qualname__", name) != name

    def _check_options(self) -> None:
        """Reject invalid options when the step is defined, instead of when they are first used."""
        for name in sorted(self.secret - self.parameters.keys()):
            if self._var_keyword is None:
                raise TypeError(f"secret of {self.type}: the step has no parameter {name!r}")
        for error in self.retry:
            if not (isinstance(error, type) and issubclass(error, BaseException)):
                raise TypeError(f"retry of {self.type}: {error!r} is not an exception class")
        if self.lost not in typing.get_args(Lost):
            raise TypeError(f"lost of {self.type} must be one of {', '.join(typing.get_args(Lost))}, not {self.lost!r}")
        for option, value in (("timeout", self.timeout), ("concurrency", self.concurrency)):
            if value is not None and not (isinstance(value, (int, float)) and value >= 0):
                raise TypeError(f"{option} of {self.type}: {value!r} is not a non-negative number")

    def _result_parameters(self, function: Callable[..., Any]) -> list[str]:
        """Return the parameters of an `undo`, `read` or `update` function that could receive the step's result."""
        named = [param for param in self._signature_of(function).parameters if param.kind != param.VAR_KEYWORD]
        candidates = [param for param in named if param.name != "ctx" and param.name not in self.parameters]
        # In both `delete(box, force=False)` and `delete(box=None, force=False)`, `box` receives the result and `force` does not.
        return [param.name for param in candidates if param.default is param.empty] or [
            param.name for param in candidates if param.default is None
        ]

    def takes_result(self, function: Callable[..., Any] | None) -> bool:
        """Return whether an `undo`, `read` or `update` function receives the step's result."""
        return function is not None and bool(self._result_parameters(function))

    def takes_only_result(self, function: Callable[..., Any]) -> bool:
        """Return whether the step's result is the only value that an `undo`, `read` or `update` function receives."""
        parameters = self._signature_of(function).parameters
        takes_more = any(param.name in ("ctx", *self.parameters) or param.kind == param.VAR_KEYWORD for param in parameters)
        return self.takes_result(function) and not takes_more

    def is_repeatable(self, function: Callable[..., Any] | None) -> bool:
        """Return whether the author allows repeating a call of the step, or of a callback, that may have had an effect."""
        if function is None or self.retry_policy or self.retry:
            return True
        if self.lost == "ask":
            return False
        if self._declares_lost and self.lost == "again":
            return True
        if self.lost == "undo" and function is self.function and self.undo and not self.read:
            return True
        return "ctx" in inspect.signature(function).parameters

    def declared_policy(self) -> RetryPolicy | None:
        """Return the policy for the cluster, which keeps repeating a failed step in the background unless the step has one."""
        is_checked = self.read is not None and not self.takes_result(self.read)
        if is_checked or (self.is_repeatable(self.function) and self.is_repeatable(self.update)):
            return self.retry_policy
        return RetryPolicy()

    def _check_callback(self, option: str, function: Callable[..., Any] | None) -> None:
        """Detect misspelled parameters of an `undo`, `read` or `update` function before any step runs."""
        if function is None:
            return
        candidates = self._result_parameters(function)
        if len(candidates) > 1:
            suggestions = {other: difflib.get_close_matches(other, self.parameters, 1) for other in candidates}
            hints = "".join(f"; did you mean {match[0]} instead of {other}?" for other, match in suggestions.items() if match)
            raise TypeError(
                f"{option} of {self.type} takes {' and '.join(candidates)}: only one of them can receive the step's result{hints}"
            )

    def _signature_of(self, function: Callable[..., Any]) -> Signature:
        if id(function) not in self._signatures:
            self._signatures[id(function)] = (function, Signature(function))
        return self._signatures[id(function)][1]

    @property
    def result_hint(self) -> Any:
        """The annotation of the step's result."""
        return self._signature_of(self.function).result

    def __call__(self, *args: Any, **kwargs: Any) -> Result[Any]:
        """Add a call of this step to the current flow."""
        return _current_flow().add(self, None, self.bind(args, kwargs))

    def named(self, name: str) -> Callable[..., Result[Any]]:
        """Return a callable that adds this step under an explicit name.

        The call keeps its identity when its arguments change, so it is updated or replaced.
        """
        self._has_named_calls = True
        return lambda *args, **kwargs: _current_flow().add(self, name, self.bind(args, kwargs))

    def map(self, items: Any, /, **shared: Any) -> Result[list[Any]]:
        """Call this step for each item of a list, which may be another step's result, and return the list of results.

        Every call receives the `shared` arguments. The item is passed to the first parameter that is not among them.
        """
        return _current_flow().add_map(self, items, shared)

    def may_serve_template(self, resource: str) -> bool:
        """Return whether a resource of this type may belong to a template, whose other resources expect plain JSON."""
        # A worker can recognize a flow's resource only by its generated name, `function(argument)`.
        return self._has_type_name and not self._has_named_calls and "(" not in resource

    def bind(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        """Map arguments to parameter names, raising `TypeError` as a normal call would."""
        if (latest := REGISTRY.get(self.type, self)) is not self and latest._hides(self):  # noqa: SLF001 - same class
            raise TypeError(
                f"a call of {self.function.__qualname__} would run {latest.function.__qualname__}, because both are named "
                f"{self.type}: give one of them another name with step(name='…::…')"
            )
        if not self._has_been_called:
            # A forward reference could not be checked when the step was defined.
            check_annotation(self.result_hint, f"return annotation of {self.type}")
            self._has_been_called = True
        bound = self._signature.bind(*args, **kwargs).arguments
        return {**{name: value for name, value in bound.items() if name != self._var_keyword}, **bound.get(self._var_keyword or "", {})}

    def declaration(self) -> Any:
        """Return the resource type declaration that describes this step to the cluster."""
        declaration = work.Type(
            name=self.type,
            description=(inspect.getdoc(self.function) or "").split("\n\n")[0],
            any_property=self._var_keyword is not None,
            reads=self.read is not None,
            timeout_ms=int((self.timeout or 0) * 1000),
            calls_at_a_time=self.concurrency,
            overlaps=self.overlaps,
            stateless=not self.stateful,
            undoes=self.undo is not None,
            retry=declared_fields(policy) if (policy := self.declared_policy()) else None,
        )
        for name, parameter in self.parameters.items():
            if name == self._var_keyword:
                continue
            cls = self._required_class(name)
            # A member rejects large integers and NaN as numbers, so it checks numbers only for the steps of templates.
            is_checked = self._has_type_name or cls not in (int, float)
            declaration.properties.add(
                name=name,
                kind=_KINDS.get(cls, 0) if is_checked else 0,
                required=parameter.default is parameter.empty,
                secret=name in self.secret,
                in_place=self.update is not None,
            )
        return declaration

    def _required_class(self, name: str) -> Any:
        """Return the annotated class of a parameter that has no default."""
        parameter = self.parameters.get(name)
        if parameter is None or parameter.default is not parameter.empty:
            return None
        hint = self._signature_of(self.function).hint(name)
        return typing.get_origin(hint) or hint

    def coerce(self, name: str, data: Any) -> Any:
        """Convert a literal for a required number parameter. Other data and expressions are returned unchanged."""
        return coerce_literal(data, self._required_class(name))

    def check_argument(self, name: str, data: Any) -> None:
        """Raise `ValueError` if an encoded argument is not a valid number or string for its parameter."""
        if (cls := self._required_class(name)) in (int, float):
            number = to_number(coerce_literal(data, cls), cls)
            if number is None:
                raise ValueError(f"expected {cls.__name__}, found None")
            if isinstance(data, float) and number != data:
                raise ValueError("expected an integer, found a fraction: round the value, or annotate the parameter as `float`")
        elif cls is str and name not in self.secret and (tag := tag_of(data)):
            found = "a string that is not valid Unicode" if tag == "str" else tag
            raise ValueError(f"expected str, found {found}: convert the value, or change the parameter's annotation")
        elif tag_of(data) == "float" and split(self._signature_of(self.function).hint(name))[0] is object:
            raise ValueError(f"{data['value']} cannot be represented in JSON: annotate the parameter as `float` to allow it")

    def decode_argument(self, name: str, data: Any) -> Any:
        """Restore an argument according to the annotation of its parameter, or raise `ValueError`."""
        cls = self._required_class(name)
        return to_number(data, cls) if cls in (int, float) else decode(data, self._signature_of(self.function).hint(name))

    def _argument_for(self, function: Callable[..., Any], name: str, data: Any) -> Any:
        try:
            if self._signature_of(self.function).hint(name) is Any:
                return decode_stored(data, self._signature_of(function).hint(name))
            return self.decode_argument(name, data)
        except ValueError as error:
            if function is not self.function and function is not self.update:
                # An object must remain undoable after the annotation of its step has changed.
                return decode(data)
            raise Fail(f"argument {name}: {error}") from error

    def call(self, function: Callable[..., Any], ctx: Context, arguments: Mapping[str, Any], result: Any = None) -> Any:
        """Call the step's function, or its `undo`, `read` or `update` function.

        Parameters named like those of the step receive the step's arguments. A parameter with another name receives
        `result`.
        """
        signature = self._signature_of(function)
        candidates = self._result_parameters(function)
        keywords: dict[str, Any] = {}
        positional: list[Any] = []
        for parameter in signature.parameters:
            if parameter.kind == parameter.VAR_KEYWORD:
                keywords.update(
                    {name: self._argument_for(function, name, data) for name, data in arguments.items() if name not in keywords}
                )
                continue
            if parameter.name == "ctx":
                value: Any = ctx
            elif step_parameter := self.parameters.get(parameter.name):
                # An omitted argument takes this function's default, or else the default that the step ran with.
                default = next((param.default for param in (parameter, step_parameter) if param.default is not param.empty), None)
                value = self._argument_for(function, parameter.name, arguments[parameter.name]) if parameter.name in arguments else default
            elif parameter.name in candidates and isinstance(result, Stored):
                hint = signature.hint(parameter.name)
                value = decode_stored(result.data, self.result_hint if split(hint)[0] is object else hint)
            else:
                value = result if parameter.name in candidates else parameter.default
            if parameter.kind == parameter.POSITIONAL_ONLY:
                positional.append(value)
            else:
                keywords[parameter.name] = value
        return call_in_this_process(lambda: run_to_completion(function(*positional, **keywords), ctx))


@overload
def step(function: WithContext[P, Coroutine[Any, Any, T]], /) -> TypedStep[WithContext[P, Coroutine[Any, Any, T]], Callable[P, T]]: ...  # type: ignore[overload-overlap]
@overload
def step(function: WithContext[P, Generator[Any, Any, T]], /) -> TypedStep[WithContext[P, Generator[Any, Any, T]], Callable[P, T]]: ...  # type: ignore[overload-overlap]
@overload
def step(function: WithContext[P, T], /) -> TypedStep[WithContext[P, T], Callable[P, T]]: ...
@overload
def step(function: Callable[P, Coroutine[Any, Any, T]], /) -> TypedStep[Callable[P, Coroutine[Any, Any, T]], Callable[P, T]]: ...
@overload
def step(function: Callable[P, Generator[Any, Any, T]], /) -> TypedStep[Callable[P, Generator[Any, Any, T]], Callable[P, T]]: ...
@overload
def step(function: Callable[P, T], /) -> TypedStep[Callable[P, T], Callable[P, T]]: ...
@overload
def step(
    *,
    undo: Callable[..., Any] | None = None,
    undo_existing: bool = False,
    read: Callable[..., Any] | None = None,
    update: Callable[..., Any] | None = None,
    name: str | None = None,
    retry: type[BaseException] | tuple[type[BaseException], ...] | RetryPolicy = (),
    lost: Lost = "again",
    secret: str | tuple[str, ...] = (),
    timeout: float | None = None,
    concurrency: int | None = None,
    overlaps: bool = False,
    stateful: bool = True,
    previous_names: str | tuple[str, ...] = (),
) -> StepDecorator: ...
def step(function: Callable[..., Any] | None = None, /, *, name: str | None = None, undo_existing: bool = False, **options: Any) -> Any:
    """Define a step. Use as `@step` or `@step(option=…)`.

    The `undo`, `read` and `update` functions can take any of the step's arguments by name, `ctx`, and the step's result
    under any other name.

    Options:
        undo: Reverts the step.
        undo_existing: Whether to call `undo` even if `read` found the object, or raised an exception, before the step
            ran. Set this option for a step that edits an existing object, or whose `read` works only afterwards.
        read: Checks whether the step's object still exists. Returns the current result, True to keep the stored result,
            or None or False if the object is absent.
        update: Applies changed arguments in place. Returns the new result, or None to keep the stored result. Without
            `update`, the step is undone and run again.
        name: The resource type name in templates, such as `shop::Invoice`.
        retry: Additional exception classes that cause a retry, or a `RetryPolicy`. Also declares that the step is safe
            to repeat after a timeout or a dropped connection, as taking `ctx` does.
        lost: The recovery policy if the process died during a step that has no `read`. "again" reruns the step with the
            same `ctx.key`, "undo" undoes it first, and "ask" waits for an operator. The default is "again", but a step
            that is not safe to repeat waits until its flow is run again.
        secret: Names of arguments whose values are never displayed.
        timeout: The time limit in seconds.
        concurrency: The maximum number of concurrent calls across all workers.
        overlaps: Whether a replacement may be created before the old object is undone.
        stateful: Whether undoing the step could lose data. If False, Anneal may undo or replace the step without the
            operator's consent, for example to repair drift.
        previous_names: Earlier type names of the step, which existing flows keep using.
    """
    options["undo_existing"] = undo_existing
    if function is not None:
        return Step(function, name, options)
    return lambda function: Step(function, name, options)


_OPTIONS = frozenset(
    {
        "undo",
        "undo_existing",
        "read",
        "update",
        "retry",
        "lost",
        "secret",
        "timeout",
        "concurrency",
        "overlaps",
        "stateful",
        "previous_names",
    }
)


def _as_tuple(value: Any) -> tuple[Any, ...]:
    """Normalize None, a single value or a collection to a tuple."""
    if value is None:
        return ()
    return tuple(value) if isinstance(value, (tuple, list, set, frozenset)) else (value,)


def _current_flow() -> Flow:
    from ._flows._flow import Flow  # noqa: PLC0415 - avoids an import cycle

    return Flow.present()


def _type_prefix(function: Callable[..., Any]) -> str:
    name = function.__module__
    if name == "__main__":
        name = _identity.main_prefix()
    words = [re.sub(r"[^\w-]", "_", word) for word in name.split(".")]
    return "::".join(word if word[:1].isalpha() else f"_{word}" for word in words)
