"""A step runs for as long as its worker's lease is renewed."""

import time
from pathlib import Path

from support import TIMEOUT_SECONDS, Sandbox

import anneal
from anneal._cluster import default_cluster
from anneal._embedded import private_member

LEASES_PER_STEP = 3

attempts: list[int] = []


@anneal.step
def outlast(lease_seconds: int) -> None:
    attempts.append(lease_seconds)
    time.sleep(LEASES_PER_STEP * lease_seconds)


def runs_once(directory: Path, lease_seconds: int) -> bool:
    flags = ["--engine-heartbeat=200ms", f"--engine-lease={lease_seconds}s"]
    with private_member(directory, flags) as address, default_cluster(address):
        with anneal.flow("slow") as flow:
            outlast(lease_seconds)
        try:
            flow.wait(TIMEOUT_SECONDS)
        except (anneal.AnnealError, TimeoutError):
            return False
    return attempts.count(lease_seconds) == 1


def test_step_outlasts_leases(tmp_path: Path) -> None:
    # On a busy machine, the short lease may really lapse.
    assert runs_once(tmp_path / "short", 1) or runs_once(tmp_path / "long", 6)


def test_local_worker_stays_connected_while_a_step_holds_the_gil(sandbox: Sandbox) -> None:
    source = """
        import anneal, ctypes, logging, time
        logging.basicConfig()
        logging.getLogger("anneal").setLevel(logging.DEBUG)
        @anneal.step
        def compute(ctx):
            # Longer than the member's ping interval (2 s) and timeout (10 s) together. `PyDLL` does not release the GIL.
            ctypes.PyDLL(None).sleep(14)
            time.sleep(0.5)
            print("cancelled" if ctx.cancelled else "computed")
        with anneal.flow("busy") as flow:
            compute()
        flow.wait(80)
        """
    program = sandbox.run(sandbox.write("busy.py", source))
    assert program.stdout == "computed\n"
    assert "lost the connection" not in program.stderr
