"""Benchmark many small flows against TaskFlow: `bench.py [--flows N] [--beside M]`.

Set `ANNEAL_BINARY` to a release build. Each flow has two steps, and the second uses the result of the first. Both
systems persist their progress so that a killed program can resume: TaskFlow with its own engine and SQLite, Anneal with
an embedded member.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

_TEMP_DIR = Path(tempfile.mkdtemp(prefix="anneal-bench-"))
os.environ["ANNEAL_FLOWS_DIR"] = str(_TEMP_DIR)

import anneal  # noqa: E402 - imported after ANNEAL_FLOWS_DIR is set
from anneal._wire import api  # noqa: E402


@anneal.step
def one(number: int) -> int:
    """Return the number."""
    return number


@anneal.step
def two(number: int) -> int:
    """Return the next number."""
    return number + 1


def start(number: int) -> None:
    """Start a flow without waiting for it."""
    with anneal.flow(f"flow-{number}"):
        two(one(number))


def member_cpu_seconds() -> float:
    """Return the CPU seconds used by the embedded member."""
    found = subprocess.run(["pgrep", "-f", str(_TEMP_DIR)], capture_output=True, text=True, check=True)  # noqa: S603, S607
    ticks = 0
    for process in found.stdout.split():
        fields = Path(f"/proc/{process}/stat").read_text().rsplit(")", 1)[1].split()
        ticks += int(fields[11]) + int(fields[12])
    return ticks / os.sysconf("SC_CLK_TCK")


def bench_anneal(flows: int) -> tuple[float, float, float]:
    """Return flows started per second, flows completed per second, and CPU milliseconds per flow."""
    with anneal.flow("first") as first:
        two(one(0))
    first.wait()
    cluster = anneal.connect()
    cpu = member_cpu_seconds() + time.process_time()
    start_time = time.monotonic()
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(start, range(flows)))
    started = time.monotonic()
    newest = api.ListStacksRequest(page_size=1000, newest_first=True)
    while any(stack.status != "converged" for stack in cluster.ask("/anneal.v1.Stacks/List", newest).stacks):
        time.sleep(0.05)
    cpu = member_cpu_seconds() + time.process_time() - cpu
    return flows / (started - start_time), flows / (time.monotonic() - start_time), 1000 * cpu / flows


def bench_taskflow(flows: int) -> tuple[float, float]:
    """Return flows completed per second and CPU milliseconds per flow."""
    from taskflow import engines, task  # noqa: PLC0415 - optional dependency
    from taskflow.patterns import linear_flow  # noqa: PLC0415
    from taskflow.persistence import backends  # noqa: PLC0415

    class First(task.Task):  # type: ignore[misc]
        default_provides = "number"

        def execute(self, start: int) -> int:
            return start

    class Second(task.Task):  # type: ignore[misc]
        def execute(self, number: int) -> int:
            return number + 1

    backend = backends.fetch({"connection": f"sqlite:///{_TEMP_DIR}/taskflow.sqlite"})
    with contextlib.closing(backend.get_connection()) as connection:
        connection.upgrade()
    cpu, start_time = time.process_time(), time.monotonic()
    for number in range(flows):
        flow = linear_flow.Flow(f"flow-{number}").add(First(), Second())
        engines.run(flow, store={"start": number}, backend=backend)
    return flows / (time.monotonic() - start_time), 1000 * (time.process_time() - cpu) / flows


def main() -> None:
    """Run the benchmarks and print a table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--flows", type=int, default=10_000)
    parser.add_argument("--beside", type=int, default=500, help="number of TaskFlow flows; 0 skips TaskFlow")
    args = parser.parse_args()
    try:
        started, done, cpu = bench_anneal(args.flows)
        print("| | flows | started/s | completed/s | CPU ms per flow |\n|---|---|---|---|---|")
        print(f"| Anneal | {args.flows:,} | {started:.0f} | {done:.0f} | {cpu:.1f} |")
        if args.beside:
            taskflow_rate, taskflow_cpu = bench_taskflow(args.beside)
            print(f"| TaskFlow with SQLite | {args.beside:,} | | {taskflow_rate:.0f} | {taskflow_cpu:.1f} |")
            print(f"\n{done / taskflow_rate:.1f} times the throughput, with {cpu / taskflow_cpu:.2f} times the CPU time per flow")
    finally:
        sys.stdout.flush()
        shutil.rmtree(_TEMP_DIR, ignore_errors=True)


if __name__ == "__main__":
    main()
