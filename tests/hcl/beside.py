"""Measures the life cycle of 200 AWS objects with OpenTofu and with a running Anneal member.

Each tool creates the configuration in beside/ on a new moto, plans and applies several one-line
changes, and destroys the objects. After each command, the objects are checked through moto's API.
The AWS provider must come from a local mirror (see TF_CLI_CONFIG_FILE).
"""

import argparse
import json
import re
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import descendants
import workspace
from compare import run
from inventory import Inventory
from services import Services, serve

CONFIGURATION = Path(__file__).parent / "beside"
OBJECTS = {
    "VPCs": 4,
    "subnets": 24,
    "route tables": 8,
    "route table associations": 24,
    "security groups": 20,
    "ingress rules": 40,
    "parameters": 80,
}
OBJECT_COUNT = sum(OBJECTS.values())
ONE_CHANGE = "0 to add, 1 to change, 0 to destroy"
EDITED_PARAMETER = "/beside/production-api/release"
MEMBER_START_SECONDS = 60

CREATE, PLAN, APPLY, DESTROY = "create", "plan a change", "apply a change", "destroy"
TARGET_RATIOS = {CREATE: 1, PLAN: 10, APPLY: 10, DESTROY: 1}
NO_REFRESH = "-refresh=false"


@dataclass
class Cost:
    seconds: float
    cpu_seconds: float
    api_calls: float


@dataclass
class Tool:
    """A tool with its own copy of the configuration and its own moto."""

    program: str
    directory: Path
    env: dict[str, str]
    services: Services
    release: int = 0
    # The samples by step and additional flag.
    costs: defaultdict[tuple[str, str], list[Cost]] = field(
        default_factory=lambda: defaultdict(list)
    )

    def run(self, *arguments: str) -> str:
        command = [self.program, *filter(None, arguments), "-no-color"]
        succeeded, output = run(command, str(self.directory), self.env)
        if not succeeded:
            raise SystemExit(f"{' '.join(command)} failed:\n{output}")
        return output

    def measure(self, step: str, flag: str, summary: str, *arguments: str) -> None:
        """Records the cost of a command, whose plan must have `summary`."""
        moto = self.services.moto
        excluded = [moto.process.pid] if moto.process else []
        cpu_before, calls_before = descendants.cpu_seconds(excluded), moto.request_count
        started = time.monotonic()
        output = self.run(*arguments, flag)
        cost = Cost(
            time.monotonic() - started,
            descendants.cpu_seconds(excluded) - cpu_before,
            moto.request_count - calls_before,
        )
        label = f"{Path(self.program).name}: {step} {flag}".strip()
        if f"Plan: {summary}" not in output:
            raise SystemExit(f"{label}: expected a plan with {summary}, but got:\n{output}")
        print(f"{label}: {cost.seconds:.2f} s", file=sys.stderr, flush=True)
        self.costs[step, flag].append(cost)

    def median(self, step: str, flag: str = "") -> Cost:
        samples = self.costs[step, flag]
        return Cost(
            statistics.median(it.seconds for it in samples),
            statistics.median(it.cpu_seconds for it in samples),
            statistics.median(it.api_calls for it in samples),
        )

    def expect_objects(self, exist: bool) -> None:
        inventory = Inventory(self.services.moto)
        expected = OBJECTS if exist else dict.fromkeys(OBJECTS, 0)
        if (counts := inventory.counts()) != expected:
            raise SystemExit(f"moto has {json.dumps(counts)}, but expected {json.dumps(expected)}")
        if exist and (value := inventory.parameter(EDITED_PARAMETER)) != f"release-{self.release}":
            raise SystemExit(f"{EDITED_PARAMETER} is {value}, but expected release-{self.release}")

    def edit(self) -> None:
        """Edits a line that sets a single parameter, two modules down."""
        file = self.directory / "main.tf"
        file.write_text(re.sub(r"release-\d+", f"release-{self.release + 1}", file.read_text()))

    def apply_edit(self, step: str, flag: str = "") -> None:
        self.measure(step, flag, ONE_CHANGE, "apply", "-auto-approve")
        self.release += 1
        self.expect_objects(True)

    def change(self, flag: str = "") -> None:
        self.edit()
        self.measure(PLAN, flag, ONE_CHANGE, "plan")
        self.expect_objects(True)
        self.apply_edit(APPLY, flag)

    def create(self) -> None:
        self.run("init")
        # Also starts moto, which loads each service with its first request.
        self.expect_objects(False)
        summary = f"{OBJECT_COUNT} to add, 0 to change, 0 to destroy"
        self.measure(CREATE, "", summary, "apply", "-auto-approve")
        self.expect_objects(True)

    def destroy(self) -> None:
        summary = f"0 to add, 0 to change, {OBJECT_COUNT} to destroy"
        self.measure(DESTROY, "", summary, "destroy", "-auto-approve")
        self.expect_objects(False)


