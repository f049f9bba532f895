"""Compares the public Rust API with that of a release. Run `make semver`, which generates the input.

cargo-semver-checks reads one crate, and does not follow a re-export to another crate. This program
therefore links the crates' rustdoc JSON, and passes the API in api.toml to the tool as one crate.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

from comparison import Comparison
from link import ApiError, Json, Workspace
from surface import Surface


def tool_accepts(tool: str, released: Json, current: Json) -> bool:
    with tempfile.TemporaryDirectory() as directory:
        # Without a release type, the tool would accept any change between 0.x versions.
        command = [tool, "semver-checks", "--release-type", "minor"]
        for name, crate in (("baseline", released), ("current", current)):
            file = Path(directory, f"{name}.json")
            file.write_text(json.dumps(crate))
            command += [f"--{name}-rustdoc", str(file)]
        return subprocess.run(command, check=False).returncode == 0


def check(api: Json, tool: str, released_json: Path, current_json: Path) -> bool:
    released = Surface(Workspace(released_json), api["public"], api["internal"] + api["breaks"]["removed"], api["only"])
    current = Surface(Workspace(current_json), api["public"], api["internal"], api["only"])
    comparison = Comparison(released, current)
    problems = [*comparison.changed_types(), *comparison.new_exhaustive_types(api["extensible"], api["exhaustive"])]
    comparison.allow_new_fields(api["extensible"])
    problems += comparison.allow_breaks(api["breaks"]["added"], api["breaks"]["now_non_exhaustive"])
    print(f"Comparing {len(released.ids)} released items under {len(released.paths)} paths", flush=True)
    is_accepted = tool_accepts(tool, released.as_crate(released.paths), current.as_crate(comparison.current_paths))
    for problem in problems:
        print(f"error: {problem}", file=sys.stderr)
    return is_accepted and not problems


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("crates", help="list the crates whose rustdoc JSON is needed")
    checker = commands.add_parser("check", help="compare two directories of rustdoc JSON")
    checker.add_argument("--tool", required=True, help="the path of cargo-semver-checks")
    checker.add_argument("--released", required=True, type=Path)
    checker.add_argument("--current", required=True, type=Path)
    arguments = parser.parse_args()
    api = tomllib.loads(Path(__file__).with_name("api.toml").read_text())
    if arguments.command == "crates":
        print("\n".join(api["crates"]))
        return
    try:
        sys.exit(0 if check(api, arguments.tool, arguments.released, arguments.current) else 1)
    except ApiError as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
