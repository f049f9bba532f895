"""Information that flows share with the workers of the same process. Workers in other processes work without it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from anneal._bounded import BoundedDict
from anneal._fork import after_fork

if TYPE_CHECKING:
    from anneal._cluster import Cluster

ItemPath = tuple[str | int, ...]
# Flows that are never awaited do not remove their entries. After an eviction, a flow is served as by another process.
_MAX_FLOWS = 10_000

#: Flows being awaited on a terminal, each with the steps that have printed progress. Progress is printed immediately.
WATCHED_FLOWS: dict[str, set[str]] = {}
#: Paths into each step's result that other steps use, by flow and step.
USED_PATHS: BoundedDict[tuple[Cluster, str], dict[str, set[ItemPath]]] = BoundedDict(_MAX_FLOWS)


def set_used_paths(cluster: Cluster, flow: str, used: dict[str, set[ItemPath]]) -> None:
    """Record which items of each step's result other steps use. An empty mapping removes the flow's entry."""
    if used:
        USED_PATHS[cluster, flow] = used
    else:
        USED_PATHS.pop((cluster, flow), None)


def used_paths(cluster: Cluster, flow: str, step: str) -> set[ItemPath]:
    """Return the items of a step's result that other steps are known to use."""
    return USED_PATHS.get((cluster, flow), {}).get(step, set())


after_fork(WATCHED_FLOWS.clear)
