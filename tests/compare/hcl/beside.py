"""Measures the life cycle of AWS objects with OpenTofu, a running Anneal member and local state.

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
OBJECTS_PER_ENVIRONMENT = {
    "VPCs": 1,
    "subnets": 6,
    "route tables": 2,
    "route table associations": 6,
    "security groups": 5,
    "ingress rules": 10,
    "parameters": 20,
}
ENVIRONMENT_SIZE = sum(OBJECTS_PER_ENVIRONMENT.values())
ONE_CHANGE = "Plan: 0 to add, 1 to change, 0 to destroy"
EDITED_PARAMETER = "/beside/production-api/release"
MEMBER_START_SECONDS = 60

CREATE, PLAN, APPLY, DESTROY = "create", "plan a change", "apply a change", "destroy"
UNCHANGED = "apply no change"
SAVED = "save and apply a plan"
TARGET_RATIOS = {CREATE: 1, PLAN: 10, APPLY: 10, SAVED: 10, DESTROY: 1}
# With local state, Anneal may make this many API calls for each call of OpenTofu.
MAX_CALL_RATIO = 1.05
NO_REFRESH = "-refresh=false"


def with_flag(command: str, flag: str) -> list[str]:
    verb, *arguments = command.split()
    return [verb, flag, *arguments]


@dataclass
class Cost:
    seconds: float
    cpu_seconds: float
    api_calls: float
    memory: descendants.Memory


@dataclass
class Tool:
    """A tool with its own copy of the configuration and its own moto."""

    program: str
    directory: Path
    env: dict[str, str]
    services: Services
    release: int = 0
    environments: int = 0
    # The samples by step and additional flag.
    costs: defaultdict[tuple[str, str], list[Cost]] = field(
        default_factory=lambda: defaultdict(list)
    )

    def run(self, *arguments: str) -> str:
        command = [self.program, arguments[0], "-no-color", *filter(None, arguments[1:])]
        succeeded, output = run(command, str(self.directory), self.env)
        if not succeeded:
            raise SystemExit(f"{' '.join(command)} failed:\n{output}")
        return output

    def measure(self, step: str, flag: str, summary: str, *commands: str) -> None:
        """Records the cost of some commands, whose output must contain `summary`."""
        moto = self.services.moto
        excluded = [moto.process.pid] if moto.process else []
        cpu_before, calls_before = descendants.cpu_seconds(excluded), moto.request_count
        with descendants.peak_memory(excluded) as memory:
            started = time.monotonic()
            output = "".join(self.run(*with_flag(command, flag)) for command in commands)
            seconds = time.monotonic() - started
        cost = Cost(
            seconds,
            descendants.cpu_seconds(excluded) - cpu_before,
            moto.request_count - calls_before,
            memory,
        )
        label = f"{Path(self.program).name}: {step} {flag}".strip()
        if summary not in output:
            raise SystemExit(f"{label}: expected `{summary}`, but got:\n{output}")
        print(f"{label}: {cost.seconds:.2f} s", file=sys.stderr, flush=True)
        self.costs[step, flag].append(cost)

    def median(self, step: str, flag: str = "") -> Cost:
        samples = self.costs[step, flag]
        return Cost(
            statistics.median(it.seconds for it in samples),
            statistics.median(it.cpu_seconds for it in samples),
            statistics.median(it.api_calls for it in samples),
            samples[-1].memory,
        )

    def expect_objects(self, exist: bool) -> None:
        inventory = Inventory(self.services.moto)
        factor = self.environments if exist else 0
        expected = {kind: count * factor for kind, count in OBJECTS_PER_ENVIRONMENT.items()}
        if (counts := inventory.counts()) != expected:
            raise SystemExit(f"moto has {json.dumps(counts)}, but expected {json.dumps(expected)}")
        if exist and (value := inventory.parameter(EDITED_PARAMETER)) != f"release-{self.release}":
            raise SystemExit(f"{EDITED_PARAMETER} is {value}, but expected release-{self.release}")

    def edit(self) -> None:
        """Edits a line that sets a single parameter, two modules down."""
        file = self.directory / "main.tf"
        file.write_text(re.sub(r"release-\d+", f"release-{self.release + 1}", file.read_text()))

    def apply_edit(self, step: str, flag: str = "") -> None:
        self.measure(step, flag, ONE_CHANGE, "apply -auto-approve")
        self.release += 1
        self.expect_objects(True)

    def change(self, flag: str = "") -> None:
        self.edit()
        self.measure(PLAN, flag, ONE_CHANGE, "plan")
        self.expect_objects(True)
        self.apply_edit(APPLY, flag)

    def change_with_saved_plan(self) -> None:
        self.edit()
        self.measure(SAVED, "", ONE_CHANGE, "plan -out=saved", "apply -auto-approve saved")
        self.release += 1
        self.expect_objects(True)

    def apply_unchanged(self) -> None:
        self.measure(UNCHANGED, "", "No changes", "apply -auto-approve")

    def create(self, environments: int) -> None:
        self.environments = environments
        (self.directory / "terraform.tfvars").write_text(f"environments = {environments}\n")
        self.run("init")
        # Also starts moto, which loads each service with its first request.
        self.expect_objects(False)
        summary = f"Plan: {environments * ENVIRONMENT_SIZE} to add, 0 to change, 0 to destroy"
        self.measure(CREATE, "", summary, "apply -auto-approve")
        self.expect_objects(True)

    def destroy(self) -> None:
        summary = f"Plan: 0 to add, 0 to change, {self.environments * ENVIRONMENT_SIZE} to destroy"
        self.measure(DESTROY, "", summary, "destroy -auto-approve")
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
        f"\n{tofu.environments * ENVIRONMENT_SIZE} objects, default flags, median of {runs} "
        "changes. OpenTofu refreshes every object in every plan,\nwhereas a member relies on its "
        f"background drift checks. The rows with {NO_REFRESH}\npass that flag to OpenTofu only. "
        "CPU time includes the member and all plugins, but not moto.\n\n"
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


def report_local(tofu: Tool, anneal: Tool) -> bool:
    """Prints a Markdown table. Returns whether the calls and the private memory are in bounds."""
    print(
        f"\n{tofu.environments * ENVIRONMENT_SIZE} objects with local state, OpenTofu / Anneal. "
        "Memory is the peak sum over all processes.\n\n"
        "| Step | API calls | CPU time | Resident memory | Private memory |\n|---|---|---|---|---|"
    )
    rows = [
        (CREATE, CREATE, 0),
        ("apply the first change", APPLY, 0),
        ("apply the last change", APPLY, -1),
        (SAVED, SAVED, -1),
        (UNCHANGED, UNCHANGED, 0),
        (DESTROY, DESTROY, 0),
    ]
    met = []
    for label, step, position in rows:
        theirs, ours = (tool.costs[step, ""][position] for tool in (tofu, anneal))
        cells = [
            label,
            f"{theirs.api_calls:.0f} / {ours.api_calls:.0f}",
            f"{theirs.cpu_seconds:.2f} / {ours.cpu_seconds:.2f} s",
            f"{theirs.memory.resident_mib:.0f} / {ours.memory.resident_mib:.0f} MiB",
            f"{theirs.memory.private_mib:.0f} / {ours.memory.private_mib:.0f} MiB",
        ]
        print(f"| {' | '.join(cells)} |")
        # To reject a stale saved plan, its apply reads every object again. OpenTofu's does not.
        reads = tofu.costs[UNCHANGED, ""][0].api_calls if step == SAVED else 0
        met.append(ours.api_calls <= (theirs.api_calls + reads) * MAX_CALL_RATIO)
        met.append(ours.memory.private_mib <= theirs.memory.private_mib)
    print(f"\n{sum(met)} of {len(met)} targets met")
    return all(met)


def life_cycle(tool: Tool, args: argparse.Namespace, *flags: str) -> None:
    """Makes each change once by default, and once with each of `flags`."""
    tool.services.moto.latency_seconds = args.latency_ms / 1000
    tool.create(args.environments)
    for _ in range(args.runs):
        for flag in ("", *flags):
            tool.change(flag)
        tool.change_with_saved_plan()
    tool.apply_unchanged()
    tool.destroy()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    workspace.add_common_arguments(parser)
    parser.add_argument("--runs", type=int, default=3, help="the number of one-line changes")
    parser.add_argument(
        "--environments", type=int, default=4, help=f"the size, in {ENVIRONMENT_SIZE} objects each"
    )
    parser.add_argument("--latency-ms", type=int, default=0, help="the delay of each API call")
    parser.add_argument("--local-only", action="store_true", help="measure no running member")
    args = parser.parse_args()
    if shutil.which(args.tofu) is None:
        parser.error(f"{args.tofu} is not installed")
    if min(args.runs, args.environments) < 1:
        parser.error("--runs and --environments must be at least 1")
    with prepared(str(args.anneal), args) as local:
        life_cycle(local, args)
    with prepared(args.tofu, args) as tofu:
        life_cycle(tofu, args, *([] if args.local_only else [NO_REFRESH]))
    is_met = report_local(tofu, local)
    if not args.local_only:
        with prepared(str(args.anneal), args) as served:
            start_member(served)
            life_cycle(served, args)
        is_met &= report(tofu, served, args.runs)
    return 0 if is_met else 1


if __name__ == "__main__":
    sys.exit(main())
