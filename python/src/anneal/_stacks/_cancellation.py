"""Tells a cancellation that a rollback will follow from one that only pauses a flow.

A rollback lets running steps finish, so `cancel` first pauses the flow to interrupt them. A program that took this pause for the
end of its flow would exit, and leave no worker to undo the steps. `cancel` therefore announces the rollback beforehand, with a
signal that has no name, and that no wait receives.
"""

from __future__ import annotations

import itertools
from typing import Any

from anneal._errors import ClusterError
from anneal._wire import api

from ._stack import StackClient, request_id

# Events store this id. A signal replaces the previous signal with the same id, so the inbox does not grow.
_SIGNAL_ID = "anneal:rollback"


def announce_rollback(stack: StackClient) -> None:
    """Record that the next cancellation of a flow will be followed by a rollback."""
    request = api.SignalRequest(request_id=request_id(), namespace=stack.namespace, stack=stack.name, id=_SIGNAL_ID)
    try:
        stack.cluster.call("/anneal.v1.Signals/Send", request)
    except ClusterError as error:
        # A full inbox must not make a flow impossible to cancel.
        if error.reason != "too_many_signals":
            raise


def announced_rollback(stack: StackClient) -> int | None:
    """Return the log index of the announcement of a rollback that has not started yet, if any."""
    events = itertools.takewhile(lambda event: event.kind not in ("revised", "resumed"), stack.recent_events())
    return next((int(event.index) for event in events if is_announcement(event)), None)


def has_completed_before(stack: StackClient, revision: int, index: int) -> bool:
    """Return whether a revision converged before the log entry `index`."""
    events = itertools.takewhile(lambda event: event.revision >= revision and event.kind != "revised", stack.recent_events())
    return any(event.kind == "converged" and event.index < index for event in events)


def is_announcement(event: Any) -> bool:
    """Return whether an event announces a rollback."""
    return event.kind == "signalled" and not event.resource and event.arguments.get("id") == _SIGNAL_ID
