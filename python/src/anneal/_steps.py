"""Steps: functions that change the world, each with the function that takes it back."""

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
ALL: dict[str, Step[Any]] = {}


class Context:
    """What a step is told of its surroundings, as its argument `ctx`."""

    def __init__(self, call: Any, said: Callable[[str], None]) -> None:
        """Take it from the call."""
        self.key: str = call.known.private.decode(errors="replace") or call.key
        """Names the one effect that is wanted: all attempts at it have the same, and so have `read` and `undo` of what it has made.
        Services that take such a key do it once. An `update` is an effect of its own."""
        self.token: int = call.token
        """Grows with every call for the same object: who keeps the largest can refuse one that comes late."""
        self.flow: str = call.stack
        self.step: str = call.resource
        self._said = said
        self._ends = time.monotonic() + call.ends_in_ms / 1000 if call.ends_in_ms else float("inf")
        self.deadline: float = time.time() + self.seconds_left
        """When `seconds_left` are over, as `time.time()` counts."""
        self._cancelled = threading.Event()
        self.half_made: Any = None

    @property
    def cancelled(self) -> bool:
        """Whether the step has to end: somebody wants it no more, its time is over, or this program has lost its cluster."""
        return self._cancelled.is_set() or self.seconds_left <= 0

    @property
    def seconds_left(self) -> float:
        """Until it must have no effect any more."""
        return self._ends - time.monotonic()

    def wait(self, seconds: float) -> bool:
        """Sleep, and wake early if the step is cancelled; say whether it is."""
        return self._cancelled.wait(min(seconds, max(self.seconds_left, 0))) or self.cancelled

    def log(self, text: object) -> None:
        """Tell people something: it is shown while the step runs, and kept with its end."""
        logging.getLogger(f"anneal.{self.flow}").info("%s: %s", self.step, text)
        self._said(str(text))

    def made(self, result: Any) -> Any:
        """Say what is there already. Should the step fail after this, `undo` is called with it."""
        self.half_made = result
        return result

    def cancel(self) -> None:
        """Have it end."""
        self._cancelled.set()


