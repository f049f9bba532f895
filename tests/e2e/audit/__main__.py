"""Runs random histories through the CLI, and judges each history by the journal of a fake cloud.

Exits with 1 if a history breaks a rule, and with 2 if a history could not be run.
"""

import argparse
import contextlib
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

import report
from cloud import Cloud
from deployment import Deployment
from history import History
from judge import Violation, judge
from processes import HarnessError, adopt_orphans
from profiles import Profile
from server import serve
from terraform import install_provider
from user import User

AUDITOR = str(Path(__file__).resolve().parent)
PASSED, NOT_RUN = "passed", "not-run"


def seeds(text: str) -> list[int]:
    """Parses a list such as `1-20,35`."""
    ranges = (part.split("-") for part in text.split(","))
    return [seed for ends in ranges for seed in range(int(ends[0]), int(ends[-1]) + 1)]


def executable(text: str) -> Path:
    return Path(text).absolute()


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/e2e/audit", description=__doc__)
    parser.add_argument("--anneal", type=executable, required=True, help="the binary to audit")
    parser.add_argument("--provider", type=executable, required=True, help="terraform-provider-rehearsal")
    parser.add_argument("--seeds", type=seeds, default="1-6", help="for example 1-20,35 (default: %(default)s)")
    parser.add_argument("--steps", type=int, default=8, help="steps in each history (default: %(default)s)")
    parser.add_argument("--fail-fast", action="store_true", help="stop at the first history that does not pass")
    parser.add_argument("--verbose", action="store_true", help="also print the journals of histories that pass")
    parser.add_argument("--keep", action="store_true", help="keep the files and member logs of each history")
    return parser.parse_args()


def run(options: argparse.Namespace, profile: Profile, cloud: Cloud, root: Path) -> Violation | None:
    variables = {"TF_CLI_CONFIG_FILE": str(install_provider(root, options.provider))}
    deployment = Deployment(options.anneal, root, profile.members, variables)
    with serve(cloud) as server, contextlib.closing(deployment):
        deployment.start_members()
        for _ in History(User(profile, deployment, server)).run(options.steps):
            if violation := judge(cloud.journal):
                return violation
    return None


def audit(options: argparse.Namespace, profile: Profile) -> str:
    """Runs a history, prints its result, and returns the name of the result."""
    cloud, root, started = Cloud(), Path(tempfile.mkdtemp(prefix="anneal-audit-")), time.monotonic()
    result, detail, position = PASSED, "", None
    try:
        if violation := run(options, profile, cloud, root):
            result, detail, position = violation.rule, violation.detail, violation.position
    except (HarnessError, subprocess.TimeoutExpired) as error:
        result, detail = NOT_RUN, str(error)
    finally:
        if not options.keep:
            shutil.rmtree(root)
    if options.verbose or result != PASSED:
        print(*report.lines(cloud.journal, position), sep="\n")
    print(f"{profile}, {time.monotonic() - started:.0f} s: {result} {detail}".strip())
    if options.keep:
        print(f"  files: {root}")
    if result != PASSED:
        flags = ["--anneal", str(options.anneal), "--provider", str(options.provider), "--steps", str(options.steps)]
        print(f"  replay: python3 -B {shlex.join([AUDITOR, *flags])} --seeds {profile.seed} --keep")
    sys.stdout.flush()
    return result


def main() -> int:
    options = parse_arguments()
    adopt_orphans()
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)  # Unwinding ends the processes of the current history.
    results: Counter[str] = Counter()
    for seed in options.seeds:
        results[audit(options, Profile.of(seed))] += 1
        if options.fail_fast and results.keys() - {PASSED}:
            break
    print(", ".join(f"{count} {result}" for result, count in results.most_common()))
    return 1 if results.keys() - {PASSED, NOT_RUN} else 2 if NOT_RUN in results else 0


if __name__ == "__main__":
    sys.exit(main())
