"""Decides which flows belong to this program, including the flows that it stored under a previous identity."""

from __future__ import annotations

import functools
import re
from typing import TYPE_CHECKING

from . import _embedded, _identity
from ._cluster import Cluster, cached_cluster, connect, is_configured
from ._errors import AnnealError, ClusterError
from ._wire import api

if TYPE_CHECKING:
    from collections.abc import Collection, Container

# Stored in the stack's description to identify the owning program. Must not change.
_OWNER_PREFIX = "a flow of "


def description() -> str:
    """Return the stack description that marks a flow as this program's."""
    return _OWNER_PREFIX + _identity.owner()


def is_flow(stored: str) -> bool:
    """Return whether the stack that has the description `stored` is a flow of any program."""
    return stored.startswith(_OWNER_PREFIX)


@functools.cache
def _previous_addresses() -> list[str]:
    names = [identity.directory_name for identity in _identity.previous()]
    return [_embedded.shared_member(_embedded.state_directory(name)) for name in names if _embedded.has_state(name)]


def previous_clusters() -> list[Cluster]:
    """Return the embedded members that hold the state of this program's previous identities, starting them if needed."""
    if is_configured() or _identity.is_temporary():
        return []
    return [cached_cluster((address,), connect().namespace, None) for address in _previous_addresses()]


def cluster_for(flow: str) -> Cluster:
    """Return the default cluster of a flow.

    A flow stays in the state directory in which it was created, because its steps would run again in any other directory.
    """
    default = connect()
    for cluster in previous_clusters():
        stored = _stored_description(cluster, flow)
        if stored is not None and (stored == description() or _previous_owner(stored)) and _stored_description(default, flow) is None:
            return cluster
    return default


def _stored_description(cluster: Cluster, flow: str) -> str | None:
    try:
        return str(cluster.call("/anneal.v1.Stacks/Show", api.StackRef(namespace=cluster.namespace, name=flow)).description)
    except ClusterError as error:
        if error.reason == "stack_not_found":
            return None
        raise


def _previous_owner(stored: str) -> _identity.Identity | None:
    return next((identity for identity in _identity.previous() if stored == _OWNER_PREFIX + identity.owner), None)


def check_owner(flow: str, stored: str, stored_types: Collection[str], defined_types: Container[str], *, take_over: bool) -> None:
    """Raise an error unless this program may change the existing stack that has the description `stored`."""
    if stored == description():
        return
    if previous := _previous_owner(stored):
        # The type name of a step in `__main__` includes the program's identity. A new identity changes that name, which
        # would undo the step and run it again.
        main_type = re.compile(rf"{re.escape(previous.main_prefix.rpartition('-')[2])}::[^:]+$")
        is_renamed = any(main_type.search(name) and name not in defined_types for name in stored_types)
        # Several applications may have shared the previous identity, so the flow's name alone proves nothing.
        is_ours = any(name in defined_types for name in stored_types) and not _identity.is_anonymous()
        if is_renamed or not (is_ours or take_over):
            raise AnnealError(
                f"flow {flow} was stored under the identity {previous.owner}, but this program now runs as {_identity.owner()}. "
                f"To continue the flow, restart and call anneal.identify({previous.setting!r}) before defining steps. "
                "To start a separate flow, choose another name"
            )
    elif not take_over:
        owner = stored.removeprefix(_OWNER_PREFIX) if is_flow(stored) else "a template"
        raise AnnealError(f"flow {flow} belongs to {owner}: choose another name, or pass take_over=True")
