"""Checks that one ordinary request converges once the faults have ended.

There are two excuses for another request: the user resolves a create whose outcome is unknown, or lifts protection.
"""

from journal import (
    Approved,
    Blocked,
    Call,
    Crashed,
    Entry,
    FaultsEnded,
    GaveUp,
    Resolved,
    RolledBack,
    Submitted,
    Succeeded,
    Verb,
)


class Recovery:
    def __init__(self) -> None:
        self._is_due = False  # The faults have ended, and the stack has yet to converge.
        self._may_submit = False
        self._latest = Submitted()
        # These describe the time since the last success.
        self._has_crashed = False
        self._unanswered: set[str] = set()  # The owners of creates.
        self._protected: set[str] = set()

    def step(self, entry: Entry) -> str | None:
        """Returns how `entry` breaks the rule, if it does."""
        breach = self._check(entry) if self._is_due else None
        match entry:
            case GaveUp(reason):
                return reason
            case FaultsEnded():
                self._is_due = self._may_submit = True
            case Resolved() | Blocked():
                self._may_submit = True
            case Submitted():
                self._may_submit, self._latest = False, entry
                self._protected |= entry.protected
            case Call(Verb.CREATE, target, answered=False):
                self._unanswered.add(target.owner)
            case Crashed():
                self._has_crashed = True
            case Succeeded():
                self._is_due = self._has_crashed = False
                self._unanswered, self._protected = set(), set(self._latest.protected)
        return breach

    def _check(self, entry: Entry) -> str | None:
        match entry:
            case Approved():
                return "the stack needed an approval"
            case Submitted() | RolledBack() if not self._may_submit:
                return "the stack needed a second request"
            case Resolved(owner) if not (self._has_crashed or owner in self._unanswered):
                return f"{owner} needed `resource resolve`, although every create was answered"
            case Blocked(owner) if owner not in self._protected:
                return f"{owner} blocked the request, but is not protected"
        return None
