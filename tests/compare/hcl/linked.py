"""Compares the downstream plan of `examples/linked/aws` with what applying its stacks does.

The readers are applied from their stored sources, after their directories are removed. AWS objects
are on moto. The provider must come from a local mirror (see TF_CLI_CONFIG_FILE).
"""

import argparse
import json
import shutil
import sys
from pathlib import Path
from typing import Any

import workspace
from beside import Tool, prepared, start_member
from stacks import cli

EXAMPLE = Path(__file__).resolve().parents[3] / "examples/linked/aws"
READERS = ("billing", "shop", "dns")
CHANGE = ("network", "-var", "cidr=10.2.0.0/16")


def actions(plan: dict[str, Any]) -> set[tuple[str, str]]:
    return {(it["name"], it["action"]) for it in plan["resources"] if it["action"] != "unchanged"}


def plan(anneal: Tool, *arguments: str) -> dict[str, Any]:
    output = cli(anneal, "plan", *arguments, "-o", "json")
    # The output ends or starts with the notes on standard error.
    document: dict[str, Any] = json.JSONDecoder().raw_decode(output, output.index("{"))[0]
    return document


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    workspace.add_common_arguments(parser)
    args = parser.parse_args()
    differences = 0
    with prepared(str(args.anneal), args) as anneal:
        scratch = anneal.directory.parent
        start_member(anneal)
        for name in ("network", *READERS):
            shutil.copytree(EXAMPLE / name, scratch / name)
            cli(anneal, "apply", name, "--yes")
        for name in READERS:
            shutil.rmtree(scratch / name)
        print(cli(anneal, "plan", *CHANGE, "--downstream"))
        readers = plan(anneal, *CHANGE, "--downstream")["readers"]
        announced = {reader["name"]: actions(reader["plan"]) for reader in readers}
        cli(anneal, "apply", *CHANGE, "--yes")
        for name in READERS:
            stored = ("--stored", "--stack", name)
            needed = actions(plan(anneal, *stored))
            cli(anneal, "apply", *stored, "--yes")
            is_same = bool(needed) and needed == announced.get(name)
            differences += not is_same
            print(f"{name}: {'as announced' if is_same else 'DIFFERENT'}: {sorted(needed)}")
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
