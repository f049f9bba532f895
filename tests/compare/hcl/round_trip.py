"""Moves the objects of Terraform configurations between OpenTofu and Anneal.

Each directory is tested in two directions:

- in: OpenTofu applies, Anneal imports the state without writing to the cloud, exports it again and
  destroys the objects. If the directory has a `day2.tfvars`, Anneal applies those values before the
  export, with the actions that OpenTofu plans.
- out: Anneal applies and exports. OpenTofu then applies `day2.tfvars` and destroys the objects, and
  Anneal must report both as drift.

After each step, the tool that holds the state must plan no changes. Providers must come from a
local mirror (see TF_CLI_CONFIG_FILE), and registry modules from --registry. The cloud is
moto, unless --openstack is given.
"""

import argparse
import json
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from dataclasses import dataclass, field
from pathlib import Path

import workspace
from compare import comparable, differences, run
from services import Services, serve

STACK = "round-trip"
STATE_FILE = "terraform.tfstate"
PLAN_FILE = ".terraform/round-trip.tfplan"
EDIT_FILE = "day2.tfvars"
APPROVE = ("-input=false", "-auto-approve")
MAX_DETAIL_LINES = 40
CLOUD_TYPE_PREFIXES = ("aws_", "openstack_")

# The actions of a plan by address, without the addresses that have none.
Actions = dict[str, list[str]]


class StepFailed(Exception):
    """A command failed, or its result was not the expected result."""


def actions(plan_json: str) -> Actions:
    changes = comparable(plan_json).items()
    return {name: it["actions"] for name, it in changes if it["actions"] != ["no-op"]}


def expect_no_changes(plan_json: str) -> None:
    changes = comparable(plan_json)
    details = []
    for address, planned in actions(plan_json).items():
        change = changes[address]
        details.append(f"{address}: {', '.join(planned)}")
        for side in ("", "_sensitive"):
            before, after = change.get(f"before{side}"), change.get(f"after{side}")
            details.extend(differences(f"  value{side}", before, after, ("before", "after")))
    if details:
        raise StepFailed("\n".join(["the plan is not empty", *details]))


def cloud_objects(plan_json: str) -> Actions:
    """Returns the actions on the objects that live in the cloud, including no-ops."""
    return {
        address: change["actions"]
        for address, change in comparable(plan_json).items()
        if change.get("mode") == "managed"
        and change["type"].startswith(CLOUD_TYPE_PREFIXES)
        # Destroying a resource of this kind only removes it from the state.
        and not change["type"].startswith("aws_default_")
    }


def expect_no_objects(plan_json: str) -> None:
    """Checks that a tool whose state still lists the cloud's objects finds all of them gone."""
    objects = cloud_objects(plan_json).items()
    if remaining := [address for address, planned in objects if planned != ["create"]]:
        raise StepFailed("\n".join(["objects remain", *remaining]))


def expect_drift(plan_json: str) -> None:
    objects = cloud_objects(plan_json)
    drifted = [it["address"] for it in json.loads(plan_json).get("resource_drift", [])]
    if objects and all(objects.get(address, ["no-op"]) == ["no-op"] for address in drifted):
        raise StepFailed(f"the plan repairs no drift; drifted objects: {drifted}")


@dataclass
class Trip:
    """A working copy of a configuration, which both tools use."""

    args: argparse.Namespace
    # `None` if the tools reach the cloud directly.
    services: Services | None
    directory: Path
    env: dict[str, str]
    variables: list[str] = field(default_factory=list)

    def run(self, *command: str) -> str:
        succeeded, output = run(list(command), str(self.directory), self.env)
        if not succeeded:
            raise StepFailed(f"{' '.join(command)}\n{output}")
        return output

    def tofu(self, verb: str, *flags: str) -> str:
        return self.run(self.args.tofu, verb, "-no-color", *flags)

    def tofu_plan(self) -> str:
        self.tofu("plan", "-input=false", f"-out={PLAN_FILE}", *self.variables)
        return self.tofu("show", "-json", PLAN_FILE)

    def anneal(self, verb: str, *flags: str) -> str:
        return self.run(str(self.args.anneal), verb, "--stack", STACK, *flags, *self.variables)

    def anneal_plan(self) -> str:
        return self.anneal("plan", "-o", "terraform-json")

    def import_state(self) -> None:
        writes = self.services.writes if self.services else []
        writes.clear()
        self.anneal("apply", "--yes", "--import-state", STATE_FILE)
        if writes:
            raise StepFailed("\n".join(["the import wrote to the cloud", *writes]))

    def compare_edit(self) -> None:
        self.variables = [f"-var-file={EDIT_FILE}"]
        expected, actual = actions(self.tofu_plan()), actions(self.anneal_plan())
        if not expected:
            raise StepFailed(f"{EDIT_FILE} changes nothing")
        if found := list(differences("", expected, actual)):
            raise StepFailed("\n".join(found))

    def export(self) -> None:
        # The export refuses to overwrite a state that has objects which Anneal has since deleted.
        (self.directory / STATE_FILE).unlink(missing_ok=True)
        flags = ("--tfstate", STATE_FILE, "--show-secrets")
        self.run(str(self.args.anneal), "stack", "export", STACK, *flags)


