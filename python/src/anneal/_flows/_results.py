"""The values that flows return: results and planned changes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, TypeVar, overload

from anneal._calls import Call, Result, unwrap
from anneal._values import decode_result

T = TypeVar("T")


class Results(Mapping[str, Any]):
    """The results of a flow, indexed by step name or by the `Result` that a step call returned."""

    def __init__(self, values: dict[str, Any], calls: Iterable[Call] = ()) -> None:
        """Wrap a mapping from step names to stored results. The results of `calls` are decoded by their annotations."""
        self._values = values
        self._calls = {call.name: call for call in calls}
        self._masked = {call.unmasked_label: name for name, call in self._calls.items() if call.unmasked_label != call.short_label}

    @overload
    def __getitem__(self, key: Result[T]) -> T: ...
    @overload
    def __getitem__(self, key: str) -> Any: ...
    def __getitem__(self, key: str | Result[Any]) -> Any:
        """Return the result of a step, or the item of the result that `key` references."""
        key = unwrap(key)
        if isinstance(key, Result):
            return key.resolve(self._values[key.name])
        key = key if key in self._values else self._masked.get(key, key)
        call = self._calls.get(key)
        return Result(call).resolve(self._values[key]) if call else decode_result(self._values[key])

    def __iter__(self) -> Iterator[str]:
        """Iterate over the step names."""
        return iter(self._values)

    def __len__(self) -> int:
        """Return the number of results."""
        return len(self._values)

    def __str__(self) -> str:
        """Format one result per line."""
        return "\n".join(f"{name}: {value}" for name, value in self.items())

    __repr__ = __str__


class Change:
    """A planned change to one step, as returned by `Flow.preview`."""

    def __init__(self, step: str, action: str, arguments: list[str]) -> None:
        """Store the step name, the action and the changed arguments."""
        self.step = step
        self.action = action
        """The planned action: `create`, `update`, `replace` or `delete`."""
        self.arguments = arguments
        """The names of the arguments that changed."""

    def __repr__(self) -> str:
        """Format the change as a single line."""
        return f"{self.action} {self.step}" + (f" ({', '.join(self.arguments)})" if self.arguments else "")
