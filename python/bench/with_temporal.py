"""Runs the workload on a Temporal server with SQLite. `TEMPORAL` is the executable.

Temporal gets the optimizations that keep each step durable: write-ahead logging, eager workflow start, no workflow
sandbox and no rate limits. Local activities are not used, because their results are not persisted one by one.
"""

import asyncio
import contextlib
import os
import socket
import subprocess
import time
import urllib.request
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

from measure import Run
from temporalio import activity, workflow
from temporalio.api.workflowservice.v1 import GetSystemInfoRequest
from temporalio.client import Client
from temporalio.worker import UnsandboxedWorkflowRunner, Worker

_QUEUE = "bench"
_TIMEOUT = timedelta(seconds=60)
_RATE_LIMITS = (
    "frontend.namespaceRPS",
    "frontend.namespaceCount",
    *(f"{service}.{limit}" for service in ("frontend", "history", "matching") for limit in ("rps", "persistenceMaxQPS")),
)
_SETTINGS = {
    **dict.fromkeys(_RATE_LIMITS, "1000000"),
    "system.enableEagerWorkflowStart": "true",
    "system.enableActivityEagerExecution": "true",
    # With a single worker, more partitions only add forwarding.
    "matching.numTaskqueueReadPartitions": "1",
    "matching.numTaskqueueWritePartitions": "1",
    # The version check would contact a public server.
    "frontend.enableServerVersionCheck": "false",
}


@activity.defn
async def double(number: int) -> int:
    """Run the first step."""
    return 2 * number


@activity.defn
async def increment(number: int) -> int:
    """Run the second step."""
    return number + 1


@workflow.defn
class TwoSteps:
    """The benchmarked flow."""

    @workflow.run
    async def run(self, number: int) -> int:
        """Pass the result of the first activity to the second."""
        doubled = await workflow.execute_activity(double, number, start_to_close_timeout=_TIMEOUT)
        return await workflow.execute_activity(increment, doubled, start_to_close_timeout=_TIMEOUT)


@contextlib.contextmanager
def _server(directory: Path) -> Iterator[tuple[int, int]]:
    """Run a server, and yield its gRPC port and its metrics port."""
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        port, metrics_port = first.getsockname()[1], second.getsockname()[1]
    command = [os.environ.get("TEMPORAL", "temporal"), "server", "start-dev", "--headless", "--log-level=error"]
    command += ["--ip=127.0.0.1", f"--port={port}", f"--metrics-port={metrics_port}", f"--db-filename={directory}/temporal.sqlite"]
    # Like Anneal, flush each commit to disk before acknowledging it.
    command += ["--sqlite-pragma=journal_mode=WAL", "--sqlite-pragma=synchronous=FULL"]
    command += [f"--dynamic-config-value={name}={value}" for name, value in _SETTINGS.items()]
    with subprocess.Popen(command, stdout=subprocess.PIPE, env={**os.environ, "HOME": str(directory)}) as server:
        try:
            if not server.stdout.readline():
                raise RuntimeError("the Temporal server failed to start")
            yield port, metrics_port
        finally:
            server.kill()


def _check_not_throttled(metrics_port: int) -> None:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://127.0.0.1:{metrics_port}/metrics") as response:
        metrics = response.read().decode().splitlines()
    if throttled := [line for line in metrics if "resource_exhausted_cause" in line and "Limit" in line]:
        raise RuntimeError("Temporal hit a rate limit, so the comparison is invalid:\n" + "\n".join(throttled))


async def _run_flows(run: Run, client: Client, numbers: range) -> None:
    remaining = iter(numbers)

    async def run_client() -> None:
        for number in remaining:
            started = time.monotonic()
            result = await client.execute_workflow(TwoSteps.run, number, id=f"flow-{number}", task_queue=_QUEUE, request_eager_start=True)
            run.record(number, result, started)

    await asyncio.gather(*(run_client() for _ in range(run.concurrency)))


async def main(run: Run) -> None:
    """Warm up, then measure."""
    with _server(run.directory) as (port, metrics_port):
        client = await Client.connect(f"127.0.0.1:{port}")
        system = await client.workflow_service.get_system_info(GetSystemInfoRequest())
        async with Worker(
            client,
            task_queue=_QUEUE,
            workflows=[TwoSteps],
            activities=[double, increment],
            workflow_runner=UnsandboxedWorkflowRunner(),
            max_concurrent_workflow_task_polls=max(run.concurrency, 2),
            max_concurrent_activity_task_polls=run.concurrency,
        ):
            await _run_flows(run, client, run.warm_up)
            with run.measure(f"Temporal {system.server_version} with SQLite"):
                await _run_flows(run, client, run.flows)
            _check_not_throttled(metrics_port)


if __name__ == "__main__":
    asyncio.run(main(Run()))
