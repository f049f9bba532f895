"""Runs a month of a CI pipeline twice: with OpenTofu, and with Anneal's `tofu` on three members.

Each module in `stories` is the history of one repository. A step is the same on both sides if every command has
the expected exit code, and its jobs leave equal objects, outputs and files. If any step differs, the directory of
the run is kept, with the output of each command in SIDE/logs.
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
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from pathlib import Path

import descendants
import leaks
from side import Side, start
from stories import STORIES
from team import Step, Team
from verdicts import judge
from workspace import absolute
from wrappers.lab import CheckFailed

# Moving in and out may take further commands, which do not count as differences.
MAX_DIFFERENT_STEPS = 2


def isolate(root: Path, tools: Path) -> None:
    """Replaces the user's environment, which could select another cluster, cloud or Git configuration."""
    (root / "tofurc").write_text(f'provider_installation {{\n  filesystem_mirror {{ path = "{tools}/plugins" }}\n}}\n')
    path = f"{tools}/bin:{os.environ['PATH']}"
    os.environ.clear()
    os.environ.update(PATH=path, HOME=str(root), TF_CLI_CONFIG_FILE=str(root / "tofurc"), GIT_CONFIG_NOSYSTEM="1")
    # Both sides get the same commit ids.
    for role in ("AUTHOR", "COMMITTER"):
        identity = {"NAME": "Developer", "EMAIL": "developer@example.invalid", "DATE": "2026-01-01T00:00:00Z"}
        os.environ.update({f"GIT_{role}_{name}": value for name, value in identity.items()})
    os.umask(0o022)


def attempt(team: Team, step: Step) -> dict[str, object] | str:
    """Returns the step's results, or the reason why the step stopped."""
    try:
        return team.perform(step)
    except CheckFailed as error:
        return str(error)
    except Exception:  # One failure must not hide the other results.
        return traceback.format_exc()


def run_story(name: str, sides: list[Side], threads: Executor) -> Iterator[str]:
    teams = list(threads.map(Team, sides, [name, name]))
    for step in STORIES[name]:
        started = time.monotonic()
        verdict, reason = judge(*threads.map(attempt, teams, [step, step]))
        print(f"{verdict:8}{name}: {step.__name__.replace('_', ' ')} ({time.monotonic() - started:.0f} s)", flush=True)
        if reason:
            print(textwrap.indent(reason, " " * 10), flush=True)
        yield verdict


def compare(root: Path, names: list[str], arguments: argparse.Namespace) -> tuple[Counter[str], list[str]]:
    """Returns the number of steps with each verdict, and the files that contain a credential."""
    # A member dies with the thread that has started it. Killing the processes first ends an interrupted step.
    with ThreadPoolExecutor(2) as threads, descendants.adopted(), contextlib.ExitStack() as servers:
        starts = [start(root / "opentofu", arguments, False), start(root / "anneal", arguments, True)]
        sides = list(threads.map(servers.enter_context, starts))
        verdicts = Counter(verdict for name in names for verdict in run_story(name, sides, threads))
        anneal = sides[1]
        assert anneal.members
        found = leaks.search(anneal, anneal.members)
        print(f"Searched for {len(anneal.credentials)} credentials; {len(found)} files contain one.", *found, sep="\n")
        return verdicts, found


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--anneal", type=absolute, required=True, help="the anneal binary")
    parser.add_argument("--tools", type=absolute, required=True, help="the tools' conda prefix")
    parser.add_argument("--moto", default="moto_server", help="moto's server program")
    parser.add_argument("--only", default="", help=f"a pattern for: {', '.join(STORIES)}")
    arguments = parser.parse_args()
    names = [name for name in STORIES if re.search(arguments.only, name)]
    if not names:
        parser.error(f"no story matches {arguments.only}; the stories are {', '.join(STORIES)}")

    # Unwinding stops the servers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    root, started = Path(tempfile.mkdtemp(prefix="pipeline-")).resolve(), time.monotonic()
    print(f"Unless all steps are the same, the logs stay in {root}.", flush=True)
    isolate(root, arguments.tools)
    verdicts, found = compare(root, names, arguments)
    print(
        f"{verdicts['same']} of {verdicts.total()} steps are the same, {verdicts['DIFFERS']} differ "
        f"(at most {MAX_DIFFERENT_STEPS} may), and {verdicts['BROKEN']} are broken; {time.monotonic() - started:.0f} s."
    )
    if verdicts["same"] == verdicts.total() and not found:
        shutil.rmtree(root)
    return int(bool(found or verdicts["BROKEN"] or verdicts["DIFFERS"] > MAX_DIFFERENT_STEPS))


if __name__ == "__main__":
    sys.exit(main())
