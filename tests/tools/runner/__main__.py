"""Builds and runs a tier of the tests of the workspace in the current directory.

The run continues after a failure, and its last line is "N passed, N failed". The target directory
receives the output of every test in `test.log`, and its duration in `test-times.tsv`.
"""

import argparse
import contextlib
import os
import resource
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import execution
import report
from cargo import Test, UsageError, Workspace
from tiers import Tiers, contains

SETUP = Path(__file__).resolve().parents[3] / "scripts/setup.sh"
# Members and polling loops use the CPU for as long as they run, so a test that is slowed down costs
# more. Further tests therefore start only while the CPUs are idle.
SLOTS_PER_CORE = 1
SLOTS_PER_IDLE_CORE = 5
# Beyond this many tests at a time, the members that they start need too much memory.
MAX_SLOTS = 24
PROGRESS_SECONDS = 30


def choose_slots(requested: int | None) -> execution.Slots:
    if requested is not None:
        return execution.Slots(requested, requested)
    cores = len(os.sched_getaffinity(0))
    return execution.Slots(min(SLOTS_PER_CORE * cores + 1, MAX_SLOTS), min(SLOTS_PER_IDLE_CORE * cores, MAX_SLOTS))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tier", choices=["check", "test", "rest", "all", "long"])
    parser.add_argument("--crates", default="", help="directories, separated by spaces (default: all)")
    parser.add_argument("--only", default="", help="selects the tests whose name contains this text")
    parser.add_argument("--module", action="append", default=[], help="selects a module of the integration tests")
    parser.add_argument("--slots", type=int, default=os.environ.get("RUST_TEST_THREADS"), help="tests at a time")
    return parser.parse_args()


def build(arguments: argparse.Namespace, workspace: Workspace, tiers: Tiers) -> list[Test]:
    """Builds the selected crates, and returns their tests of all tiers."""
    crates = sorted({crate for name in arguments.crates.split() for crate in workspace.resolve(name)})
    crates = tiers.crates(arguments.tier, crates or workspace.crates)
    tiers.check_names(workspace.crates, [], [])
    tests = [*workspace.build_tests(crates), *workspace.doctests(crates)]
    suites = [crate for crate in tiers.check if arguments.tier == "check" and crate not in crates]
    end_to_end = list(workspace.build_tests(suites, "--test=it"))
    tiers.check_names(workspace.crates, crates + suites, tests + end_to_end)
    tests += [test for test in end_to_end if contains(tiers.check, test)]
    for module in set(arguments.module) - {test.module for test in tests}:
        raise UsageError(f"no integration test is in the module '{module}'")
    tests = [test for test in tests if not arguments.module or test.module in arguments.module]
    return sorted((test for test in tests if test.name_contains(arguments.only)), key=str)


def prepare(tests: list[Test], workspace: Workspace, tiers: Tiers) -> None:
    """Provides the programs and the environment that the tests need."""
    if packages := {package for group in map(tiers.group, tests) if group for package in group.packages}:
        subprocess.run([SETUP, *sorted(packages)], check=True)
    if tiers.binaries and any(map(tiers.needs_binaries, tests)):
        workspace.build_binaries(tiers.binaries)
        # Otherwise, each test asks Cargo to build the binaries that it runs.
        os.environ["ANNEAL_TEST_BINARIES_ARE_BUILT"] = "yes"
    os.environ["CARGO_TARGET_DIR"] = str(workspace.target)
    # A test can run several members in its own process.
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))


def run(tests: list[Test], tiers: Tiers, tier: str, slots: execution.Slots, target: Path) -> list[execution.Result]:
    results, reported = [], time.monotonic()
    with (
        (target / "test.log").open("w", buffering=1, encoding="utf-8") as log,
        tempfile.TemporaryDirectory(prefix="running-tests-", dir=target) as logs,
        contextlib.closing(execution.run(tests, tiers, tier, slots, Path(logs))) as finished,
    ):
        for result in finished:
            results.append(result)
            print(report.details(result), file=log)
            if result.outcome == "failed":
                print(report.details(result), flush=True)
            if time.monotonic() - reported > PROGRESS_SECONDS:
                print(f"{report.counts(results)}, {len(tests) - len(results)} to go", flush=True)
                reported = time.monotonic()
        print(report.counts(results), file=log)
    (target / "test-times.tsv").write_text(report.times(results))
    return results


def main() -> int:
    arguments, started = parse_arguments(), time.monotonic()
    workspace, tiers = Workspace(), Tiers.read()
    (workspace.target / "test.log").unlink(missing_ok=True)
    candidates = build(arguments, workspace, tiers)
    tests = [test for test in candidates if tiers.includes(arguments.tier, test)]
    if not tests:
        raise UsageError(f"no test name contains '{arguments.only}'" if arguments.only else "no test is selected")
    prepare(tests, workspace, tiers)
    built = time.monotonic()
    print(f"Running {len(tests)} tests, slow ones first. Output: {workspace.target}/test.log", flush=True)
    results = run(tests, tiers, arguments.tier, choose_slots(arguments.slots), workspace.target)
    print(f"\nBuilt in {built - started:.0f} s, and ran in {time.monotonic() - built:.0f} s.\n")
    left_out = [test for test in candidates if not tiers.includes(arguments.tier, test)]
    unbuilt = tiers.suites if arguments.tier == "test" else []
    print(report.summary(results, [] if arguments.tier in ("rest", "long") else left_out, unbuilt, tiers))
    return 101 if any(result.outcome == "failed" for result in results) else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except BrokenPipeError:
        # A normal exit would try to flush the closed pipe again.
        os._exit(128 + signal.SIGPIPE)
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)
    except UsageError as error:
        print(f"error: {error}", file=sys.stderr)
        sys.exit(2)
    except subprocess.CalledProcessError as error:
        print(f"error: {Path(error.cmd[0]).name} failed with status {error.returncode}", file=sys.stderr)
        sys.exit(1)
