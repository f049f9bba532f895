"""Decides whether a call has a permit, following the table in `docs/concepts/consent.md`."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from journal import Call, CloudObject, Desired, Permit, Submitted, Verb


def for_submission(
    before: Desired, after: Desired, unfinished: Iterable[Permit], objects: list[CloudObject]
) -> tuple[Permit, ...]:
    """Returns the permits of a whole template without a plan: whatever is needed to reach `after`.

    That is the edit from `before`, the work that is left over, and the repair of each object that differs from `after`.
    `unfinished` holds the permits that were issued since the stack last converged. Their resources count as changed.
    """
    ids = {found.owner: found.id for found in objects}
    pending = list(unfinished)
    updated = {permit.owner for permit in pending}
    renewed = {permit.owner for permit in pending if permit.verb is not Verb.UPDATE} | (before.keys() - after.keys())
    for owner, new in after.items():  # Dependencies come before their dependents.
        old, own = before.get(owner), [found for found in objects if found.owner == owner]
        refs = tuple(ids.get(need) for need in new.needs)
        is_stale = any((found.settings, found.refs) != (new.settings, refs) for found in own)
        if old is None or not own or any(known.settings.place != new.settings.place for known in (old, *own)):
            renewed.add(owner)
        elif is_stale or (old.settings, old.needs) != (new.settings, new.needs) or renewed.intersection(new.needs):
            updated.add(owner)
        if new.immutable and owner in updated:
            renewed.add(owner)
    permits = [Permit(Verb.DELETE, owner) for owner in sorted(renewed)]
    permits += [Permit(Verb.CREATE, owner, after[owner].settings) for owner in after if owner in renewed]
    # If a replacement cannot be created, the deleted object is created again from its previous definition.
    replaced = sorted(renewed & before.keys() & after.keys())
    restorable = [owner for owner in replaced if before[owner].settings != after[owner].settings]
    permits += [Permit(Verb.CREATE, owner, before[owner].settings) for owner in restorable]
    permits += [Permit(Verb.UPDATE, owner, after[owner].settings) for owner in after if owner in renewed | updated]
    return tuple(permits)


def updates_for_creates(permits: Iterable[Permit], resolved: dict[str, str]) -> tuple[Permit, ...]:
    """Permits giving a create's values to the object that the user has found. `resolved` maps owners to ids."""
    creates = (permit for permit in permits if permit.verb is Verb.CREATE and permit.owner in resolved)
    return tuple(Permit(Verb.UPDATE, new.owner, new.settings, resolved[new.owner]) for new in creates)


@dataclass
class Revision:
    """The unused permits of a revision, and the effects that its rollback may undo."""

    terms: Submitted
    permits: list[Permit]
    own: set[str] = field(default_factory=set)  # The ids of the objects that these permits created.
    created: set[str] = field(default_factory=set)  # Also has the ids from earlier actions that finished late.
    deleted: list[str] = field(default_factory=list)  # Owners.
    lost: set[str] = field(default_factory=set)  # The owners whose last older object this revision deleted.
    follows_success: bool = False  # If so, no deletion is left over from an earlier revision.

    def find(self, verb: Verb, target: CloudObject) -> Permit | None:
        if verb is Verb.DELETE and target.id in self.own:
            return None
        for permit in self.permits:
            is_same_action = (permit.verb, permit.owner) == (verb, target.owner)
            if is_same_action and permit.settings in (None, target.settings) and permit.object_id in (None, target.id):
                return permit
        return None

    def undoes(self, verb: Verb, target: CloudObject) -> bool:
        if verb is Verb.DELETE and target.owner in self.lost:
            return False  # The successor may hold the only copy of the data.
        is_undo = target.id in self.created if verb is Verb.DELETE else target.owner in self.deleted
        return self.terms.may_roll_back and (verb is Verb.UPDATE or is_undo)


