"""Runs the workload on an embedded member with its default settings."""

import time
from concurrent.futures import ThreadPoolExecutor

from measure import Run

import anneal


@anneal.step
def double(number: int) -> int:
    """Run the first step."""
    return 2 * number


@anneal.step
def increment(number: int) -> int:
    """Run the second step."""
    return number + 1


def main(run: Run) -> None:
    """Warm up, then measure."""

    def run_flow(number: int) -> None:
        started = time.monotonic()
        with anneal.flow(f"flow-{number}") as flow:
            result = increment(double(number))
        run.record(number, flow.wait()[result], started)

    with ThreadPoolExecutor(run.concurrency) as clients:
        list(clients.map(run_flow, run.warm_up))
        with run.measure("Anneal"):
            list(clients.map(run_flow, run.flows))


if __name__ == "__main__":
    main(Run())
