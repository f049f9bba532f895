"""Runs scenarios on real PostgreSQL, Vault and Kubernetes servers: with OpenTofu, and with Anneal on a member.

A scenario is the same on both sides if its own expectations hold, and if each command has the expected exit code and
leaves the servers in the same state. The directory of any other scenario is kept, with the output of the commands in
TOOL/commands.log.
"""

import argparse
import contextlib
import os
import re
import shutil
import signal
import sys
import tempfile
import textwrap
import time
import traceback
from collections.abc import Iterator
from pathlib import Path

import descendants
from member import Member
from scenarios import SCENARIOS, Scenario
from trial import Shared, Trial
from verdicts import judge
from workspace import absolute
from wrappers.lab import CheckFailed


def isolate(root: Path, tools: Path) -> None:
    """Replaces the user's environment, which could select another cluster or server."""
    (root / "tofurc").write_text(f'provider_installation {{\n  filesystem_mirror {{ path = "{tools}/plugins" }}\n}}\n')
    path = f"{tools}/bin:{os.environ['PATH']}"
    os.environ.clear()
    os.environ.update(PATH=path, HOME=str(root), TF_CLI_CONFIG_FILE=str(root / "tofurc"))
    os.environ.update(CHECKPOINT_DISABLE="1", NO_COLOR="1", TF_INPUT="0")


def attempt(scenario: Scenario, directory: Path, shared: Shared, anneal: Path | None) -> dict[str, object] | str:
    """Returns the results of the commands, or the reason why the scenario stopped."""
    directory.mkdir(parents=True)
    try:
        with contextlib.ExitStack() as cleanup:
            member = Member(directory / "member", anneal, cleanup) if anneal else None
            trial = Trial(directory, shared, member, cleanup)
            scenario(trial)
            return trial.results
    except CheckFailed as error:
        return str(error)
    except Exception:  # One failure must not hide the other results.
        return traceback.format_exc()


def compare(root: Path, names: list[str], anneal: Path, tools: Path) -> Iterator[tuple[str, str]]:
    """Yields the name and the verdict of each scenario."""
    shared = Shared(root, tools)
    for name in names:
        started = time.monotonic()
        directory = root / name
        with_tofu = attempt(SCENARIOS[name], directory / "opentofu", shared, None)
        with_anneal = attempt(SCENARIOS[name], directory / "anneal", shared, anneal)
        verdict, reason = judge(with_tofu, with_anneal)
        print(f"{verdict:8}{name} ({time.monotonic() - started:.0f} s)", flush=True)
        if reason:
            print(textwrap.indent(reason, " " * 10), flush=True)
        else:
            shutil.rmtree(directory, ignore_errors=True)
        yield name, verdict


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--anneal", type=absolute, required=True, help="the anneal binary")
    parser.add_argument("--tools", type=absolute, required=True, help="the conda prefix of the servers and providers")
    parser.add_argument("--only", default="", help="a pattern for the names of the scenarios")
    arguments = parser.parse_args()
    names = [name for name in SCENARIOS if re.search(arguments.only, name)]
    if not names:
        parser.error("\n  ".join([f"no scenario matches {arguments.only}. The scenarios are:", *SCENARIOS]))
    if not arguments.anneal.is_file():
        parser.error(f"{arguments.anneal} is not a file")

    # Unwinding stops the servers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    root = Path(tempfile.mkdtemp(prefix="servers-")).resolve()
    print(f"Unless all scenarios are the same, the logs stay in {root}.", flush=True)
    isolate(root, arguments.tools)
    started = time.monotonic()
    with descendants.adopted():
        verdicts = dict(compare(root, names, arguments.anneal, arguments.tools))

    counts = list(verdicts.values())
    print(
        f"{counts.count('same')} of {len(counts)} scenarios are the same, {counts.count('DIFFERS')} differ, and "
        f"{counts.count('BROKEN')} are broken; {time.monotonic() - started:.0f} s, "
        f"and {descendants.cpu_seconds(()):.0f} s of CPU time."
    )
    if failed := [name for name, verdict in verdicts.items() if verdict != "same"]:
        print(f"To repeat the failures: make compare NAME=servers ONLY='{'|'.join(failed)}'")
        return 1
    shutil.rmtree(root)
    return 0


if __name__ == "__main__":
    sys.exit(main())
