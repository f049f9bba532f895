"""Reads `tests/tiers.toml`, which says when each test runs and what it needs."""

import tomllib
from dataclasses import dataclass, field
from pathlib import Path

from cargo import Test, UsageError

PATH = Path("tests/tiers.toml")

# The names or name prefixes of integration tests, by crate.
Selection = dict[str, list[str]]


def contains(selection: Selection, test: Test) -> bool:
    return test.kind == "integration" and any(matches(name, test) for name in selection.get(test.crate, []))


def matches(name: str, test: Test) -> bool:
    return test.name.startswith(name[:-1]) if name.endswith("*") else test.name == name


@dataclass(eq=False)
class Group:
    """Tests that `make test` leaves out, unless they are listed by name."""

    name: str
    tests: Selection
    packages: list[str] = field(default_factory=list)
    slots: int = 1
    at_once: int | None = None
    target: str = "test-all"


@dataclass
class Tiers:
    binaries: list[str]
    check: Selection
    test: Selection
    groups: list[Group]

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
        """Returns the make target that runs the test in CI."""
        group = self.group(test)
        return "test" if group is None or contains(self.check, test) or contains(self.test, test) else group.target

    def includes(self, tier: str, test: Test) -> bool:
        match tier:
            case "check":
                return self.target(test) != "test-all"
            case "test":
                return self.target(test) == "test"
            case "rest":
                return self.target(test) == "test-all"
            case _:
                return True

    def needs_binaries(self, test: Test) -> bool:
        """Whether the test is in an end-to-end suite. Such a suite is in a group as a whole."""
        groups = (group for group in self.groups if group.target != "verify")
        return test.kind == "integration" and any("*" in group.tests.get(test.crate, []) for group in groups)

    def check_names(self, crates: list[str], tests: list[Test]) -> None:
        """Rejects a name that matches nothing, so that a renamed test cannot silently leave its tier."""
        built = {test.crate for test in tests}
        for selection in (self.check, self.test, *(group.tests for group in self.groups)):
            for crate, names in selection.items():
                if crate not in crates:
                    raise UsageError(f"{PATH} names the crate '{crate}', which does not exist")
                for name in names if crate in built else []:
                    if not any(contains({crate: [name]}, test) for test in tests):
                        raise UsageError(f"{PATH} names '{name}', but {crate} has no such integration test")
