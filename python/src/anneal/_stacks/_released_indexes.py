"""Finds the negative indexes that an earlier release stored in a flow. See `PlainIndex`."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any

from anneal._errors import ClusterError
from anneal._values._template import plain_index_references

from ._stack import StackClient

if TYPE_CHECKING:
    from anneal._cluster import Cluster

# Cached entries need no invalidation, because this release never adds a `PlainIndex` to a flow.
_MAX_CACHED_FLOWS = 1_000


def plain_index_paths(cluster: Cluster, flow: str, step: str) -> list[tuple[Any, ...]]:
    """Return the stored paths into a step's result that contain a `PlainIndex`."""
    try:
        return _paths_by_step(cluster, flow).get(step, [])
    except ClusterError:
        # The flow may be in another namespace. The step has had its effect, so its result must still be stored.
        return []


@functools.lru_cache(_MAX_CACHED_FLOWS)
def _paths_by_step(cluster: Cluster, flow: str) -> dict[str, list[tuple[Any, ...]]]:
    paths: dict[str, list[tuple[Any, ...]]] = {}
    for step, path in plain_index_references(list(StackClient(cluster, flow).load().resources.values())):
        paths.setdefault(step, []).append(path)
    return paths
