"""Compares the facts that Heat and Anneal produced, and separates the expected differences."""

import re
from dataclasses import dataclass
from typing import Any

from .expected import EXPECTED, Expected

ABSENT = "<absent>"
Facts = dict[str, dict[str, Any]]


@dataclass(frozen=True)
class Difference:
    """A fact on which Heat and Anneal disagree."""

    case: str
    step: str
    path: str
    heat: Any
    anneal: Any

    def __str__(self) -> str:
        return f"{self.case} {self.step} {self.path}: Heat {self.heat!r}, Anneal {self.anneal!r}"

    def explanation(self) -> Expected | None:
        """Returns the entry that lists this difference as expected."""
        return next((each for each in EXPECTED if re.match(each.pattern, str(self))), None)


def compare(case: str, heat: Facts, anneal: Facts, raw: dict[str, Any]) -> list[Difference]:
    """Returns the differences up to the first step whose status differs.

    `raw` is Anneal's recording, which has the reason for each status.
    """
    found = []
    for step, facts in heat.items():
        if step == "delete":
            continue
        other = anneal.get(step, {})
        if facts["status"] != other.get("status"):
            status = f"{other.get('status')} {raw.get(step, {}).get('reason', '')}"
            found.append(Difference(case, step, "status", facts["status"], status))
            break
        for path in sorted(facts.keys() | other.keys()):
            values = facts.get(path, ABSENT), other.get(path, ABSENT)
            if values[0] != values[1]:
                found.append(Difference(case, step, path, *values))
    # Whatever Heat did, Anneal must delete the stack and leave no object behind.
    deletion = raw.get("delete")
    if deletion and (deletion["status"] != "DELETE_COMPLETE" or deletion["leaked"]):
        found.append(Difference(case, "delete", "status", "DELETE_COMPLETE", deletion))
    return found
