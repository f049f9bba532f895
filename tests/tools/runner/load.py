"""Notices when the running tests leave the CPUs idle, because they wait for leases, retries or the disk."""

import os
import time
from pathlib import Path

# The kernel counts time in steps of 10 ms, and a new test needs a moment before it uses the CPU.
SAMPLE_SECONDS = 0.1
# Less idle time than this many cores would not let another test make progress.
MIN_IDLE_CORES = 0.4


def idle_seconds() -> float:
    """Returns the total time for which the CPUs of this process were idle or waited for the disk."""
    names = {f"cpu{number}" for number in os.sched_getaffinity(0)}
    rows = (line.split() for line in Path("/proc/stat").read_text().splitlines())
    return sum(int(row[4]) + int(row[5]) for row in rows if row[0] in names) / os.sysconf("SC_CLK_TCK")


class IdleCpu:
    def __init__(self) -> None:
        self.time, self.idle = time.monotonic(), idle_seconds()

    def was_idle(self) -> bool:
        """Returns true at most once per sample, if the CPUs had room for another test during that sample."""
        elapsed = time.monotonic() - self.time
        if elapsed < SAMPLE_SECONDS:
            return False
        before = self.idle
        self.time, self.idle = time.monotonic(), idle_seconds()
        return (self.idle - before) / elapsed >= MIN_IDLE_CORES
