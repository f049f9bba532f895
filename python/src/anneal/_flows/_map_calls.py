"""The call that `Step.map` adds to a flow."""

from __future__ import annotations

import functools
import types
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from anneal._calls import Call, Result, fingerprint, results_in, to_template, unwrap
from anneal._stacks._map_template import MAX_ITEMS, ItemCall
from anneal._values._template import from_template
from anneal._values._upgrade import stored_forms

if TYPE_CHECKING:
    from anneal._steps import Step


class MapCall(Call):
    """A call that runs a step once for each item of a list. The list is the first argument."""

    def __init__(self, step: Step[Any], items: Any, shared: Mapping[str, Any], stage: int) -> None:
        """Validate the arguments. `stage` is the number of waits that precede the map."""
        where = f"{step.function.__name__}.map"
        free = [name for name, parameter in step.parameters.items() if name not in shared and parameter.kind != parameter.VAR_KEYWORD]
        if not free:
            raise TypeError(f"{where}: the step has no parameter left to receive the items")
        self.item_parameter = free[0]
        self.stage = stage
        if self.item_parameter in step.secret:
            raise TypeError(f"{where}: items identify their steps, so they cannot be passed to the secret parameter {free[0]!r}")
        items = _checked_items(unwrap(items), where)
        arguments = step.bind((), {self.item_parameter: items, **shared})
        if isinstance(items, Result):
            super().__init__(step, None, {self.item_parameter: items} | arguments)
        else:
            # The parameter's annotation applies to each item, not to the list.
            super().__init__(step, None, {name: value for name, value in arguments.items() if name != free[0]})
            self.encoded[free[0]] = [Call(step, None, {free[0]: item}).encoded[free[0]] for item in items]
        self.hint = types.GenericAlias(list, (self.hint,))

    def label(self, max_arguments: int | None = 1) -> str:
        """Return a label that does not change with the items of a literal list."""
        function = self.step.function.__name__
        if self.item_parameter not in self.arguments:
            return f"{function}.map(…)"
        return f"{function}.map{super().label(max_arguments).removeprefix(function)}"

    def may_contain(self, call: Call) -> bool:
        """Return whether an ordinary call could also be an item of this map."""
        return call.step.type == self.step.type and self.may_list(to_template(call.encoded.get(self.item_parameter)))

    def may_list(self, expression: Any) -> bool:
        """Return whether the list could contain the value of a template expression."""
        return self._literal_items is None or fingerprint(expression) in self._literal_items

    @property
    def is_computed(self) -> bool:
        """Whether the list depends on the result of a step."""
        return self._literal_items is None

    @functools.cached_property
    def _literal_items(self) -> set[str] | None:
        """The fingerprints of the items, or None if the list depends on the result of a step."""
        items = self.encoded[self.item_parameter]
        return {fingerprint(to_template(item)) for item in items} if next(results_in(items), None) is None else None

    def _property(self, name: str) -> Any:
        """Keep the stored form of literal items, because the worker that expands the map may lack their classes."""
        stored = (self.previous or {}).get(name)
        if name == self.item_parameter and isinstance(stored, list) and not self.is_computed:
            items = stored_forms(self.encoded[name], from_template(stored), functools.partial(self.step.decode_argument, name))
            if items != self.encoded[name]:
                return to_template(items)
        return super()._property(name)

    def item_call(self) -> ItemCall:
        """Return the call for each item. Names must have been assigned."""
        shared = {name: value for name, value in self.properties().items() if name != self.item_parameter}
        return ItemCall(self.type, self.step.function.__name__, self.item_parameter, shared)


def _checked_items(items: Any, where: str) -> Any:
    if isinstance(items, Result):
        return items
    if isinstance(items, (str, bytes, Mapping)) or not isinstance(items, Iterable):
        raise TypeError(f"{where} needs a list or the result of a step, not {type(items).__name__}")
    # The order of a set differs between runs, which would repeat the steps that use the map's result.
    listed = sorted(items, key=repr) if isinstance(items, (set, frozenset)) else list(items)
    if len(listed) > MAX_ITEMS:
        raise ValueError(f"{where}: the list has {len(listed)} items, but the limit is {MAX_ITEMS}: map over batches of items")
    return listed
