"""Reads `tests/tiers.toml`, which says when each test runs and what it needs."""

import tomllib
from dataclasses import dataclass, field
from pathlib import Path

from cargo import Test, UsageError

PATH = Path("tests/tiers.toml")
# The only crate whose tests `make verify` runs.
VERIFIED_CRATE = "tests/tools/architecture"

# The names or name prefixes of integration tests, by crate.
Selection = dict[str, list[str]]


def require(condition: bool, problem: str) -> None:
    if not condition:
        raise ValueError(problem)


def is_list(value: object) -> bool:
    return isinstance(value, list) and all(isinstance(item, str) for item in value)


def is_selection(value: object) -> bool:
    return isinstance(value, dict) and all(map(is_list, value.values()))


def contains(selection: Selection, test: Test) -> bool:
    return test.kind == "integration" and lists(selection, test)


def lists(selection: Selection, test: Test) -> bool:
    return any(matches(name, test) for name in selection.get(test.crate, []))


def matches(name: str, test: Test) -> bool:
    return test.name.startswith(name[:-1]) if name.endswith("*") else test.name == name


@dataclass(eq=False)
class Group:
    """Tests that `make test` leaves out, unless they are listed by name."""

    name: str
    tests: Selection
    packages: list[str] = field(default_factory=list)
    at_once: int | None = None
    background: bool = False
    target: str = "test-all"

    def __post_init__(self) -> None:
        require(is_selection(self.tests), f"`tests` of '{self.name}' must map crates to lists of names")
        require(is_list(self.packages), f"`packages` of '{self.name}' must be a list of names")
        is_positive = isinstance(self.at_once, int) and self.at_once > 0
        require(self.at_once is None or is_positive, f"`at_once` of '{self.name}' must be 1 or more")
        require(self.background in (False, True), f"`background` of '{self.name}' must be true or false")
        require(not self.background or bool(self.at_once), f"the background group '{self.name}' needs `at_once`")
        is_verified = self.target == "verify" and list(self.tests) == [VERIFIED_CRATE]
        require(self.target == "test-all" or is_verified, f"`make {self.target}` does not run '{self.name}'")


@dataclass
class Tiers:
    binaries: list[str]
    check: Selection
    test: Selection
    groups: list[Group]
    # The tests that `make test-long` repeats with more seeds, cases or rounds, including unit tests.
    long: Selection = field(default_factory=dict)
    # The integration tests that `make test-long` runs instead of CI.
    long_only: Selection = field(default_factory=dict)
    # The crates that `make test` does not build.
    suites: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        require(is_list(self.binaries) and is_list(self.suites), "`binaries` and `suites` must be lists of crates")
        require(all(map(is_selection, self.selections())), "each tier must map crates to lists of names")
        for crate in self.suites:
            is_listed = crate in self.check or crate in self.test
            require(not is_listed, f"`make test` lists tests of '{crate}', but does not build it")

    def selections(self) -> list[Selection]:
        return [self.check, self.test, self.long, self.long_only]

    @classmethod
    def read(cls) -> "Tiers":
        try:
            settings = tomllib.loads(PATH.read_text(encoding="utf-8-sig"))
            groups = [Group(**group) for group in settings.pop("groups", [])]
            return cls(groups=groups, **settings)
        except (OSError, TypeError, ValueError) as error:
            raise UsageError(f"cannot read {PATH}: {error}") from error

    def group(self, test: Test) -> Group | None:
        return next((group for group in self.groups if contains(group.tests, test)), None)

    def target(self, test: Test) -> str:
        """Returns the make target that runs the test, in CI or every night."""
        if contains(self.check, test) or contains(self.test, test):
            return "test"
        if contains(self.long_only, test):
            return "test-long"
        if group := self.group(test):
            return group.target
        return "test-all" if test.crate in self.suites else "test"

    def includes(self, tier: str, test: Test) -> bool:
        match tier:
            case "check":
                return self.target(test) in ("test", "verify")
            case "test":
                return self.target(test) == "test"
            case "rest":
                return self.target(test) == "test-all"
            case "long":
                return lists(self.long, test) or contains(self.long_only, test)
            case _:
                return True

    def crates(self, tier: str, crates: list[str]) -> list[str]:
        """Leaves out the crates that have no test in the tier, so that they are not built."""
        if tier == "long":
            return [crate for crate in crates if crate in self.long or crate in self.long_only]
        if tier == "test":
            crates = [crate for crate in crates if crate not in self.suites]
        if tier in ("test", "rest") and any(group.target == "verify" for group in self.groups):
            return [crate for crate in crates if crate != VERIFIED_CRATE]
        return crates

    def repetitions(self, tier: str, test: Test) -> str:
        """Returns the value of `ANNEAL_TEST_REPETITIONS`, which `tests/support/src/repetitions.rs` reads."""
        if not lists(self.long, test):
            return "unlisted"
        return "long" if tier == "long" else "short"

    def needs_binaries(self, test: Test) -> bool:
        """Whether the test is in an end-to-end suite. Such a suite is in a group as a whole."""
        groups = (group for group in self.groups if group.target != "verify")
        return test.kind == "integration" and any("*" in group.tests.get(test.crate, []) for group in groups)

    def check_names(self, crates: list[str], built: list[str], tests: list[Test]) -> None:
        """Rejects a name that matches nothing, so that a renamed test cannot silently leave its tier."""
        named: Selection = {crate: [] for crate in self.binaries + self.suites}
        for selection in (named, *self.selections(), *(group.tests for group in self.groups)):
            for crate, names in selection.items():
                if crate not in crates:
                    raise UsageError(f"{PATH} names the crate '{crate}', which does not exist")
                for name in names if crate in built else []:
                    is_in, kind = (lists, "test") if selection is self.long else (contains, "integration test")
                    if not any(is_in({crate: [name]}, test) for test in tests):
                        raise UsageError(f"{PATH} names '{name}', but {crate} has no such {kind}")
