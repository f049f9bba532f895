"""Runs random histories with failures, cancellations and rollbacks on Heat and on Anneal.

Anneal must finish every request that Heat finishes, and leave no more objects behind.
"""

import argparse
import copy
import hashlib
import json
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from .__main__ import log_in
from .cache import Cache
from .cloud import ApiError, Session, wait_for
from .project import temporary_project
from .stack import Stack, anneal_member

Resources = dict[str, Any]
# The key `do` selects `update`, `check`, `mark`, `vanish` or `rename`. The last two edit the cloud.
Step = dict[str, Any]

STEPS = 5
NETWORKS = ("net0", "net1")
PORTS = ("port0", "port1", "port2")
GROUPS = ("blue", "green")
# How long the resource at which an update is cancelled takes to create.
SLOW_SECONDS = 20
# Heat reports UPDATE_FAILED for a moment before it starts a rollback.
ROLLBACK_GRACE_SECONDS = 30


def port(name: str, network: str) -> Any:
    """Returns the definition of a port."""
    properties = {"name": name, "network": {"get_resource": network}}
    return {"type": "OS::Neutron::Port", "properties": properties}


def edit(rng: random.Random, resources: Resources) -> None:
    """Adds, removes, renames, resizes or replaces a resource."""
    name = rng.choice(NETWORKS + PORTS + GROUPS)
    label, network = f"{name}-{rng.randrange(100)}", rng.choice(NETWORKS)
    if name in NETWORKS:
        resources[name]["properties"]["name"] = label
    elif name in resources and rng.random() < 0.35:
        del resources[name]
    elif name in PORTS:
        resources[name] = port(label, network)
    else:
        properties = {"count": rng.randrange(3), "resource_def": port(f"{name}-%index%", network)}
        resources[name] = {"type": "OS::Heat::ResourceGroup", "properties": properties}


def update(resources: Resources, **options: Any) -> Step:
    """Returns a step that submits a copy of `resources`."""
    return {"do": "update", "resources": copy.deepcopy(resources), **options}


def interrupted_update(rng: random.Random, resources: Resources, number: int) -> Step:
    """Returns an update that fails or is cancelled after some of its work."""
    step = update(resources, rollback=rng.random() < 0.6)
    properties: dict[str, Any] = {"fail": True}
    if rng.random() < 0.4:
        step["cancel_at"] = f"stop{number}"
        properties = {"action_wait_secs": {"create": SLOW_SECONDS}}
    step["resources"][f"stop{number}"] = {
        "type": "OS::Heat::TestResource",
        "properties": properties,
        "depends_on": [name for name in resources if rng.random() < 0.8],
    }
    return step


def generate(seed: int) -> list[Step]:
    """Returns a history that starts with a create, and ends with two equal, valid updates."""
    rng = random.Random(seed)
    resources = {n: {"type": "OS::Neutron::Net", "properties": {"name": n}} for n in NETWORKS}
    for _ in range(6):
        edit(rng, resources)
    steps = [update(resources)]
    for number in range(STEPS):
        kind = rng.choices(("interrupt", "update", "vanish", "rename", "mark"), (5, 2, 2, 1, 1))[0]
        if kind in ("interrupt", "update"):
            for _ in range(rng.randint(1, 4)):
                edit(rng, resources)
        if kind == "interrupt":
            steps.append(interrupted_update(rng, resources, number))
        elif kind == "update":
            steps.append(update(resources, rollback=rng.random() < 0.3))
        else:
            declared = [name for name in PORTS if name in resources]
            steps.append({"do": kind, "resource": rng.choice(declared or PORTS)})
            follow_ups = [[], [{"do": "check"}], [update(resources, converge=True)]]
            steps += rng.choice(follow_ups)
    return [*steps, update(resources), update(resources)]


class HistoryStack(Stack):
    """A stack that takes the steps of a history."""

    def resources(self) -> dict[str, Any]:
        """Omits groups, which Anneal shows as in progress until a cancelled update is repeated."""
        return {name: each for name, each in super().resources().items() if name not in GROUPS}

    def take(self, step: Step, session: Session) -> str:
        """Takes a step, and returns the stack's status, or nothing if the step has no outcome."""
        if step["do"] == "update":
            return self.update(step)
        if step["do"] == "check":
            return self.act("check")
        if found := self.resources().get(step["resource"], {}).get("physical_resource_id"):
            try:
                if step["do"] == "mark":
                    self.act(f"mark_{step['resource']}")
                elif step["do"] == "vanish":
                    session.call("network", "DELETE", f"/ports/{found}")
                else:
                    session.call("network", "PUT", f"/ports/{found}", {"port": {"name": "by hand"}})
            except ApiError as error:
                # An earlier step has deleted the port.
                if error.status != 404:
                    raise
        return ""

    def update(self, step: Step) -> str:
        """Creates or updates the stack, and cancels the update if the step says so."""
        if not self.path:
            return self.submit(step["resources"], {}, False)
        rollback, slow = step.get("rollback", False), step.get("cancel_at")
        body = self.request(step["resources"], {}, rollback and not slow)
        before = self.progress()
        self.start("PUT", self.path, body | {"converge": step.get("converge", False)})
        if slow and wait_for(slow, lambda: self.reached(slow, before)) == slow:
            action = "cancel_update" if rollback else "cancel_without_rollback"
            self.start("POST", f"{self.path}/actions", {action: None})
        status = self.wait(before, False)
        deadline = time.monotonic() + ROLLBACK_GRACE_SECONDS
        while rollback and status == "UPDATE_FAILED" and time.monotonic() < deadline:
            time.sleep(1)
            status = self.wait(before, False)
        return status

    def reached(self, resource: str, before: Any) -> str:
        """Returns `resource` once its create has begun, or the status if the update ends first."""
        status, _ = now = self.progress()
        if now != before and not status.endswith("IN_PROGRESS"):
            return status
        shown = self.resources().get(resource, {})
        return resource if shown.get("resource_status") == "CREATE_IN_PROGRESS" else ""