@contextmanager
def prepared(program: str, args: argparse.Namespace) -> Iterator[Tool]:
    with (
        tempfile.TemporaryDirectory(prefix="beside-") as temporary,
        descendants.adopted(),
        serve(args.moto, args.registry) as services,
    ):
        scratch = Path(temporary)
        services.replays = False
        inherited = services.environment(scratch).items()
        env = {name: value for name, value in inherited if not name.startswith("ANNEAL_")}
        env["ANNEAL_HOST_DIR"] = str(scratch / "host")
        yield Tool(program, workspace.copy(CONFIGURATION, scratch), env, services)


def start_member(anneal: Tool, *flags: str) -> None:
    """Starts a member for the commands of `anneal`."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    scratch = anneal.directory.parent
    log = scratch / "member.log"
    with log.open("w") as output:
        member = subprocess.Popen(
            [anneal.program, "serve", "--data-dir", "member", "--listen", address, *flags],
            cwd=scratch,
            env=anneal.env,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )
    anneal.env["ANNEAL_ENDPOINTS"] = address
    deadline = time.monotonic() + MEMBER_START_SECONDS
    while not run([anneal.program, "stack", "list"], str(scratch), anneal.env)[0]:
        if member.poll() is not None or time.monotonic() > deadline:
            raise SystemExit(f"the member did not start:\n{log.read_text()}")


def report(tofu: Tool, anneal: Tool, runs: int) -> bool:
    """Prints a Markdown table. Returns whether all targets are met."""
    print(
        f"\n{OBJECT_COUNT} objects, default flags, median of {runs} changes. OpenTofu "
        "refreshes every object in every plan,\nwhereas a member relies on its background drift "
        f"checks. The rows with {NO_REFRESH}\npass that flag to OpenTofu only. CPU time includes "
        "the member and all plugins, but not moto.\n\n"
        "| Step | OpenTofu | Anneal | Ratio | Target | CPU time | API calls |\n"
        "|---|---|---|---|---|---|---|"
    )
    rows = [(step, tofu.median(step), anneal.median(step)) for step in TARGET_RATIOS]
    rows += [
        (f"{step}, `{NO_REFRESH}`", tofu.median(step, NO_REFRESH), anneal.median(step))
        for step in (PLAN, APPLY)
    ]
    met = []
    for label, theirs, ours in rows:
        ratio = theirs.seconds / ours.seconds
        cells = [
            label,
            f"{theirs.seconds:.2f} s",
            f"{ours.seconds:.2f} s",
            f"{ratio:.1f}",
            str(TARGET_RATIOS.get(label, "none")),
            f"{theirs.cpu_seconds:.2f} / {ours.cpu_seconds:.2f} s",
            f"{theirs.api_calls:.0f} / {ours.api_calls:.0f}",
        ]
        print(f"| {' | '.join(cells)} |")
        if label in TARGET_RATIOS:
            met.append(ratio >= TARGET_RATIOS[label])
    print(f"\n{sum(met)} of {len(met)} targets met")
    return all(met)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    workspace.add_common_arguments(parser)
    parser.add_argument("--runs", type=int, default=3, help="the number of one-line changes")
    args = parser.parse_args()
    if shutil.which(args.tofu) is None:
        parser.error(f"{args.tofu} is not installed")
    if args.runs < 1:
        parser.error("--runs must be at least 1")
    with prepared(str(args.anneal), args) as anneal:
        start_member(anneal)
        anneal.create()
        for _ in range(args.runs):
            anneal.change()
        anneal.destroy()
    with prepared(args.tofu, args) as tofu:
        tofu.create()
        for _ in range(args.runs):
            tofu.change()
            tofu.change(NO_REFRESH)
        tofu.destroy()
    return 0 if report(tofu, anneal, args.runs) else 1


if __name__ == "__main__":
    sys.exit(main())
