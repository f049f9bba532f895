"""Skips time on a member that was started with `--test-clock FILE`."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

# The member ignores longer requests.
_MAX_SKIP_SECONDS = 100 * 365 * 86_400
_POLL_SECONDS = 0.005


def skip_time(file: Path, seconds: float, timeout: float = 60.0) -> None:
    """Advance the member's clock, and wait up to `timeout` real seconds for the steps that become due."""
    if not 0 <= seconds <= _MAX_SKIP_SECONDS:
        raise ValueError(f"cannot skip {seconds} seconds: the time must be between zero and 100 years")
    deadline = time.monotonic() + timeout
    # An earlier request may have timed out and still be in progress.
    _wait_until_removed(file, deadline)
    draft = file.with_name(f"{file.name}.new")
    draft.write_text(str(round(seconds * 1000)))
    draft.replace(file)
    _wait_until_removed(file, deadline)


def _wait_until_removed(file: Path, deadline: float) -> None:
    while file.exists():
        if time.monotonic() > deadline:
            raise TimeoutError("time skipping did not finish: a step is still running, or polls too often for the skipped period")
        time.sleep(_POLL_SECONDS)
