"""Waits for conditions, and ends the processes that the auditor started. Needs Linux."""

import contextlib
import ctypes
import os
import signal
import time
from collections.abc import Callable
from pathlib import Path

# Only detects hangs, so it is long enough for a heavily loaded machine.
HANG_SECONDS = 120
POLL_SECONDS = 0.1
PR_SET_CHILD_SUBREAPER = 36


class HarnessError(Exception):
    """The auditor could not run a history. Says nothing about the rules."""


def eventually(condition: Callable[[], object]) -> bool:
    """Returns whether `condition` became true in time."""
    deadline = time.monotonic() + HANG_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(POLL_SECONDS)
    return True


def adopt_orphans() -> None:
    """Makes detached descendants, such as provider plugins, children of this process when their parent exits."""
    if ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0):
        raise HarnessError("cannot become a subreaper")


def kill_descendants() -> None:
    while children := _children():
        for pid in children:
            os.kill(pid, signal.SIGKILL)
        for pid in children:
            os.waitpid(pid, 0)


def _children() -> list[int]:
    children = []
    for path in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            parent = (path / "stat").read_bytes().rpartition(b")")[2].split()[1]
            if int(parent) == os.getpid():
                children.append(int(path.name))
    return children
