"""Compare the throughput of small flows with Temporal and TaskFlow. Run with `make bench NAME=flows`.

Each flow has two steps, and the second uses the result of the first. A fixed number of clients each start a flow, wait
for its result, check the result and repeat. The systems run one after another. Each has one Python process for its
clients and its worker, and stores its progress under TMPDIR.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import psutil
from measure import servers

_GOAL = 5
_SYSTEMS = ("anneal", "temporal", "taskflow")
# TaskFlow is sequential, so more flows only take longer.
_MAX_TASKFLOW_FLOWS = 500
_SHUTDOWN_SECONDS = 30


def _run(system: str, flows: int, concurrency: int) -> float:
    """Benchmark a system, print its table row, and return its flows per second."""
    if system == "taskflow":
        flows, concurrency = min(flows, _MAX_TASKFLOW_FLOWS), 1
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ANNEAL_") or name == "ANNEAL_BINARY"}
    with tempfile.TemporaryDirectory(prefix="anneal-bench-") as directory:
        command = [sys.executable, Path(__file__).with_name(f"with_{system}.py"), directory, str(flows), str(concurrency)]
        # On a terminal, Anneal would print the progress of every step.
        process = subprocess.run(command, env={**environment, "ANNEAL_FLOWS_DIR": directory}, capture_output=True, text=True, check=False)
        psutil.wait_procs(servers(Path(directory)), _SHUTDOWN_SECONDS)
    if process.returncode:
        sys.exit(f"the {system} benchmark failed:\n{process.stderr}")
    figures = json.loads(next(line for line in process.stdout.splitlines() if line.startswith("{")))
    row = "| {label} | {flows:,} | {concurrency} | {rate:.1f} | {median_ms:.0f} | {client_ms:.1f} | {server_ms:.1f} |"
    print(row.format(flows=flows, concurrency=concurrency, **figures), flush=True)
    return figures["rate"]


def main() -> None:
    """Run the benchmarks and print a table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--flows", type=int, default=3_000)
    parser.add_argument("--concurrency", type=int, default=32, help="number of flows in progress at a time")
    parser.add_argument("--systems", nargs="+", choices=_SYSTEMS, default=_SYSTEMS)
    args = parser.parse_args()
    if min(args.flows, args.concurrency) < 1:
        parser.error("--flows and --concurrency must be at least 1")
    print("| | flows | clients | flows/s | median ms | Python CPU ms per flow | server CPU ms per flow |\n|---|---|---|---|---|---|---|")
    rates = {system: _run(system, args.flows, args.concurrency) for system in args.systems}
    if {"anneal", "temporal"} <= rates.keys():
        ratio = rates["anneal"] / rates["temporal"]
        print(f"\nAnneal completes {ratio:.2f} times as many flows per second as Temporal.")
        print(f"The goal of {_GOAL} is {'met' if ratio >= _GOAL else 'NOT met'}.")


if __name__ == "__main__":
    main()
