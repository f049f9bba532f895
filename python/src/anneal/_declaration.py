"""Combines the calls that a program has declared with the stored template. This module performs no I/O."""

from __future__ import annotations

from dataclasses import dataclass, field

from . import _map_template
from ._barriers import add_barriers
from ._calls import Call, results_in
from ._errors import AnnealError
from ._map_calls import MapCall
from ._names import assign_names
from ._template import OPEN, Resource, Template, is_internal


@dataclass
class StoredFlow:
    """The state that earlier submissions left in the cluster."""

    template: Template = field(default_factory=Template)
    pending_undos: dict[str, Resource] = field(default_factory=dict)
    has_failed: bool = False

    def step_types(self) -> set[str]:
        """Return the types of the stored steps that a program defines."""
        return _map_template.step_types(self.pending_undos | self.template.resources)


class Declaration:
    """The calls of one run of a flow, in program order."""

    def __init__(self, flow: str) -> None:
        """Start without calls."""
        self._flow = flow
        self.calls: list[Call] = []
        self.submitted = 0
        """The number of leading calls that were submitted, and whose names are therefore final."""

    @property
    def maps(self) -> list[MapCall]:
        """The calls that are maps."""
        return [call for call in self.calls if isinstance(call, MapCall)]

    def build(self, description: str, stored: StoredFlow, *, is_open: bool) -> Template:
        """Return the template to submit. If `is_open` is set, the template keeps every stored step."""
        self._check_explicit_names()
        previous = stored.template
        assign_names(self.calls, stored.pending_undos | previous.resources, submitted=self.submitted, is_open=is_open)
        resources = {call.name: {"type": call.step.type, "properties": call.properties()} for call in self.calls}
        add_barriers(self.calls, resources)
        template = Template(description, resources, {name: (kind, text) for call in self.calls for name, kind, text in call.secrets()})
        maps = self.maps
        for position, call in enumerate(maps):
            _map_template.declare(template, call.name, call.item_call(), position=position, stage=call.stage)
        if maps:
            _map_template.keep_expansions(template, previous, expands_again=stored.has_failed)
        if is_open:
            template.hold(template.retain(previous, previous.resources), OPEN)
            template.resources[OPEN] = {"type": "OS::Heat::None", "depends_on": [call.name for call in self.calls]}
        elif maps:
            types = {call.step.type for call in maps}
            if undecided := template.retain(previous, [name for name, item in previous.resources.items() if item.get("type") in types]):
                _map_template.hold_until_expanded(template, undecided)
        return template

    def _check_explicit_names(self) -> None:
        names = {call.name for call in self.calls[: self.submitted]}
        for name in filter(None, (call.explicit_name for call in self.calls[self.submitted :])):
            if name in names:
                raise AnnealError(f"two steps of flow {self._flow} have the same name: {name}")
            if is_internal(name):
                raise AnnealError(f"the step name {name!r} in flow {self._flow} is reserved: choose another name")
            names.add(name)

    def used_paths(self) -> dict[str, set[tuple[str | int, ...]]]:
        """Return the items of each result that other steps use."""
        used: dict[str, set[tuple[str | int, ...]]] = {}
        for call in self.calls:
            for result in results_in(call.encoded):
                if result.path:
                    used.setdefault(result.name, set()).add(result.path)
        return used