def remove_leftovers(session: Session) -> int:
    """Deletes the project's ports and networks, and returns their number."""
    count = 0
    for kind in "ports", "networks":
        for each in session.get("network", f"/{kind}?project_id={session.project_id}"):
            session.call("network", "DELETE", f"/{kind}/{each['id']}")
            count += 1
    return count


def run(steps: list[Step], binary: str | None) -> dict[str, Any]:
    """Runs a history on Anneal's `binary`, or else on Heat, and then deletes the stack."""
    with ExitStack() as cleanup:
        session = cleanup.enter_context(temporary_project(log_in(), "history"))
        member = binary and cleanup.enter_context(anneal_member(binary, session))
        stack = HistoryStack(member or session.endpoints["orchestration"], session, {})
        outcomes = []
        for step in [*steps, None]:
            try:
                status = stack.take(step, session) if step else stack.delete()
                outcomes.append([status, stack.reason])
            except ApiError as error:
                outcomes.append([f"HTTP_{error.status}", error.body])
            except TimeoutError as error:
                outcomes.append(["TIMEOUT", str(error)])
        return {"outcomes": outcomes, "leftovers": remove_leftovers(session)}


def rolls_back_to_failure(steps: list[Step], number: int) -> bool:
    """Returns whether a step's rollback returns to a template with a resource that always fails.

    Heat then fails too, or skips the resource and reports a success, depending on its timing.
    """
    for step in reversed(steps[:number]):
        properties = [each["properties"] for each in step.get("resources", {}).values()]
        fails = any(each.get("fail") for each in properties)
        is_undone = step.get("rollback") and (fails or "cancel_at" in step)
        if properties and not is_undone:
            return fails
    return False


def problems(steps: list[Step], heat: Any, anneal: Any) -> list[str]:
    """Lists the results in which Anneal is worse than Heat."""
    found = []
    kinds = [*(step["do"] for step in steps), "delete"]
    outcomes = zip(kinds, heat["outcomes"], anneal["outcomes"], strict=True)
    for number, (kind, (expected, _), (status, reason)) in enumerate(outcomes):
        # Unlike Heat's check, Anneal's also fails for an edited object.
        is_required = expected.endswith("COMPLETE") and kind != "check"
        if status == "ROLLBACK_FAILED" and rolls_back_to_failure(steps, number):
            is_required = False
        finishes = status in (expected, "UPDATE_COMPLETE")
        if (is_required and not finishes) or status == "TIMEOUT" or "`anneal " in reason:
            found.append(f"step {number} ({kind}): Heat {expected}, Anneal {status}: {reason}")
    if anneal["leftovers"] > heat["leftovers"]:
        found.append(f"{anneal['leftovers']} objects remain, and {heat['leftovers']} with Heat")
    return found


def main() -> int:
    """Runs the histories, and returns 1 if Anneal is worse than Heat in any."""
    parser = argparse.ArgumentParser(prog="differential.histories", description=__doc__)
    parser.add_argument("--anneal", default="anneal", help="the binary to test")
    parser.add_argument("--seed", type=int, default=1, help="the seed of the first history")
    parser.add_argument("--count", type=int, default=20, help="the number of histories")
    parser.add_argument("--jobs", type=int, default=3, help="histories to run at once")
    parser.add_argument("--cache", type=Path, default=Path("target/heat-differential"))
    parser.add_argument("--record", action="store_true", help="only cache Heat's results")
    arguments = parser.parse_args()
    cache = Cache(arguments.cache)

    def check(seed: int) -> bool:
        steps = generate(seed)
        key = f"history-{hashlib.sha256(json.dumps(steps).encode()).hexdigest()[:16]}"
        if not (heat := cache.load(key)):
            cache.store(key, heat := run(steps, None))
        results, found = {"Heat": heat}, []
        if not arguments.record:
            results["Anneal"] = run(steps, arguments.anneal)
            found = problems(steps, heat, results["Anneal"])
        lines = [f"seed {seed}:"]
        for side, result in results.items():
            lines.append(f"{side:6} " + " ".join(status or "-" for status, _ in result["outcomes"]))
        print("\n  ".join([*lines, *(f"WORSE: {each}" for each in found)]), flush=True)
        return bool(found)

    with ThreadPoolExecutor(arguments.jobs) as pool:
        worse = sum(pool.map(check, range(arguments.seed, arguments.seed + arguments.count)))
    if not arguments.record:
        print(f"{arguments.count} histories, {worse} worse than with Heat")
    return int(bool(worse))


if __name__ == "__main__":
    sys.exit(main())
