"""Asks Cargo for the crates of the workspace, builds their test programs, and lists the tests."""

import json
import os
import re
import subprocess
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

CARGO = os.environ.get("CARGO", "cargo")
# Selecting this package keeps the features of dependencies the same as in a workspace build.
FEATURES_PACKAGE = "anneal-test-features"
FLAGS = ("--locked", "--all-features", "-p", FEATURES_PACKAGE)

# The Makefile's `FASTER`, which explains these variables.
BUILD_SETTINGS = {"EXTRA_CFLAGS": "-g0", "MALLOC_CONF": "thp:always,metadata_thp:always"}


class UsageError(Exception):
    """The arguments or the list of tiers are wrong."""


@dataclass(frozen=True)
class Test:
    crate: str
    kind: Literal["unit", "integration", "doc"]
    name: str
    command: tuple[str, ...]

    @property
    def module(self) -> str | None:
        return self.name.partition("::")[0] if self.kind == "integration" else None

    def name_contains(self, text: str) -> bool:
        """A crate's doctests run together, so the name of any one of them selects all."""
        if text in self.name:
            return True
        return self.kind == "doc" and any(text in name for name in list_tests(*self.command, "--"))

    def __str__(self) -> str:
        return f"{self.crate} {self.name}"


def output(*command: str, settings: dict[str, str] | None = None) -> str:
    environment = {**os.environ, **(settings or {})}
    return subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, check=True).stdout


def list_tests(*command: str) -> list[str]:
    listing = output(*command, "--list", "--format=pretty")
    if not re.search(r"^\d+ tests?, \d+ benchmarks?$", listing, re.MULTILINE):
        raise UsageError(f"{command[0]} does not list its tests; use Rust's default test harness")
    return re.findall(r"^(.+): test$", listing, re.MULTILINE)


def crate_of(manifest: str) -> str:
    return str(Path(manifest).parent.relative_to(Path.cwd()))


class Workspace:
    """The workspace in the current directory. Crates are named by their directories."""

    def __init__(self) -> None:
        metadata = json.loads(output(CARGO, "metadata", "--locked", "--no-deps", "--format-version=1"))
        self.target = Path(metadata["target_directory"])
        self.packages: dict[str, str] = {
            crate_of(package["manifest_path"]): package["name"]
            for package in metadata["packages"]
            if package["name"] != FEATURES_PACKAGE
        }
        self.crates = sorted(self.packages)

    def resolve(self, name: str) -> list[str]:
        """Returns the crate in this directory, or else every crate whose directory ends with the name."""
        name = str(Path(name))
        matches = [name] if name in self.packages else [crate for crate in self.crates if Path(crate).name == name]
        if not matches:
            raise UsageError(f"unknown crate '{name}'; choose one of: {' '.join(self.crates)}")
        return matches

    def select(self, crates: Iterable[str]) -> list[str]:
        return [*FLAGS, *(f"--package={self.packages[crate]}" for crate in crates)]

    def build_binaries(self, crates: list[str]) -> None:
        output(CARGO, "build", *self.select(crates), "--bins", settings=BUILD_SETTINGS)

    def build_tests(self, crates: list[str], targets: str = "--tests") -> Iterator[Test]:
        if not crates:
            return
        json_flag = "--message-format=json-render-diagnostics"
        build = (CARGO, "test", *self.select(crates), targets, "--no-run", json_flag)
        for line in output(*build, settings=BUILD_SETTINGS).splitlines():
            artifact = json.loads(line)
            if (program := artifact.get("executable")) and artifact["profile"]["test"]:
                crate, is_integration = crate_of(artifact["manifest_path"]), artifact["target"]["kind"] == ["test"]
                for name in list_tests(program):
                    # With a single thread, libtest would run the test on the main thread's larger stack.
                    command = (program, "--exact", name, "--nocapture", "--test-threads=2")
                    yield Test(crate, "integration" if is_integration else "unit", name, command)

    def doctests(self, crates: list[str]) -> Iterator[Test]:
        """Yields one test for each library with examples. Starting rustdoc for the others would take minutes."""
        for crate in crates:
            if Path(crate, "src/lib.rs").exists() and any(map(has_example, Path(crate, "src").rglob("*.rs"))):
                yield Test(crate, "doc", "doctests", (CARGO, "test", *self.select([crate]), "--doc"))


def has_example(source: Path) -> bool:
    text = source.read_bytes()
    fences = re.findall(rb"^[ /!*]*(?:```|~~~)(\w*)", text, re.MULTILINE)
    return b"doc = include_str!" in text or any(language != b"text" for language in fences[::2])
