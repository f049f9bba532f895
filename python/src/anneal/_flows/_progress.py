"""Prints the progress of a flow on a terminal."""

from __future__ import annotations

import sys
from typing import Any

from anneal._stacks._template import is_internal
from anneal._workers._older_objects import is_announcement, is_spared

_EVENT_LABELS = {
    "created": "done",
    "updated": "updated",
    "replaced": "replaced",
    "instance_deleted": "undone",
    "failed": "failed",
    "retrying": "retrying",
}


def _remark(event: Any) -> str | None:
    """Return the message attached to a success event, which may be empty. Return None for any other event."""
    if event.code == "applied" or (event.code == "instance_deleted" and "remark" not in event.arguments):
        return str(event.arguments.get("remark", ""))
    return None


def print_event(event: Any, printed_steps: set[str]) -> None:
    """Print the outcome of a step. `printed_steps` have already printed their progress messages."""
    if event.resource and event.kind in _EVENT_LABELS and not is_internal(event.resource) and not is_announcement(event):
        remark = _remark(event)
        text = event.text if remark is None else remark
        # Do not repeat progress messages that were printed while the step ran.
        is_redundant = not text or (remark is not None and event.resource in printed_steps)
        text = "" if is_redundant else f": {text}"
        label = "not undone" if is_spared(event) else _EVENT_LABELS[event.kind]
        line = "".join(char if char.isprintable() else " " for char in f"{event.resource}  {label}{text}")
        print(line, file=sys.stderr)
