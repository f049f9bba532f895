"""The description of one piece of software in a binary."""

import subprocess
from dataclasses import dataclass, field
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]


class InventoryError(Exception):
    """The contents of the binary, or their licences, could not be determined."""


@dataclass(eq=False)
class Component:
    name: str
    version: str | None
    license: str
    """An SPDX expression."""
    texts: list[str] = field(default_factory=list)
    """The licences and notices that must accompany the binary."""
    purl: str | None = None
    dependencies: list["Component"] = field(default_factory=list)

    def __str__(self) -> str:
        return f"{self.name} {self.version}" if self.version else self.name

    def closure(self) -> list["Component"]:
        """Return this component and its direct and indirect dependencies, sorted by name."""
        found, pending = {self}, [self]
        while pending:
            new = set(pending.pop().dependencies) - found
            found |= new
            pending += new
        return sorted(found, key=lambda component: str(component).lower())


def read(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8")
    except (OSError, UnicodeError) as error:
        raise InventoryError(f"cannot read {path}: {error}") from error


def run(*command: str | Path) -> str:
    try:
        return subprocess.run(command, cwd=REPOSITORY, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout
    except (OSError, subprocess.CalledProcessError) as error:
        raise InventoryError(f"cannot run {command[0]}: {error}") from error
