"""Orders the calls of a flow around its waits."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from anneal._stacks._template import WAIT_TYPE

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from anneal._calls import Call


def add_barriers(calls: Iterable[Call], resources: Mapping[str, Any]) -> None:
    """Add dependencies that order `calls` around sleeps and signal waits. `calls` must be in program order.

    A wait without `after` is a barrier between all earlier and all later calls. Waits for the same signal name form a
    chain, so that each signal is received once.
    """
    barrier: list[str] = []
    since_barrier: list[str] = []
    last_receivers: dict[str, str] = {}
    for call in calls:
        resource = resources[call.name]
        is_wait = call.step.type == WAIT_TYPE
        if is_wait and (signal := call.arguments.get("signal")):
            if signal in last_receivers:
                resource["properties"]["cursor"] = {"get_attr": [last_receivers[signal], "cursor"]}
            last_receivers[signal] = call.name
        if is_wait and "after" not in call.arguments:
            dependencies = since_barrier or barrier
            barrier, since_barrier = [call.name], []
        else:
            dependencies = barrier
            since_barrier.append(call.name)
        if dependencies:
            resource["depends_on"] = sorted({*resource.get("depends_on", ()), *dependencies})
