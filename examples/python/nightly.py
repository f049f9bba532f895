"""Nightly maintenance of many machines, a few at a time: take out of service, update, check, return to service.

If the script is killed, run it again: finished machines are skipped. Each night is a separate flow.

    python nightly.py 2026-12-24 web1 web2 web3
"""

import argparse
import time
from collections.abc import Generator
from pathlib import Path

import anneal

FLEET = Path("fleet")


def set_service(machine: str, state: str) -> None:
    FLEET.mkdir(exist_ok=True)
    (FLEET / machine).write_text(state)


@anneal.step(concurrency=2, timeout=600, retry=(RuntimeError,))
def maintain(ctx: anneal.Context, night: str, machine: str) -> Generator[str, None, dict[str, str]]:
    set_service(machine, "out of service")
    try:
        yield f"updating for {night}"
        if ctx.wait(0.2):
            raise RuntimeError("cancelled")
        yield "checking"
    finally:
        set_service(machine, "in service")
    return {"finished": time.strftime("%H:%M:%S")}


@anneal.step
def report(night: str, finished: dict[str, str]) -> str:
    return f"{night}: {len(finished)} machines, the last at {max(finished.values())}"


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("night")
    parser.add_argument("machines", nargs="+")
    args = parser.parse_args()
    with anneal.flow(f"nightly-{args.night}", on_failure="continue") as flow:
        finished = {machine: maintain(args.night, machine)["finished"] for machine in args.machines}
        summary = report(args.night, finished)
    print(flow.wait()[summary])


if __name__ == "__main__":
    main()
