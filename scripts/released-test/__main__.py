"""Runs the unedited Python tests and guide commands of earlier releases against a binary.

See tests/released/README.md.
"""

import argparse
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import guides
import python_tests
from differences import Differences
from suite import RECORDINGS, REPOSITORY, Suite

# Earlier releases have another layout of their guides and tests.
FIRST_RELEASE = "0.2.0"


def releases() -> dict[str, str]:
    """Return the commit of each supported release, by version."""
    rows = [line.split() for line in (RECORDINGS / "versions.txt").read_text().splitlines()]
    return dict(rows[[version for version, _ in rows].index(FIRST_RELEASE) :])


def unpack(commit: str, directory: Path) -> None:
    archive = subprocess.run(["git", "archive", commit], cwd=REPOSITORY, stdout=subprocess.PIPE)
    if archive.returncode:
        sys.exit(f"Cannot read commit {commit}. In a shallow clone, run: git fetch --unshallow")
    directory.mkdir()
    subprocess.run(["tar", "-x", "-C", directory], input=archive.stdout, check=True)


def select(suite: Suite, only: list[str]) -> list[str] | None:
    """Return the selected words of case names, an empty list for the whole suite, or None for no case."""
    matches = [case for name, _, case in (word.partition("::") for word in only) if name in suite.name]
    if only and not matches:
        return None
    return matches if all(matches) else []


def run_release(version: str, suites: list[Suite], only: list[str], logs: Path) -> tuple[int, list[str]]:
    """Return the number of cases that ran, and the problems."""
    differences = Differences(version)
    count, problems = 0, differences.without_suite([suite.name for suite in suites])
    for suite in suites:
        if (words := select(suite, only)) is None:
            continue
        title = f"{version} {suite.name}"
        if reason := suite.skip_reason or differences.skip_reason(suite.name):
            print(f"{title}: not run. {reason}", flush=True)
            continue
        log = logs / version / f"{suite.name}.log"
        log.parent.mkdir(parents=True, exist_ok=True)
        results = suite.run(words, log)
        verdict = differences.judge(suite.name, results, is_complete=not words)
        print(f"{title}: {verdict}", flush=True)
        count += len(results)
        problems += [f"{title}: {problem}\n  see {log}" for problem in verdict.problems]
    return count, problems


def main() -> None:
    commits = releases()
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--anneal", type=Path, required=True, help="the binary under test")
    parser.add_argument("--python", type=Path, required=True, help="an interpreter with the test requirements")
    parser.add_argument("--logs", type=Path, required=True, help="the directory for the output of each suite")
    parser.add_argument("--release", choices=["", *commits], default="", help="a version; default: all")
    parser.add_argument("--only", default="", help="parts of suite names, separated by commas: NAME or NAME::TEST")
    options = parser.parse_args()
    if not (binary := shutil.which(options.anneal.resolve())):
        parser.error(f"{options.anneal} is not an executable")
    only = [word for word in options.only.split(",") if word]
    count, problems = 0, list[str]()
    for version in [options.release] if options.release else commits:
        with tempfile.TemporaryDirectory(prefix="anneal-release-") as directory:
            tree = Path(directory, "source")
            unpack(commits[version], tree)
            arguments = tree, Path(binary), options.python.absolute()
            suites = [*guides.suites(*arguments), *python_tests.suites(*arguments)]
            ran, found = run_release(version, suites, only, options.logs)
        count, problems = count + ran, problems + found
    if not count:
        problems.append(f"ONLY={options.only} selects no test")
    print(*problems, f"released-test: {count} cases, {len(problems)} problems", sep="\n")
    sys.exit(bool(problems))


if __name__ == "__main__":
    main()
