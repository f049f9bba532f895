"""Terragrunt over two environments, each with three dependent units that share modules."""

import re
import shutil
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from lab import COMMAND_SECONDS, Lab, expect, expect_text, wait_until
from services import Response

# None of these creates is idempotent at the API, so a repeated call would be counted.
OBJECTS = {"Vpc": 2, "Subnet": 4, "NetworkInterface": 4}
SWITCH = ("-import-state",)


def terragrunt(lab: Lab, directory: Path, *arguments: str, codes: tuple[int, ...] = (0,)) -> str:
    # Without retries, Terragrunt cannot hide a failed command.
    flags = ["--non-interactive", "--no-color", "--no-auto-retry"]
    result = lab.run(directory, "terragrunt", "run", *flags, *arguments, codes=codes)
    return result.stdout + result.stderr


def delete_caches(live: Path) -> None:
    caches = list(live.glob("*/*/.terragrunt-cache"))
    expect(bool(caches), True, "Terragrunt has a cache")
    for cache in caches:
        shutil.rmtree(cache)


def calls(lab: Lab, verb: str) -> dict[str, int]:
    counts = Counter(lab.services.writes)
    return {kind: counts[verb + kind] for kind in OBJECTS}


def apply_and_kill_leader(lab: Lab, live: Path) -> None:
    """Kills the leader after the cloud has created a subnet, but before the cloud has answered."""
    created, killed = threading.Event(), threading.Event()
    forward = lab.services.moto.request

    def delay(method: str, path: str, body: bytes, headers: dict[str, str]) -> Response:
        response = forward(method, path, body, headers)
        if b"Action=CreateSubnet&" in body:
            created.set()
            killed.wait()
        return response

    lab.services.moto.request = delay
    with ThreadPoolExecutor() as pool:
        apply = pool.submit(terragrunt, lab, live, "--all", "--", "apply")
        try:
            wait_until(lambda: created.is_set() or apply.done(), "a subnet", COMMAND_SECONDS)
            if apply.done():
                apply.result()
            expect(apply.done(), False, "the apply has ended before the kill")
            (leader,) = (address for address, role in lab.roles().items() if role == "leader")
            lab.members[leader].kill()
            lab.members[leader].wait()
            expect(calls(lab, "Create")["NetworkInterface"], 0, "creates in `app` before the kill")
        finally:
            killed.set()
        apply.result()
    expect(lab.roles()[leader] == "leader", False, "the killed member still leads")


def cluster(lab: Lab) -> None:
    live = lab.copy("estate") / "live"
    lab.create_bucket()
    lab.start_cluster(3)

    plans = terragrunt(lab, live, "--all", "--", "plan", "-detailed-exitcode", codes=(2,))
    expect(len(re.findall(r"Plan: \d+ to add", plans)), 6, "units with creates")
    expect(calls(lab, "Create"), dict.fromkeys(OBJECTS, 0), "creates of the plan")

    apply_and_kill_leader(lab, live)
    expect(calls(lab, "Create"), OBJECTS, "creates")

    delete_caches(live)
    plans = terragrunt(lab, live, "--all", "--", "plan", "-detailed-exitcode")
    expect(plans.count("No changes."), 6, "empty plans")

    terragrunt(lab, live, "--all", "--", "destroy")
    expect(calls(lab, "Create"), OBJECTS, "creates")
    expect(calls(lab, "Delete"), OBJECTS, "deletes")
    expect(lab.query("stack", "list"), [], "stacks")


def state_directory(lab: Lab) -> None:
    live = lab.copy("estate") / "live"
    unit = live / "staging" / "network"
    lab.create_bucket()

    refusal = terragrunt(lab, unit, "--", "apply", "-auto-approve", codes=(1,))
    expect_text(refusal, "ANNEAL_STATE_DIR")
    expect(calls(lab, "Create")["Vpc"], 0, "creates without a place for the state")

    (lab.root / "state").mkdir()
    lab.env["ANNEAL_STATE_DIR"] = str(lab.root / "state")
    # Two units use the directory at the same time.
    networks = ("--all", "--filter", "./*/network", "--")
    terragrunt(lab, live, *networks, "apply")
    delete_caches(live)
    plans = terragrunt(lab, live, *networks, "plan", "-detailed-exitcode")
    expect(plans.count("No changes."), 2, "empty plans")
    terragrunt(lab, live, *networks, "destroy")
    expect((calls(lab, "Create")["Vpc"], calls(lab, "Delete")["Vpc"]), (2, 2), "creates, deletes")


def switch(lab: Lab) -> None:
    """Moves an environment that OpenTofu has applied to Anneal, changes it, and moves it back."""
    staging = lab.copy("estate") / "live" / "staging"
    lab.create_bucket()
    lab.start_cluster(1)
    with_opentofu = ("--all", "--tf-path", lab.tofu, "--")
    terragrunt(lab, staging, "--filter", "!./app", *with_opentofu, "apply")

    terragrunt(lab, staging / "subnets", "--", "apply", "-auto-approve", *SWITCH)
    expect(len(lab.query("stack", "list")), 1, "stacks after the first unit's switch")
    # `app` was never applied, so it has nothing to import.
    refusal = terragrunt(lab, staging, "--all", "--", "apply", *SWITCH, codes=(1,))
    expect_text(refusal, "--start-empty instead of --import-state")
    expect(calls(lab, "Create")["NetworkInterface"], 0, "creates of an import")
    start = ("apply", "-auto-approve", "-start-empty")
    terragrunt(lab, staging / "app", "--", *start)
    terragrunt(lab, staging, "--all", "--", "apply", *SWITCH)
    expect(len(lab.query("stack", "list")), 3, "stacks")
    terragrunt(lab, staging, "--all", "--", "plan", "-detailed-exitcode")

    unit = staging / "subnets" / "terragrunt.hcl"
    unit.write_text(unit.read_text().replace("{ a = 1 }", "{ a = 1, b = 2 }"))
    terragrunt(lab, staging, "--all", "--", "apply")
    terragrunt(lab, staging, *with_opentofu, "init")
    terragrunt(lab, staging, *with_opentofu, "plan", "-detailed-exitcode")
    expect(calls(lab, "Create"), {"Vpc": 1, "Subnet": 2, "NetworkInterface": 2}, "creates")
