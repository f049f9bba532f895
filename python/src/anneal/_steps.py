"""Steps: functions with side effects, each with an optional undo function."""

from __future__ import annotations

import asyncio
import difflib
import functools
import hashlib
import inspect
import json
import logging
import re
import sys
import threading
import time
import types
import typing
from collections.abc import AsyncIterable, Callable, Generator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar, overload

from ._wire import work

if TYPE_CHECKING:
    from ._calls import Result

Function = TypeVar("Function", bound=Callable[..., Any])
Lost = Literal["again", "undo", "ask"]
_KINDS = {str: 1, int: 2, float: 3, bool: 4, list: 5, tuple: 5, dict: 6}
REGISTRY: dict[str, Step[Any]] = {}


class Context:
    """Execution context of a step, passed as its `ctx` argument."""

    def __init__(self, call: Any, on_progress: Callable[[str], None]) -> None:
        """Build the context from the cluster's call message."""
        self.key: str = call.known.private.decode(errors="replace") or call.key
        """Idempotency key, shared by all attempts of the step and by `read` and `undo` of the object that it created.
        Pass the key to services that deduplicate requests. Each `update` has its own key."""
        self.token: int = call.token
        """Fencing token, which increases with every call for the same object. A service that stores the highest can reject stale calls."""
        self.flow: str = call.stack
        self.step: str = call.resource
        self._on_progress = on_progress
        self._monotonic_deadline = time.monotonic() + call.ends_in_ms / 1000 if call.ends_in_ms else float("inf")
        self.deadline: float = time.time() + self.seconds_left
        """The `time.time()` timestamp at which `seconds_left` reaches zero."""
        self._cancelled = threading.Event()
        self.partial_result: Any = None
        """The value last passed to `record_partial`, or None."""

    @property
    def half_made(self) -> Any:
        """Alias of `partial_result`."""
        return self.partial_result

    @half_made.setter
    def half_made(self, result: Any) -> None:
        self.partial_result = result

    @property
    def cancelled(self) -> bool:
        """Whether the step must stop because it is no longer needed, it timed out, or the worker lost its cluster."""
        return self._cancelled.is_set() or self.seconds_left <= 0

    @property
    def seconds_left(self) -> float:
        """Seconds until the deadline, after which the step must not cause side effects."""
        return self._monotonic_deadline - time.monotonic()

    def wait(self, seconds: float) -> bool:
        """Sleep for `seconds` or until the step is cancelled, and return whether it is cancelled."""
        return self._cancelled.wait(min(seconds, max(self.seconds_left, 0))) or self.cancelled

    def log(self, text: object) -> None:
        """Report progress. The message is shown while the step runs and is stored with its outcome."""
        logging.getLogger(f"anneal.{self.flow}").info("%s: %s", self.step, text)
        self._on_progress(str(text))

    def record_partial(self, result: Any) -> Any:
        """Record and return a partial result. If the step fails later, `undo` is called with that result."""
        self.partial_result = result
        return result

    def made(self, result: Any) -> Any:
        """Call `record_partial`, of which this method is an alias."""
        return self.record_partial(result)

    def cancel(self) -> None:
        """Ask the step to stop."""
        self._cancelled.set()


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
        for option, alias in _OPTION_ALIASES.items():
            if option in options and alias in options:
                raise TypeError(f"{self.type}: got both {option!r} and its alias {alias!r}; pass only {option!r}")
        self.previous_names: tuple[str, ...] = _as_tuple(options.get("previous_names", options.get("former")))
        self.overlaps: bool = options.get("overlaps", False)
        self.stateful: bool = options.get("stateful", True)
        self.undo: Callable[..., Any] | None = options.get("undo")
        self.read: Callable[..., Any] | None = options.get("read")
        self.update: Callable[..., Any] | None = options.get("update")
        self.retry: tuple[type[BaseException], ...] = _as_tuple(options.get("retry"))
        self.lost: Lost = options.get("lost", "again")
        self.secret: frozenset[str] = frozenset(_as_tuple(options.get("secret")))
        self.timeout: float | None = options.get("timeout")
        self.concurrency: int = options.get("concurrency", options.get("at_a_time")) or 0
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
        self._check_options(options)
        for name in ("undo", "read", "update"):
            self._check_callback(name, options.get(name))
        existing = REGISTRY.get(self.type)
        if existing and "<locals>" in function.__qualname__:
            raise TypeError(f"step {self.type} is already defined: give this one a unique name with step(name='…::…')")
        REGISTRY[self.type] = self

    @property
    def former(self) -> tuple[str, ...]:
        """Alias of `previous_names`."""
        return self.previous_names

    @former.setter
    def former(self, names: tuple[str, ...]) -> None:
        self.previous_names = names

    @property
    def at_a_time(self) -> int:
        """Alias of `concurrency`."""
        return self.concurrency

    @at_a_time.setter
    def at_a_time(self, limit: int) -> None:
        self.concurrency = limit

    def _check_options(self, options: Mapping[str, Any]) -> None:
        """Reject invalid options when the step is defined, instead of when they are first used."""
        for name in sorted(self.secret - self.parameters.keys()):
            if self._var_keyword is None:
                raise TypeError(f"secret of {self.type}: the step has no parameter {name!r}")
        for error in self.retry:
            if not (isinstance(error, type) and issubclass(error, BaseException)):
                raise TypeError(f"retry of {self.type}: {error!r} is not an exception class")
        if self.lost not in typing.get_args(Lost):
            raise TypeError(f"lost of {self.type} must be one of {', '.join(typing.get_args(Lost))}, not {self.lost!r}")
        for option, value in (("timeout", self.timeout), ("at_a_time" if "at_a_time" in options else "concurrency", self.concurrency)):
            if value is not None and not (isinstance(value, (int, float)) and value >= 0):
                raise TypeError(f"{option} of {self.type}: {value!r} is not a non-negative number")

    def _result_parameters(self, function: Callable[..., Any]) -> list[str]:
        """Return the parameters of an `undo`, `read` or `update` function that could receive the step's result."""
        named = [param for param in _parameters(function) if param.kind != param.VAR_KEYWORD]
        candidates = [param for param in named if param.name != "ctx" and param.name not in self.parameters]
        # In both `delete(box, force=False)` and `delete(box=None, force=False)`, `box` receives the result and `force` does not.
        return [param.name for param in candidates if param.default is param.empty] or [
            param.name for param in candidates if param.default is None
        ]

    def takes_result(self, function: Callable[..., Any] | None) -> bool:
        """Return whether an `undo`, `read` or `update` function receives the step's result."""
        return function is not None and bool(self._result_parameters(function))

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

    def __call__(self, *args: Any, **kwargs: Any) -> Result:
        """Add a call of this step to the current flow."""
        from ._flow import Flow  # noqa: PLC0415 - avoids an import cycle

        return Flow.present().add(self, None, self.bind(args, kwargs))

    def named(self, name: str) -> Callable[..., Result]:
        """Return a callable that adds this step under an explicit name.

        The call keeps its identity when its arguments change, so it is updated or replaced.
        """
        from ._flow import Flow  # noqa: PLC0415 - avoids an import cycle

        return lambda *args, **kwargs: Flow.present().add(self, name, self.bind(args, kwargs))

    def bind(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        """Map arguments to parameter names, raising `TypeError` as a normal call would."""
        bound = self._signature.bind(*args, **kwargs).arguments
        return {**{name: value for name, value in bound.items() if name != self._var_keyword}, **bound.get(self._var_keyword or "", {})}

    def told(self) -> Any:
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
        )
        for name, parameter in self.parameters.items():
            if name == self._var_keyword:
                continue
            hint = _annotated_class(self.function, parameter)
            required = parameter.default is parameter.empty
            declaration.properties.add(
                name=name,
                kind=_KINDS.get(hint, 0) if isinstance(hint, type) and required else 0,
                required=required,
                secret=name in self.secret,
                in_place=self.update is not None,
            )
        return declaration

    def call(self, function: Callable[..., Any], ctx: Context, arguments: Mapping[str, Any], result: Any = None) -> Any:
        """Call the step's function, or its `undo`, `read` or `update` function.

        Parameters named like those of the step receive the step's arguments. A parameter with another name receives
        `result`.
        """
        candidates = self._result_parameters(function)
        keywords: dict[str, Any] = {}
        positional: list[Any] = []
        for parameter in _parameters(function):
            if parameter.kind == parameter.VAR_KEYWORD:
                keywords.update({name: value for name, value in arguments.items() if name not in keywords})
                continue
            if parameter.name == "ctx":
                value: Any = ctx
            elif step_parameter := self.parameters.get(parameter.name):
                # An omitted argument takes this function's default, or else the default that the step ran with.
                default = next((param.default for param in (parameter, step_parameter) if param.default is not param.empty), None)
                value = arguments.get(parameter.name, default)
            else:
                value = result if parameter.name in candidates else parameter.default
            if parameter.kind == parameter.POSITIONAL_ONLY:
                positional.append(value)
            else:
                keywords[parameter.name] = value
        return _run_to_completion(function(*positional, **keywords), ctx)