class Ledger:
    """The permits in force. Several revisions are in force while the actions of the earlier revisions finish."""

    def __init__(self) -> None:
        self._revisions = [Revision(Submitted(), [])]
        self._drifted: set[str] = set()  # Ids.
        self._vanished: dict[str, str] = {}  # The owner of each object that is really missing.
        self._confirmed: set[str] = set()  # Owners whose missing object Anneal has tried to read.
        self._unanswered: set[str] = set()  # The ids from creates that Anneal saw fail.
        self._is_converged = False

    def submit(self, terms: Submitted) -> None:
        self._revisions.append(Revision(terms, list(terms.permits), follows_success=self._is_converged))
        self._is_converged = False

    def supersede(self) -> None:
        del self._revisions[:-1]

    def roll_back(self) -> None:
        latest = self._revisions[-1]
        latest.terms = replace(latest.terms, may_roll_back=True)

    def approve(self, permits: Iterable[Permit]) -> None:
        latest = self._revisions[-1]
        for permit in permits:
            if permit not in latest.permits:
                latest.permits.append(permit)
            latest.own.discard(permit.object_id or "")

    def converge(self) -> None:
        """Ends all permits, because no action is left."""
        self._revisions = [Revision(replace(self._revisions[-1].terms, may_roll_back=False), [])]
        self._is_converged = True
        for records in (self._drifted, self._vanished, self._confirmed, self._unanswered):
            records.clear()

    def note_drift(self, target: CloudObject, *, vanished: bool) -> None:
        self._drifted.add(target.id)
        if vanished:
            self._vanished[target.id] = target.owner

    def confirm_absence(self, object_id: str) -> None:
        if object_id in self._vanished:
            self._confirmed.add(self._vanished[object_id])

    def protects(self, owner: str) -> bool:
        return all(owner in revision.terms.protected for revision in self._revisions)

    def may_replace(self, target: CloudObject) -> bool:
        return any(
            revision.find(Verb.DELETE, target) or revision.undoes(Verb.DELETE, target) for revision in self._revisions
        )

    def admit(self, call: Call, objects: Iterable[CloudObject]) -> bool:
        """Returns whether `call` has a permit. A create that took effect uses up its permit.

        `objects` are the objects that exist before the call.
        """
        is_listed = self._is_listed(call)
        if is_listed and call.verb is Verb.DELETE and call.effect:
            self._record_loss(call.target, objects)
        is_admitted = is_listed or self._is_rollback(call) or self._is_repair(call) or self._is_cleanup(call)
        if call.verb is Verb.CREATE and call.effect:
            owner = call.target.owner
            self._confirmed.discard(owner)
            self._vanished = {missing: other for missing, other in self._vanished.items() if other != owner}
            if not call.answered:
                self._unanswered.add(call.target.id)
        return is_admitted

    def _is_listed(self, call: Call) -> bool:
        for revision in self._revisions:
            if permit := revision.find(call.verb, call.target):
                if call.effect and call.verb is Verb.CREATE:
                    revision.permits.remove(permit)
                    revision.own.add(call.target.id)
                self._record_for_rollback(call)
                return True
        return False

    def _record_for_rollback(self, call: Call) -> None:
        for revision in self._revisions:
            if call.effect and call.verb is Verb.CREATE:
                revision.created.add(call.target.id)
            if call.effect and call.verb is Verb.DELETE:
                revision.deleted.append(call.target.owner)

    def _record_loss(self, target: CloudObject, objects: Iterable[CloudObject]) -> None:
        latest = self._revisions[-1]
        # While several revisions are in force, the deletion may have preceded the latest revision.
        is_attributable = latest.follows_success or len(self._revisions) == 1
        older = {found.id for found in objects if found.owner == target.owner} - latest.created - self._unanswered
        if is_attributable and older == {target.id}:
            latest.lost.add(target.owner)

    def _is_rollback(self, call: Call) -> bool:
        for revision in self._revisions:
            if revision.undoes(call.verb, call.target):
                if call.effect and call.verb is Verb.CREATE:
                    revision.deleted.remove(call.target.owner)
                return True
        return False

    def _is_repair(self, call: Call) -> bool:
        if not self._revisions[-1].terms.may_repair:
            return False
        if call.verb is Verb.CREATE:
            return call.target.owner in self._confirmed and not self.protects(call.target.owner)
        # A repair also updates the dependents of a recreated object.
        return call.verb is Verb.UPDATE and bool(self._drifted)

    def _is_cleanup(self, call: Call) -> bool:
        may_clean_up = self._revisions[-1].terms.may_clean_up
        return may_clean_up and call.verb is Verb.DELETE and call.target.id in self._unanswered
