"""The subset of Heat's recordings that `make test-all` replays against the fake OpenStack.

The fake and a real cloud differ in many constant fields, such as the MTU and host names. The subset
therefore keeps the statuses, the outputs, and the fields that change in the course of a case.
"""

import json
from dataclasses import asdict
from pathlib import Path

from .case import Case, Step
from .compare import Facts

PATH = Path(__file__).with_name("recorded.jsonl")
SUBSET = {
    "NeutronNet.name",
    "NeutronNet.tags",
    "NeutronNet.value_specs",
    "NeutronPort.device_owner",
    "NeutronPort.fixed_ips",
    "NeutronPort.mac_address/fixed_ip",
    "NeutronPort.security_groups",
    "NeutronSubnet.cidr",
    "NeutronSubnet.dns_nameservers",
    "CinderVolume.size",
    "CinderVolume.size/shrunk",
    "CinderVolume.read_only",
    "CinderVolume.source_volid",
}


def field(path: str) -> str:
    """Returns the top-level field of an object that a fact belongs to."""
    section = path.split(".")[0]
    depth = {"objects": 3, "inventory": 4}.get(section, 1)
    return ".".join(path.split(".")[:depth])


def fields(facts: Facts) -> set[str]:
    """Returns the fields that occur in any step."""
    return {field(path) for step in facts.values() for path in step}


def restrict(facts: Facts, wanted: set[str]) -> Facts:
    """Returns the facts that belong to the wanted fields, or to no object."""
    return {
        name: {
            path: value
            for path, value in step.items()
            if field(path) in wanted or "." not in field(path)
        }
        for name, step in facts.items()
    }


def changing_fields(facts: Facts) -> set[str]:
    """Returns the fields that differ between the successful steps of a case."""
    steps = [step for step in facts.values() if len(step) > 1]
    paths = {path for step in steps for path in step}
    return {field(path) for path in paths if len({repr(step.get(path)) for step in steps}) > 1}


def store(subset: list[tuple[Case, Facts]]) -> None:
    """Writes each case with Heat's facts on a line of its own."""
    with PATH.open("w") as file:
        for case, facts in subset:
            facts.pop("delete", None)
            heat = restrict(facts, changing_fields(facts))
            print(json.dumps({"case": asdict(case), "heat": heat}), file=file)


def load() -> list[tuple[Case, Facts]]:
    """Reads the subset."""
    subset = []
    for line in map(json.loads, PATH.read_text().splitlines()):
        steps = [Step(**step) for step in line["case"]["steps"]]
        subset.append((Case(**{**line["case"], "steps": steps}), line["heat"]))
    return subset
