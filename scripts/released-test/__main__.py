"""Runs the unedited guide commands and Python tests of the latest release against a binary.

See tests/released/README.md.
"""

import argparse
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections import Counter
from pathlib import Path

import guides
import python_tests
from suite import RECORDINGS, REPOSITORY, Outcome, Suite


def unpack_latest_release(directory: Path) -> None:
    commit = (RECORDINGS / "versions.txt").read_text().split()[-1]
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


def run_suites(suites: list[Suite], only: list[str], logs: Path) -> tuple[int, list[str]]:
    """Return the number of cases that ran, and the problems."""
    count, problems = 0, list[str]()
    for suite in suites:
        if (words := select(suite, only)) is None:
            continue
        if suite.skip_reason:
            print(f"{suite.name}: not run. {suite.skip_reason}", flush=True)
            continue
        log = logs / f"{suite.name}.log"
        log.parent.mkdir(parents=True, exist_ok=True)
        results = suite.run(words, log)
        counts = Counter(result.outcome.value for result in results)
        summary = ", ".join(f"{number} {label}" for label, number in counts.items())
        print(f"{suite.name}: {summary or 'no cases'}", flush=True)
        count += len(results)
        failures = (result for result in results if result.outcome is Outcome.FAILED)
        problems += [f"{suite.name}: `{result.case}` failed: {result.detail}\n  see {log}" for result in failures]
    return count, problems


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--anneal", type=Path, required=True, help="the binary under test")
    parser.add_argument("--python", type=Path, required=True, help="an interpreter with the test requirements")
    parser.add_argument("--logs", type=Path, required=True, help="the directory for the output of each suite")
    parser.add_argument("--only", default="", help="parts of suite names, separated by commas: NAME or NAME::TEST")
    options = parser.parse_args()
    if not (binary := shutil.which(options.anneal.resolve())):
        parser.error(f"{options.anneal} is not an executable")
    only = [word for word in options.only.split(",") if word]
    settings = tomllib.loads((RECORDINGS / "guides.toml").read_text())
    with tempfile.TemporaryDirectory(prefix="anneal-release-") as directory:
        tree = Path(directory, "source")
        unpack_latest_release(tree)
        arguments = settings, tree, Path(binary), options.python.absolute()
        suites = [*guides.suites(*arguments), *python_tests.suites(*arguments)]
        count, problems = run_suites(suites, only, options.logs)
    if not count:
        problems.append(f"ONLY={options.only} selects no test")
    print(*problems, f"released-test: {count} cases, {len(problems)} problems", sep="\n")
    sys.exit(bool(problems))


if __name__ == "__main__":
    main()
