"""Accounts for the processes that this process has started, including daemons. Linux only."""

import contextlib
import ctypes
import os
import signal
import threading
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path

PR_SET_CHILD_SUBREAPER = 36
SAMPLE_SECONDS = 0.1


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


@dataclass
class Memory:
    resident_mib: float = 0
    # Excludes executables, which the processes of a provider share.
    private_mib: float = 0


def memory(excluded: Collection[int]) -> Memory:
    """Returns the sum over the running descendants."""
    total = Memory()
    for process in running(excluded):
        with contextlib.suppress(OSError):
            for line in Path(f"/proc/{process.pid}/status").read_text().splitlines():
                if line.startswith("VmRSS:"):
                    total.resident_mib += int(line.split()[1]) / 1024
                elif line.startswith("RssAnon:"):
                    total.private_mib += int(line.split()[1]) / 1024
    return total


@contextlib.contextmanager
def peak_memory(excluded: Collection[int]) -> Iterator[Memory]:
    """Samples the memory of the descendants until the block ends."""
    peak, done = Memory(), threading.Event()

    def sample() -> None:
        while not done.wait(SAMPLE_SECONDS):
            now = memory(excluded)
            peak.resident_mib = max(peak.resident_mib, now.resident_mib)
            peak.private_mib = max(peak.private_mib, now.private_mib)

    sampler = threading.Thread(target=sample)
    sampler.start()
    try:
        yield peak
    finally:
        done.set()
        sampler.join()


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