Step = tuple[str, Callable[[], object]]


def move_in(trip: Trip) -> Iterator[Step]:
    yield "tofu apply", lambda: trip.tofu("apply", *APPROVE)
    yield "tofu plan is empty", lambda: expect_no_changes(trip.tofu_plan())
    yield "anneal imports" + (" without writes" if trip.services else ""), trip.import_state
    yield "anneal plan is empty", lambda: expect_no_changes(trip.anneal_plan())
    if (trip.directory / EDIT_FILE).exists():
        yield "both tools plan the same edit", trip.compare_edit
        yield "anneal applies the edit", lambda: trip.anneal("apply", "--yes")
        yield "anneal plan is empty", lambda: expect_no_changes(trip.anneal_plan())
    yield "anneal exports", trip.export
    yield "tofu plan is empty", lambda: expect_no_changes(trip.tofu_plan())
    yield "anneal destroy", lambda: trip.anneal("destroy", "--yes")
    yield "no objects remain", lambda: expect_no_objects(trip.tofu_plan())


def move_out(trip: Trip) -> Iterator[Step]:
    yield "anneal apply", lambda: trip.anneal("apply", "--yes")
    yield "anneal plan is empty", lambda: expect_no_changes(trip.anneal_plan())
    yield "anneal exports", trip.export
    yield "tofu plan is empty", lambda: expect_no_changes(trip.tofu_plan())
    if (trip.directory / EDIT_FILE).exists():
        edit = f"-var-file={EDIT_FILE}"
        yield "tofu applies the edit", lambda: trip.tofu("apply", *APPROVE, edit)
        yield "anneal reports drift", lambda: expect_drift(trip.anneal_plan())
    yield "tofu destroy", lambda: trip.tofu("destroy", *APPROVE)
    yield "no objects remain", lambda: expect_no_objects(trip.anneal_plan())


DIRECTIONS = {"in": move_in, "out": move_out}


def run_steps(steps: list[Step]) -> bool:
    """Runs the steps until one fails. Returns whether all passed."""
    for name, step in steps:
        started = time.monotonic()
        try:
            step()
        except StepFailed as failure:
            lines = [f"  FAILED  {name}", *str(failure).splitlines()[:MAX_DETAIL_LINES]]
            print("\n    ".join(lines), flush=True)
            return False
        print(f"  ok      {name} ({time.monotonic() - started:.0f} s)", flush=True)
    return True


def test(args: argparse.Namespace, directory: Path, direction: str) -> bool:
    """Tests a direction, by default with a new moto. Keeps the working copy if a step fails."""
    print(f"{directory} ({direction})", flush=True)
    scratch = Path(tempfile.mkdtemp(prefix="round-trip-"))
    with nullcontext() if args.openstack else serve(args.moto, args.registry) as services:
        if services:
            services.replays = False
        inherited = services.environment(scratch) if services else os.environ
        # The stack must be local, even if the caller's environment selects a cluster.
        env = {name: it for name, it in inherited.items() if not name.startswith("ANNEAL_")}
        env["ANNEAL_HOST_DIR"] = str(scratch / "host")
        trip = Trip(args, services, workspace.copy(directory, scratch), env)
        init: Step = ("tofu init", lambda: trip.tofu("init", "-input=false"))
        passed = run_steps([init, *DIRECTIONS[direction](trip)])
        if services and services.refused_hosts:
            print(f"  refused hosts: {', '.join(sorted(services.refused_hosts))}")
    if passed:
        shutil.rmtree(scratch)
    else:
        print(f"  the working copy is in {trip.directory}")
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    workspace.add_common_arguments(parser)
    parser.add_argument("--direction", choices=DIRECTIONS, help="test only this direction")
    parser.add_argument(
        "--openstack", action="store_true", help="use the cloud that the OS_* variables select"
    )
    parser.add_argument("directories", type=workspace.absolute, nargs="+", metavar="DIR")
    args = parser.parse_args()
    if shutil.which(args.tofu) is None:
        parser.error(f"{args.tofu} is not installed")
    directions = [args.direction] if args.direction else list(DIRECTIONS)
    results = [test(args, directory, it) for directory in args.directories for it in directions]
    print(f"{sum(results)} of {len(results)} passed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
