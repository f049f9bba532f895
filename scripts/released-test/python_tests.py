"""Runs the Python tests of a release, with the release's own package and with the current package."""

import functools
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

from suite import REPOSITORY, Outcome, Result, Settings, Suite, kill_group

# The limit of `test-python.sh`.
FILE_TIMEOUT_SECONDS = 900
# All tests passed, some tests failed, and no test was selected.
NORMAL_EXIT_CODES = (0, 1, 5)


def suites(settings: Settings, tree: Path, binary: Path, python: Path) -> Iterator[Suite]:
    # Tests find the package and the guides relative to their own path, so the current package needs its own tree.
    mixed = tree.with_name("mixed")
    for directory in ("python", "docs"):
        shutil.copytree(tree / directory, mixed / directory)
    shutil.rmtree(mixed / "python/src")
    shutil.copytree(REPOSITORY / "python/src", mixed / "python/src")
    outdated = settings["outdated_python_tests"]
    for package, root, excluded in (("own-package", tree, []), ("current-package", mixed, outdated)):
        for name in settings["python_tests"]:
            file = root / "python/tests" / name
            yield Suite(f"{package}/{name}", functools.partial(run, root, file, binary, python, excluded))


def run(
    root: Path, file: Path, binary: Path, python: Path, excluded: list[str], words: list[str], log: Path
) -> list[Result]:
    """Run a file in its own process, because steps and the default cluster are process-wide."""
    environment = os.environ | {
        "ANNEAL_BINARY": str(binary),
        "PYTHONPATH": str(root / "python/src"),
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    selection = [f"({' or '.join(words)})"] if words else []
    selection += [f"not {name}" for name in excluded]
    with tempfile.TemporaryDirectory() as directory, log.open("w") as output:
        report = Path(directory, "report.xml")
        command = [str(python), "-m", "pytest", "-q", f"--junitxml={report}", "-k", " and ".join(selection), str(file)]
        pytest = subprocess.Popen(
            command,
            cwd=root,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
        try:
            code = pytest.wait(FILE_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            return [Result("pytest", Outcome.FAILED, f"no result after {FILE_TIMEOUT_SECONDS} s")]
        finally:
            kill_group(pytest)
        if code not in NORMAL_EXIT_CODES or not report.exists():
            return [Result("pytest", Outcome.FAILED, f"exit code {code}")]
        return [to_result(case) for case in ElementTree.parse(report).iter("testcase")]


def to_result(case: ElementTree.Element) -> Result:
    name = case.attrib["name"]
    for failure in (*case.iter("failure"), *case.iter("error")):
        return Result(name, Outcome.FAILED, failure.get("message", "").partition("\n")[0])
    return Result(name, Outcome.PASSED if case.find("skipped") is None else Outcome.SKIPPED)