@overload
def step(function: Function, /) -> Step[Function]: ...
@overload
def step(
    *,
    undo: Callable[..., Any] | None = None,
    read: Callable[..., Any] | None = None,
    update: Callable[..., Any] | None = None,
    name: str | None = None,
    retry: type[BaseException] | tuple[type[BaseException], ...] = (),
    lost: Lost = "again",
    secret: str | tuple[str, ...] = (),
    timeout: float | None = None,
    concurrency: int | None = None,
    overlaps: bool = False,
    stateful: bool = True,
    previous_names: str | tuple[str, ...] = (),
    at_a_time: int | None = None,
    former: str | tuple[str, ...] = (),
) -> Callable[[Function], Step[Function]]: ...
def step(function: Function | None = None, /, *, name: str | None = None, **options: Any) -> Any:
    """Define a step. Use as `@step` or `@step(option=…)`.

    The `undo`, `read` and `update` functions can take any of the step's arguments by name, `ctx`, and the step's result
    under any other name.

    Options:
        undo: Reverts the step.
        read: Checks whether the step's object still exists. Returns the current result, True to keep the stored result,
            or None or False if the object is absent.
        update: Applies changed arguments in place. Returns the new result, or None to keep the stored result. Without
            `update`, the step is undone and run again.
        name: The resource type name in templates, such as `shop::Invoice`.
        retry: Additional exception classes that cause a retry.
        lost: The recovery policy if the process died during a step that has no `read`. "again" reruns the step with the
            same `ctx.key`, "undo" undoes it first, and "ask" waits for an operator.
        secret: Names of arguments whose values are never displayed.
        timeout: The time limit in seconds.
        concurrency: The maximum number of concurrent calls across all workers. Alias: `at_a_time`.
        overlaps: Whether a replacement may be created before the old object is undone.
        stateful: Whether undoing the step could lose data. If False, Anneal may undo or replace the step without the
            operator's consent, for example to repair drift.
        previous_names: Earlier type names of the step, under which objects may still need to be undone. Alias:
            `former`.
    """
    if function is not None:
        return Step(function, name, options)
    return lambda function: Step(function, name, options)