class Step(Generic[Function]):
    """A function that flows call, and templates by its name."""

    def __init__(self, function: Function, type_name: str | None, options: Mapping[str, Any]) -> None:
        """Make it of a function."""
        self.function = function
        unknown = options.keys() - _OPTIONS
        if unknown:
            near = difflib.get_close_matches(min(unknown), _OPTIONS, 1)
            raise TypeError(f"a step has no option {min(unknown)!r}" + (f"; did you mean {near[0]!r}?" if near else ""))
        if type_name is None and not function.__name__.isidentifier():
            raise TypeError("a function without a name of its own needs one: step(name='shop::Invoice')")
        self.type = type_name or f"{_module(function)}::{function.__name__}"
        self.former: tuple[str, ...] = _all_of(options.get("former"))
        self.overlaps: bool = options.get("overlaps", False)
        self.undo: Callable[..., Any] | None = options.get("undo")
        self.read: Callable[..., Any] | None = options.get("read")
        self.update: Callable[..., Any] | None = options.get("update")
        self.retry: tuple[type[BaseException], ...] = _all_of(options.get("retry"))
        self.lost: Lost = options.get("lost", "again")
        self.secret: frozenset[str] = frozenset(_all_of(options.get("secret")))
        self.timeout: float | None = options.get("timeout")
        self.at_a_time: int = options.get("at_a_time") or 0
        functools.update_wrapper(self, function)
        parameters = list(inspect.signature(function).parameters.values())
        if parameters and parameters[0].name in ("self", "cls"):
            raise TypeError(f"{function.__qualname__} is a method, and a step is a function: whoever carries it out has no such object")
        self.parameters = {it.name: it for it in parameters if it.name != "ctx"}
        self._signature = inspect.Signature(list(self.parameters.values()))
        self._rest = next((name for name, it in self.parameters.items() if it.kind == it.VAR_KEYWORD), None)
        for parameter in self.parameters.values():
            if parameter.kind in (parameter.VAR_POSITIONAL, parameter.POSITIONAL_ONLY):
                raise TypeError(f"{self.type}: the arguments of a step have names, and `{parameter}` has none")
        self._check_options()
        for name in ("undo", "read", "update"):
            self._check(name, options.get(name))
        before = ALL.get(self.type)
        if before and "<locals>" in function.__qualname__:
            raise TypeError(f"there is a step {self.type} already, and this is another one: name it, step(name='…::…')")
        ALL[self.type] = self

    def _check_options(self) -> None:
        """Refuse what would only be noticed once it matters."""
        for name in sorted(self.secret - self.parameters.keys()):
            if self._rest is None:
                raise TypeError(f"secret of {self.type}: there is no argument {name!r}")
        for error in self.retry:
            if not (isinstance(error, type) and issubclass(error, BaseException)):
                raise TypeError(f"retry of {self.type}: {error!r} is no class of exceptions")
        if self.lost not in typing.get_args(Lost):
            raise TypeError(f"lost of {self.type} is one of {', '.join(typing.get_args(Lost))}, and not {self.lost!r}")
        for what, value in (("timeout", self.timeout), ("at_a_time", self.at_a_time)):
            if value is not None and not (isinstance(value, (int, float)) and value >= 0):
                raise TypeError(f"{what} of {self.type}: {value!r} is no number from 0 on")

    def _others(self, function: Callable[..., Any]) -> list[str]:
        """Name the arguments of `undo`, `read` or `update` that could be meant for what the step gave."""
        named = [it for it in _parameters(function) if it.kind != it.VAR_KEYWORD]
        others = [it for it in named if it.name != "ctx" and it.name not in self.parameters]
        # In `delete(box, force=False)` and `delete(box=None, force=False)` it is the box, and never `force`.
        return [it.name for it in others if it.default is it.empty] or [it.name for it in others if it.default is None]

    def takes_result(self, function: Callable[..., Any] | None) -> bool:
        """Say whether `undo`, `read` or `update` is given what the step gave."""
        return function is not None and bool(self._others(function))

    def _check(self, what: str, function: Callable[..., Any] | None) -> None:
        """Find what is misspelt while nothing has happened."""
        if function is None:
            return
        others = self._others(function)
        if len(others) > 1:
            near = {other: difflib.get_close_matches(other, self.parameters, 1) for other in others}
            hints = "".join(f"; did you mean {match[0]} by {other}?" for other, match in near.items() if match)
            raise TypeError(f"{what} of {self.type} takes {' and '.join(others)}: only one of them can be what the step gave{hints}")

    def __call__(self, *args: Any, **kwargs: Any) -> Result:
        """Add it to the flow that is being written."""
        from ._flow import Flow  # noqa: PLC0415 - flows are made of steps

        return Flow.present().add(self, None, self.bind(args, kwargs))

    def named(self, name: str) -> Callable[..., Result]:
        """Give this call a name of its own. With other arguments it is the same step then, and is changed or made anew."""
        from ._flow import Flow  # noqa: PLC0415 - as above

        return lambda *args, **kwargs: Flow.present().add(self, name, self.bind(args, kwargs))

    def bind(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        """Give each argument its name, and complain as Python does."""
        bound = self._signature.bind(*args, **kwargs).arguments
        return {**{name: value for name, value in bound.items() if name != self._rest}, **bound.get(self._rest or "", {})}

    def told(self) -> Any:
        """Say how templates see it."""
        said = work.Type(
            name=self.type,
            description=(inspect.getdoc(self.function) or "").split("\n\n")[0],
            any_property=self._rest is not None,
            reads=self.read is not None,
            timeout_ms=int((self.timeout or 0) * 1000),
            calls_at_a_time=self.at_a_time,
            overlaps=self.overlaps,
            undoes=self.undo is not None,
        )
        for name, parameter in self.parameters.items():
            if name == self._rest:
                continue
            hint = _hint(self.function, parameter)
            required = parameter.default is parameter.empty
            said.properties.add(
                name=name,
                kind=_KINDS.get(hint, 0) if isinstance(hint, type) and required else 0,
                required=required,
                secret=name in self.secret,
                in_place=self.update is not None,
            )
        return said

    def call(self, function: Callable[..., Any], ctx: Context, arguments: Mapping[str, Any], result: Any = None) -> Any:
        """Call the step's function, or one that belongs to it: arguments by the step's own names, what it gave by any other."""
        others = self._others(function)
        given: dict[str, Any] = {}
        positional: list[Any] = []
        for parameter in _parameters(function):
            if parameter.kind == parameter.VAR_KEYWORD:
                given.update({name: value for name, value in arguments.items() if name not in given})
                continue
            if parameter.name == "ctx":
                value: Any = ctx
            elif own := self.parameters.get(parameter.name):
                # An argument that the call left out has the step's default, which it was done with, unless this function has its own.
                default = next((it.default for it in (parameter, own) if it.default is not it.empty), None)
                value = arguments.get(parameter.name, default)
            else:
                value = result if parameter.name in others else parameter.default
            if parameter.kind == parameter.POSITIONAL_ONLY:
                positional.append(value)
            else:
                given[parameter.name] = value
        return _finished(function(*positional, **given), ctx)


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
    at_a_time: int | None = None,
    overlaps: bool = False,
    former: str | tuple[str, ...] = (),
) -> Callable[[Function], Step[Function]]: ...
def step(function: Function | None = None, /, *, name: str | None = None, **options: Any) -> Any:
    """Make a step of a function.

    `undo` takes back what it did. `read` says whether that is still there: what it gives is the step's result, True the one that is
    known, and None or False nothing. `update` changes it when arguments change, and gives the new result, or None if that stays; without
    it, the old one is undone and it is made anew.
    These are given arguments by the names of the step's own, `ctx`, and what the step gave under any other name.

    `retry`: exceptions after which it is tried again. `lost`: what happens when the program died during the step, and there is no
    `read`: it is called again with the same `ctx.key`, undone first, or a person is asked. `secret`: arguments that nobody is shown.
    `overlaps`: when it is made anew, that may come before the old one is undone, since both can be there. `former`: names that it had
    before, under which things are still to be undone.
    `timeout`: seconds. `at_a_time`: so many at most, over all programs. `name`: as templates have it, such as `shop::Invoice`.
    """
    if function is not None:
        return Step(function, name, options)
    return lambda function: Step(function, name, options)


