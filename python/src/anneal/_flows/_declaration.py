"""Combines the calls that a program has declared with the stored template. This module performs no I/O."""

from __future__ import annotations

import secrets
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from anneal._calls import Call, results_in
from anneal._errors import AnnealError
from anneal._stacks import _map_template
from anneal._stacks._secret_copies import COPY_PREFIX, contains_secret, literals_in, secrets_of
from anneal._stacks._template import OPEN, WAIT_TYPE, Resource, Template, is_internal
from anneal._values._format import plain

from ._barriers import add_barriers
from ._map_calls import MapCall
from ._names import assign_names, changes_stored_call
from ._renamed_steps import keep_stored_types, record_current_names
from ._rewrites import reject_possible_items, reject_renamed_calls, reject_rewritten_calls
from ._stale_signals import keep_cursors

if TYPE_CHECKING:
    from collections.abc import Callable

# Metadata key that records which `flow.wait()` inside the `with` block submitted a step, counting from 1. The value is
# `_END_OF_BLOCK` for a step that was submitted when the block ended.
_WAIT_KEY = "anneal:wait"
_END_OF_BLOCK = 0
# In characters. A shorter secret occurs in unrelated arguments by chance.
_MIN_SECRET_LENGTH = 4


@dataclass
class StoredFlow:
    """The state that earlier submissions left in the cluster."""

    template: Template = field(default_factory=Template)
    pending_undos: dict[str, Resource] = field(default_factory=dict)
    has_failed: bool = False
    has_object: Callable[[str], bool] = field(default=lambda _: True)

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
        self._wait_numbers: list[int] = []

    @property
    def maps(self) -> list[MapCall]:
        """The calls that are maps."""
        return [call for call in self.calls if isinstance(call, MapCall)]

    def build(self, description: str, stored: StoredFlow, *, is_open: bool) -> Template:
        """Return the template to submit. If `is_open` is set, the template keeps every stored step."""
        self._check_explicit_names()
        previous = stored.template
        copied = self._mask_copied_secrets(previous)
        assign_names(self.calls, stored.pending_undos | _map_template.reveal_items(previous), submitted=self.submitted, is_open=is_open)
        keep_stored_types(self._flow, self.calls, stored.pending_undos | previous.resources)
        del self._wait_numbers[self.submitted :]
        wait = max(self._wait_numbers, default=0) + 1 if is_open else _END_OF_BLOCK
        self._wait_numbers += [wait] * (len(self.calls) - self.submitted)
        if is_open:
            self._reject_early_replacements(_map_template.reveal_items(previous), wait)
            reject_renamed_calls(self._flow, self.calls, previous.resources)
        reject_rewritten_calls(self._flow, self.calls[self.submitted :], previous.resources, stored.has_object)
        reject_possible_items(self._flow, self.calls[self.submitted :], previous.resources)
        resources = {call.name: {"type": call.type, "properties": call.properties()} for call in self.calls}
        resources |= {call.name: resources[call.name] | {"replacement_policy": "create_first"} for call in self.calls if call.creates_first}
        add_barriers(self.calls, resources)
        template = Template(description, resources, {name: (kind, text) for call in self.calls for name, kind, text in call.secrets()})
        _map_template.keep_items_hidden(template, previous)
        maps = self.maps
        self._declare_maps(template)
        if any(self._wait_numbers):
            for declared, number in zip(self.calls, self._wait_numbers, strict=True):
                if not declared.explicit_name and declared.step.type != WAIT_TYPE:
                    resources[declared.name]["metadata"] = {_WAIT_KEY: number}
        record_current_names(self.calls, resources)
        if maps:
            _map_template.keep_expansions(template, previous, expands_again=stored.has_failed)
        if is_open:
            template.hold(template.retain(previous, previous.resources), OPEN)
            template.resources[OPEN] = {"type": "OS::Heat::None", "depends_on": [call.name for call in self.calls]}
        elif maps:
            types = {name for call in maps for name in (call.step.type, *call.step.previous_names)}
            if undecided := template.retain(previous, [name for name, item in previous.resources.items() if item.get("type") in types]):
                _map_template.hold_until_expanded(template, undecided)
        keep_cursors(template, previous)
        if copied or previous.copies:
            template.copies = self._copies(template, previous, copied)
        return template

    def _declare_maps(self, template: Template) -> None:
        for position, call in enumerate(self.maps):
            first = next(iter(call.step.parameters))
            _map_template.declare(template, call.name, call.item_call(), position=position, stage=call.stage, first_parameter=first)

    def secret_arguments(self) -> list[Any]:
        """Return the stored form of every secret argument."""
        return [data for call in self.calls for name, data in call.encoded.items() if name in call.step.secret]

    def _mask_copied_secrets(self, previous: Template) -> frozenset[str]:
        """Keep secrets out of the labels of new calls, and return the secrets that occur in their visible arguments."""
        arguments = [plain(data) for data in self.secret_arguments()]
        known = {text for text in (*secrets_of(arguments), *_map_template.secret_strings(previous)) if len(text) >= _MIN_SECRET_LENGTH}
        new = self.calls[self.submitted :] if known else []
        literals = literals_in([call.contents(name) for call in new for name in call.encoded if not call.is_hidden(name)])
        visible = "\0".join(map(str, literals))
        copied = frozenset(secret for secret in known if secret in visible)
        for call in new if copied else ():
            call.mask_label(copied)
        return copied

    def _copies(self, template: Template, previous: Template, copied: frozenset[str]) -> dict[str | int, str]:
        """Return the literals to hide. A stored literal stays hidden or visible, because a change would repeat its step."""
        calls = _map_template.collectors(template.resources).values()
        shared = {call["properties"]["call"]: list(_map_template.ItemCall.of(call).shared.values()) for call in calls}
        used = {value for value in literals_in([_arguments(template), shared]) if not isinstance(value, float)}
        arguments = [[data, call.contents(name)] for call in self.calls[self.submitted :] for name, data in call.encoded.items()]
        # A visible key is usually a field name, and no reason to show an equal value.
        new = set(literals_in(arguments)) - set(literals_in(_arguments(previous), with_keys=False))
        hidden = {value for value in used if value in previous.copies or (value in new and contains_secret(value, copied))}
        hidden |= {text for text, arguments in shared.items() if not hidden.isdisjoint(literals_in(arguments))}
        return {value: previous.copies.get(value) or COPY_PREFIX + secrets.token_hex(8) for value in sorted(hidden, key=repr)}

    def _reject_early_replacements(self, previous: dict[str, Resource], wait: int) -> None:
        """Reject a call that would replace a step which the previous run declared later in the `with` block.

        This run may still declare that step. Adding the call as a separate step is also unsafe: if both steps manage
        the same object, undoing the old step would delete that object.
        """
        for call in self.calls[self.submitted :]:
            stored = previous.get(call.name)
            if call.explicit_name or stored is None:
                continue
            stored_wait = (stored.get("metadata") or {}).get(_WAIT_KEY)
            # Steps from earlier releases have no wait number. Allow their replacement, because existing programs may
            # change an argument before a wait in every run.
            is_unsafe = stored_wait is not None and (stored_wait == _END_OF_BLOCK or stored_wait > wait)
            if is_unsafe and changes_stored_call(call, stored):
                function = call.step.function.__name__
                advice = f"To change that step, call {function}.named({call.name!r})(…). To add a step, pass a new name"
                if isinstance(call, MapCall):
                    advice = "Run the flow once with all maps of this step after the last wait"
                raise AnnealError(
                    f"flow {self._flow}: {call.label(None)} before a wait would replace the step {call.name}, "
                    f"which is a different call and may still follow in the block. {advice}"
                )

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


def _arguments(template: Template) -> list[Any]:
    return [value for resource in template.resources.values() for value in (resource.get("properties") or {}).values()]
