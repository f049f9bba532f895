"""Static types of `anneal.step` and of step calls. Only type checkers import this module.

Python cannot express "every parameter also accepts a `Result` of its type", so overloads cover the first six positional
arguments. `Result.ref` covers keyword arguments and the items of containers.
"""

# ruff: noqa: PYI001, PYI021
# mypy: disable-error-code="overload-overlap, override"
# pyright: reportOverlappingOverload=false

from collections.abc import Callable, Coroutine, Generator, Iterable
from typing import Any, Concatenate, Generic, ParamSpec, Protocol, TypeVar, overload

from ._calls import Result
from ._context import Context
from ._steps import Function, Step

P = ParamSpec("P")
Rest = ParamSpec("Rest")
R_co = TypeVar("R_co", covariant=True)
Signature_co = TypeVar("Signature_co", bound=Callable[..., Any], covariant=True)
T = TypeVar("T")
A = TypeVar("A")
B = TypeVar("B")
C = TypeVar("C")
D = TypeVar("D")
E = TypeVar("E")
F = TypeVar("F")

class WithContext(Protocol[P, R_co]):
    """A function whose first parameter is named `ctx`."""

    def __call__(self, ctx: Context, *args: P.args, **kwargs: P.kwargs) -> R_co: ...

class Caller(Generic[Signature_co]):
    """Adds a call to the current flow. The signature is that of the step without `ctx`, after awaiting."""

    @overload
    def __call__(self: Caller[Callable[P, T]], *args: P.args, **kwargs: P.kwargs) -> Result[T]: ...
    @overload
    def __call__(
        self: Caller[Callable[Concatenate[A, Rest], T]], a: A | Result[A], /, *args: Rest.args, **kwargs: Rest.kwargs
    ) -> Result[T]: ...
    @overload
    def __call__(
        self: Caller[Callable[Concatenate[A, B, Rest], T]], a: A | Result[A], b: B | Result[B], /, *args: Rest.args, **kwargs: Rest.kwargs
    ) -> Result[T]: ...
    @overload
    def __call__(
        self: Caller[Callable[Concatenate[A, B, C, Rest], T]],
        a: A | Result[A],
        b: B | Result[B],
        c: C | Result[C],
        /,
        *args: Rest.args,
        **kwargs: Rest.kwargs,
    ) -> Result[T]: ...
    @overload
    def __call__(
        self: Caller[Callable[Concatenate[A, B, C, D, Rest], T]],
        a: A | Result[A],
        b: B | Result[B],
        c: C | Result[C],
        d: D | Result[D],
        /,
        *args: Rest.args,
        **kwargs: Rest.kwargs,
    ) -> Result[T]: ...
    @overload
    def __call__(
        self: Caller[Callable[Concatenate[A, B, C, D, E, Rest], T]],
        a: A | Result[A],
        b: B | Result[B],
        c: C | Result[C],
        d: D | Result[D],
        e: E | Result[E],
        /,
        *args: Rest.args,
        **kwargs: Rest.kwargs,
    ) -> Result[T]: ...
    @overload
    def __call__(
        self: Caller[Callable[Concatenate[A, B, C, D, E, F, Rest], T]],
        a: A | Result[A],
        b: B | Result[B],
        c: C | Result[C],
        d: D | Result[D],
        e: E | Result[E],
        f: F | Result[F],
        /,
        *args: Rest.args,
        **kwargs: Rest.kwargs,
    ) -> Result[T]: ...

class TypedStep(Caller[Signature_co], Step[Function], Generic[Function, Signature_co]):
    """A step with known parameter and result types."""

    def named(self, name: str) -> Caller[Signature_co]: ...
    # The items go to a later parameter if `shared` contains the earlier ones.
    @overload
    def map(
        self: TypedStep[Any, Callable[Concatenate[A, Rest], T]], items: Iterable[A | Result[A]] | Result[Iterable[A]], /, **shared: Any
    ) -> Result[list[T]]: ...
    @overload
    def map(
        self: TypedStep[Any, Callable[Concatenate[B, A, Rest], T]], items: Iterable[A | Result[A]] | Result[Iterable[A]], /, **shared: Any
    ) -> Result[list[T]]: ...
    @overload
    def map(
        self: TypedStep[Any, Callable[Concatenate[B, C, A, Rest], T]],
        items: Iterable[A | Result[A]] | Result[Iterable[A]],
        /,
        **shared: Any,
    ) -> Result[list[T]]: ...
    @overload
    def map(
        self: TypedStep[Any, Callable[Concatenate[B, C, D, A, Rest], T]],
        items: Iterable[A | Result[A]] | Result[Iterable[A]],
        /,
        **shared: Any,
    ) -> Result[list[T]]: ...

class StepDecorator(Protocol):
    """The type of `anneal.step(option=…)`."""

    @overload
    def __call__(
        self, function: WithContext[P, Coroutine[Any, Any, T]], /
    ) -> TypedStep[WithContext[P, Coroutine[Any, Any, T]], Callable[P, T]]: ...
    @overload
    def __call__(
        self, function: WithContext[P, Generator[Any, Any, T]], /
    ) -> TypedStep[WithContext[P, Generator[Any, Any, T]], Callable[P, T]]: ...
    @overload
    def __call__(self, function: WithContext[P, T], /) -> TypedStep[WithContext[P, T], Callable[P, T]]: ...
    @overload
    def __call__(
        self, function: Callable[P, Coroutine[Any, Any, T]], /
    ) -> TypedStep[Callable[P, Coroutine[Any, Any, T]], Callable[P, T]]: ...
    @overload
    def __call__(
        self, function: Callable[P, Generator[Any, Any, T]], /
    ) -> TypedStep[Callable[P, Generator[Any, Any, T]], Callable[P, T]]: ...
    @overload
    def __call__(self, function: Callable[P, T], /) -> TypedStep[Callable[P, T], Callable[P, T]]: ...
