"""Accounts for the processes that this process has started, including daemons. Linux only."""

import contextlib
import ctypes
import os
import signal
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path

PR_SET_CHILD_SUBREAPER = 36


@dataclass
class Process:
    pid: int
    parent: int
    # Includes the children that the process has waited for.
    cpu_ticks: int


def all_processes() -> Iterator[Process]:
    for path in Path("/proc").glob("[0-9]*"):
        # A process may exit at any time.
        with contextlib.suppress(OSError):
            fields = (path / "stat").read_text().rpartition(")")[2].split()
            yield Process(int(path.name), int(fields[1]), sum(map(int, fields[11:15])))


def running(excluded: Collection[int] = ()) -> list[Process]:
    """Returns the descendants, without the processes in `excluded` and their descendants."""
    candidates = [it for it in all_processes() if it.pid not in excluded]
    found = [it for it in candidates if it.parent == os.getpid()]
    for parent in found:
        found.extend(it for it in candidates if it.parent == parent.pid)
    return found


def cpu_seconds(excluded: Collection[int]) -> float:
    """Returns the CPU time that the running and the finished descendants have used so far."""
    ticks = sum(process.cpu_ticks for process in running(excluded))
    finished = os.times()
    return ticks / os.sysconf("SC_CLK_TCK") + finished.children_user + finished.children_system


def kill(process: Process) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(process.pid, signal.SIGKILL)


@contextlib.contextmanager
def adopted() -> Iterator[None]:
    """Keeps daemons among the descendants, and kills the remaining descendants at the end."""
    if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "cannot become a subreaper")
    try:
        yield
    finally:
        while remaining := running():
            for process in remaining:
                kill(process)
            for process in remaining:
                if process.parent == os.getpid():
                    os.waitpid(process.pid, 0)