# Maps an option to its older name, which remains valid.
_OPTION_ALIASES = {"concurrency": "at_a_time", "previous_names": "former"}
_OPTIONS = frozenset(
    ("undo", "read", "update", "retry", "lost", "secret", "timeout", "overlaps", "stateful", *_OPTION_ALIASES, *_OPTION_ALIASES.values())
)


def _as_tuple(value: Any) -> tuple[Any, ...]:
    """Normalize None, a single value or a collection to a tuple."""
    if value is None:
        return ()
    return tuple(value) if isinstance(value, (tuple, list, set, frozenset)) else (value,)


@functools.cache
def _parameters(function: Callable[..., Any]) -> tuple[inspect.Parameter, ...]:
    return tuple(inspect.signature(function).parameters.values())


def _annotated_class(function: Callable[..., Any], parameter: inspect.Parameter) -> Any:
    """Return the annotated class of a parameter, or None if the annotation cannot be resolved at run time."""
    if isinstance(function, functools.partial):
        return None
    holder = types.SimpleNamespace(__annotations__={"it": parameter.annotation})
    try:
        hint = typing.get_type_hints(holder, getattr(inspect.unwrap(function), "__globals__", {}))["it"]
    except (NameError, AttributeError, TypeError, SyntaxError):
        return None
    return typing.get_origin(hint) or hint


def _run_to_completion(value: Any, ctx: Context) -> Any:
    if inspect.isawaitable(value):
        return asyncio.run(_await(value))
    if inspect.isasyncgen(value):
        return asyncio.run(_log_async_generator(value, ctx))
    if isinstance(value, Generator):
        while True:
            try:
                ctx.log(next(value))
            except StopIteration as end:
                return end.value
    return value


async def _log_async_generator(messages: AsyncIterable[Any], ctx: Context) -> None:
    """Log each value that an async generator yields. Async generators cannot return a result."""
    async for text in messages:
        ctx.log(text)


async def _await(value: Any) -> Any:
    return await value


def _type_prefix(function: Callable[..., Any]) -> str:
    name = function.__module__
    if name == "__main__":
        # Script names such as `main.py` are not unique, so add a hash of the path.
        script = Path(sys.argv[0] or "main").resolve()
        name = f"{script.stem}-{hashlib.sha256(str(script).encode()).hexdigest()[:6]}"
    words = [re.sub(r"[^\w-]", "_", word) for word in name.split(".")]
    return "::".join(word if word[:1].isalpha() else f"_{word}" for word in words)


def as_json(value: Any) -> str:
    """Serialize a value as strict JSON, raising an error for NaN, infinity and unsupported types."""
    return json.dumps(value, allow_nan=False)
