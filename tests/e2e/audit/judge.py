"""Checks a journal against the rules. Knows nothing about Anneal's commands, languages or state."""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

from journal import (
    Approved,
    Call,
    CloudObject,
    Desired,
    Entry,
    NotFound,
    Reading,
    Replaced,
    Resolved,
    RolledBack,
    Submitted,
    Succeeded,
    Superseded,
    Tampered,
    Verb,
)
from permits import Ledger
from recovery import Recovery


class Rule(StrEnum):
    NO_PERMIT = "no-permit"
    PROTECTED_DELETED = "protected-deleted"
    READ_WROTE = "read-wrote"
    DUPLICATE = "duplicate"
    ABANDONED = "abandoned"
    FALSE_SUCCESS = "false-success"
    NOT_REPLACED = "not-replaced"
    NO_RECOVERY = "no-recovery"


@dataclass(frozen=True)
class Violation:
    rule: Rule
    detail: str
    position: int  # The index of the offending entry.


Finding = tuple[Rule, str]


def judge(journal: Iterable[Entry]) -> Violation | None:
    """Returns the first violation."""
    replay = Replay()
    for position, entry in enumerate(journal):
        if finding := replay.step(entry):
            return Violation(*finding, position)
    return None


def compare(desired: Desired, objects: Iterable[CloudObject]) -> Finding | None:
    """Returns the first difference between the declaration and the cloud."""
    by_owner: dict[str, CloudObject] = {}
    for found in objects:
        if found.owner not in desired or found.owner in by_owner:
            return Rule.ABANDONED, f"{found.id} of {found.owner} exists, but is not declared"
        by_owner[found.owner] = found
    if missing := desired.keys() - by_owner.keys():
        return Rule.FALSE_SUCCESS, f"{min(missing)} has no object"
    for owner, declared in desired.items():
        found, refs = by_owner[owner], tuple(by_owner[need].id for need in declared.needs)
        if (found.settings, found.refs) != (declared.settings, refs):
            return Rule.FALSE_SUCCESS, f"{found} should have {declared.settings} and the references {refs}"
    return None


class Replay:
    """Rebuilds the objects and the permits from the entries of a journal."""

    def __init__(self) -> None:
        self._objects: dict[str, CloudObject] = {}
        self._ledger = Ledger()
        self._recovery = Recovery()
        self._is_reading = False

    def step(self, entry: Entry) -> Finding | None:
        if breach := self._recovery.step(entry):
            return Rule.NO_RECOVERY, breach
        match entry:
            case Call():
                return self._call(entry)
            case Tampered(object_id, after) if object_id in self._objects:
                self._ledger.note_drift(self._objects.pop(object_id), vanished=after is None)
                if after:
                    self._objects[object_id] = after
            case NotFound(object_id):
                self._ledger.confirm_absence(object_id)
            case Submitted():
                self._ledger.submit(entry)
            case Superseded():
                self._ledger.supersede()
            case RolledBack():
                self._ledger.roll_back()
            case Approved(permits) | Resolved(_, permits):
                self._ledger.approve(permits)
            case Reading(active):
                self._is_reading = active
            case Succeeded(desired):
                self._ledger.converge()
                return compare(desired, self._objects.values())
            case Replaced(objects):
                owners = {found.owner for found in self._objects.values()}
                for old in objects:
                    if old.id in self._objects or old.owner not in owners:
                        return Rule.NOT_REPLACED, f"{old.id} of {old.owner} was kept, or has no successor"
        return None

    def _call(self, call: Call) -> Finding | None:
        target = call.target
        summary = f"{call.verb} of {target.owner} {target.id}".strip()
        if self._is_reading:
            return Rule.READ_WROTE, summary
        if call.verb is Verb.DELETE and target.id not in self._objects:
            return None  # Repeating a deletion is how a client learns that the deletion succeeded.
        if call.verb is Verb.DELETE and self._ledger.protects(target.owner):
            return Rule.PROTECTED_DELETED, summary
        if not self._ledger.admit(call, self._objects.values()):
            return Rule.NO_PERMIT, f"{summary} with {target.settings}"
        if not call.effect:
            return None
        if call.verb is Verb.CREATE:
            for other in self._objects.values():
                if other.owner == target.owner and not self._ledger.may_replace(other):
                    return Rule.DUPLICATE, f"{summary}, although {other.id} exists and may not be deleted"
        if call.verb is Verb.DELETE:
            del self._objects[target.id]
        else:
            self._objects[target.id] = target
        return None
