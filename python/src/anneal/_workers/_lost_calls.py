"""Reads from the events how a lost call has ended, and what users have asked for since. The call may have run in another worker."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Any

from anneal._stacks._stack import MAP_AUTHOR, find_stack

if TYPE_CHECKING:
    from anneal._cluster import Cluster

# The cluster's clock and the call's deadline start at slightly different moments.
_MIN_SHARE_OF_TIMEOUT = 0.9


def has_timed_out(cluster: Cluster, call: Any, timeout: float) -> bool:
    """Return whether the cluster gave up on the previous attempt although its worker was not lost, and no user has seen that."""
    stack = find_stack(cluster, call)
    events = stack.recent_events(resource=call.resource) if stack else ()
    last = next((event for event in events if event.kind in ("unknown", "failed")), None)
    if last is None or (last.kind, last.code) != ("unknown", "external") or not call.instance.endswith(f"-{last.instance}"):
        return False
    # An earlier end was an exception or a shutdown.
    return bool((last.time_ms - last.begun_ms) / 1000 >= timeout * _MIN_SHARE_OF_TIMEOUT)


def is_requested_again(cluster: Cluster, call: Any) -> bool:
    """Return whether a user has run the flow, or retried the step, since the last attempt at a lost create began.

    The cluster may notice a loss only after the request. Each attempt but the first has used up one request, so the request is
    new if the ended attempts do not outnumber the requests.
    """
    stack = find_stack(cluster, call)
    if not stack:
        return False
    # A key ends with the log index of its first attempt.
    first_index = int(call.key.rpartition("-")[2])
    requests = ended_attempts = 0
    for event in itertools.takewhile(lambda event: event.index > first_index, stack.recent_events(resource=call.resource, with_stack=True)):
        if _is_request(event):
            if not ended_attempts:
                return True
            requests += 1
        elif event.kind == "unknown" or (event.kind == "failed" and not event.instance):
            ended_attempts += 1
    return requests > 0 and requests >= ended_attempts


def _is_request(event: Any) -> bool:
    if event.kind == "revised":
        return event.code == "revised" and not event.goes_on and MAP_AUTHOR not in event.arguments.get("author", "")
    return event.kind in ("unchanged", "resolved", "resumed")
