"""What guides and Python test files have in common."""

import contextlib
import enum
import os
import signal
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

REPOSITORY = Path(__file__).resolve().parents[2]
RECORDINGS = REPOSITORY / "tests/released"

Settings = dict[str, Any]
"""A table of `guides.toml`."""


class Outcome(enum.Enum):
    PASSED = "passed"
    FAILED = "failed"
    SKIPPED = "skipped"


@dataclass(frozen=True)
class Result:
    """The outcome of a case, which is a test or a command."""

    case: str
    outcome: Outcome
    detail: str = ""


@dataclass(frozen=True)
class Suite:
    """A guide or a test file."""

    name: str
    run: Callable[[list[str], Path], list[Result]]
    """Receives the words that select cases, and the path of the log. A guide always runs as a whole."""
    skip_reason: str = ""


def kill_group(leader: subprocess.Popen[bytes]) -> None:
    """Kill a process that leads its own group, and the members that it has left in that group."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(leader.pid, signal.SIGKILL)
    leader.wait()