_OPTIONS = frozenset(("undo", "read", "update", "retry", "lost", "secret", "timeout", "at_a_time", "overlaps", "former"))


def _all_of(given: Any) -> tuple[Any, ...]:
    """Take one as well as several."""
    if given is None:
        return ()
    return tuple(given) if isinstance(given, (tuple, list, set, frozenset)) else (given,)


@functools.cache
def _parameters(function: Callable[..., Any]) -> tuple[inspect.Parameter, ...]:
    return tuple(inspect.signature(function).parameters.values())


def _hint(function: Callable[..., Any], parameter: inspect.Parameter) -> Any:
    """Give the class that an argument is said to have. One that only a type checker can find says nothing."""
    if isinstance(function, functools.partial):
        return None
    alone = types.SimpleNamespace(__annotations__={"it": parameter.annotation})
    try:
        hint = typing.get_type_hints(alone, getattr(inspect.unwrap(function), "__globals__", {}))["it"]
    except (NameError, AttributeError, TypeError, SyntaxError):
        return None
    return typing.get_origin(hint) or hint


def _finished(value: Any, ctx: Context) -> Any:
    if inspect.isawaitable(value):
        return asyncio.run(_awaited(value))
    if inspect.isasyncgen(value):
        return asyncio.run(_gone_through(value, ctx))
    if isinstance(value, Generator):
        while True:
            try:
                ctx.log(next(value))
            except StopIteration as end:
                return end.value
    return value


async def _gone_through(said: AsyncIterable[Any], ctx: Context) -> None:
    """Tell what it yields. An async generator gives nothing at its end."""
    async for text in said:
        ctx.log(text)


async def _awaited(value: Any) -> Any:
    return await value


def _module(function: Callable[..., Any]) -> str:
    name = function.__module__
    if name == "__main__":
        # Every team has a `main.py`.
        script = Path(sys.argv[0] or "main").resolve()
        name = f"{script.stem}-{hashlib.sha256(str(script).encode()).hexdigest()[:6]}"
    words = [re.sub(r"[^\w-]", "_", word) for word in name.split(".")]
    return "::".join(word if word[:1].isalpha() else f"_{word}" for word in words)


def as_json(value: Any) -> str:
    """Write a value; one that JSON has no word for is an error that says so."""
    return json.dumps(value, allow_nan=False)
