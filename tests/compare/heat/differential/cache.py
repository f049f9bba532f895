"""Stores Heat's schemas and recordings on disk, so that each case runs on Heat only once."""

import json
from pathlib import Path
from typing import Any

from .case import Case


class Cache:
    """A directory of JSON files."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def load(self, name: str) -> Any:
        """Returns a stored value, or `None`."""
        path = self.directory / f"{name}.json"
        return json.loads(path.read_text()) if path.exists() else None

    def store(self, name: str, value: Any) -> None:
        """Stores a value atomically."""
        path = self.directory / f"{name}.json"
        path.parent.mkdir(parents=True, exist_ok=True)
        temporary = path.with_suffix(".new")
        temporary.write_text(json.dumps(value))
        temporary.replace(path)


def entry(side: str, case: Case) -> str:
    """Returns the name of a case's recording."""
    return f"{side}/{case.digest()}"
