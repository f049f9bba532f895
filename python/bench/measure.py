"""The measurement that all benchmarked systems share. Each system runs as `SCRIPT DIRECTORY FLOWS CONCURRENCY`."""

import contextlib
import json
import statistics
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import psutil

# Enough flows to open connections, start threads and fill caches before the clock starts.
_MAX_WARM_UP_FLOWS = 100


class Run:
    """The workload of one system, and its timings."""

    def __init__(self) -> None:
        """Read the workload from the command line."""
        self.directory = Path(sys.argv[1])
        self.flows = range(int(sys.argv[2]))
        self.concurrency = int(sys.argv[3])
        self.warm_up = range(len(self.flows), len(self.flows) + min(len(self.flows), _MAX_WARM_UP_FLOWS))
        self._latencies: list[float] = []

    def record(self, number: int, result: int, started: float) -> None:
        """Check the result of a flow, and record its latency."""
        if result != 2 * number + 1:
            raise RuntimeError(f"flow {number} returned {result!r} instead of {2 * number + 1}")
        self._latencies.append(time.monotonic() - started)

    @contextlib.contextmanager
    def measure(self, label: str) -> Iterator[None]:
        """Time the flows that run in the block, and print the figures as JSON."""
        self._latencies.clear()
        server_cpu, client_cpu, started = self._server_cpu(), time.process_time(), time.monotonic()
        yield
        seconds, count = time.monotonic() - started, len(self._latencies)
        if count != len(self.flows):
            raise RuntimeError(f"only {count} of {len(self.flows)} flows completed")
        figures = {
            "label": label,
            "rate": count / seconds,
            "client_ms": 1000 * (time.process_time() - client_cpu) / count,
            "server_ms": 1000 * (self._server_cpu() - server_cpu) / count,
            "median_ms": 1000 * statistics.median(self._latencies),
        }
        print(json.dumps(figures), flush=True)

    def _server_cpu(self) -> float:
        return sum(sum(server.cpu_times()[:2]) for server in servers(self.directory))


def servers(directory: Path) -> list[psutil.Process]:
    """Return the processes that store their data under `directory`."""
    return [process for process in psutil.process_iter(["cmdline"]) if f"{directory}/" in " ".join(process.info["cmdline"] or ())]
