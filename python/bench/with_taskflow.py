"""Runs the workload on TaskFlow with SQLite. TaskFlow has no server, so the flows run one after another."""

import contextlib
import time

from measure import Run
from taskflow import engines, task
from taskflow.patterns import linear_flow
from taskflow.persistence import backends


def main(run: Run) -> None:
    """Warm up, then measure."""
    backend = backends.fetch({"connection": f"sqlite:///{run.directory}/taskflow.sqlite"})
    with contextlib.closing(backend.get_connection()) as connection:
        connection.upgrade()

    def run_flows(numbers: range) -> None:
        for number in numbers:
            started = time.monotonic()
            flow = linear_flow.Flow(f"flow-{number}").add(
                task.FunctorTask(lambda number: 2 * number, name="double", provides="doubled"),
                task.FunctorTask(lambda doubled: doubled + 1, name="increment", provides="result"),
            )
            run.record(number, engines.run(flow, store={"number": number}, backend=backend)["result"], started)

    run_flows(run.warm_up)
    with run.measure("TaskFlow with SQLite"):
        run_flows(run.flows)


if __name__ == "__main__":
    main(Run())
