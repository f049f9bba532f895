"""Runs `init` with OpenTofu and with Anneal on combinations of caches, mirrors and registries.

A scenario is the same if both tools leave equal versions, constraints and hashes in the lock file after each command.
"""

import argparse
import re
import sys
import tempfile
import textwrap
from pathlib import Path

from machine import Machine, Unexpected
from publisher import publish
from scenarios import SCENARIOS, Scenario
from verdicts import judge
from workspace import absolute


def attempt(scenario: Scenario, machine: Machine) -> dict[str, object] | str:
    """Returns the entries after each command, or the reason why the scenario stopped."""
    try:
        scenario(machine)
    except Unexpected as error:
        return str(error)
    return machine.results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--anneal", type=absolute, required=True, help="the anneal binary")
    parser.add_argument("--tofu", default="tofu", help="the OpenTofu program")
    parser.add_argument("--only", default="", help="a pattern for the names of the scenarios")
    arguments = parser.parse_args()
    names = [name for name in SCENARIOS if re.search(arguments.only, name)]
    if not names:
        parser.error("\n  ".join([f"no scenario matches {arguments.only}. The scenarios are:", *SCENARIOS]))

    same = 0
    with tempfile.TemporaryDirectory(prefix="lock-files-") as top, publish(Path(top)) as publisher:
        for name in names:
            tofu = Machine(Path(top, name, "opentofu"), [arguments.tofu], publisher)
            anneal = Machine(Path(top, name, "anneal"), [str(arguments.anneal), "tofu"], publisher)
            verdict, reason = judge(attempt(SCENARIOS[name], tofu), attempt(SCENARIOS[name], anneal))
            print(f"{verdict:8}{name} ({len(tofu.results)} commands)", flush=True)
            if reason:
                print(textwrap.indent(reason, " " * 10), flush=True)
            same += verdict == "same"
    print(f"{same} of {len(names)} scenarios are the same.")
    return 0 if same == len(names) else 1


if __name__ == "__main__":
    sys.exit(main())
