"""Shows on hand-written journals that each rule can fail, and that permitted calls pass."""

import unittest
from dataclasses import replace

from journal import (
    Approved,
    Blocked,
    Call,
    CloudObject,
    Crashed,
    Declared,
    Entry,
    FaultsEnded,
    GaveUp,
    NotFound,
    Permit,
    Reading,
    Replaced,
    Resolved,
    RolledBack,
    Settings,
    Submitted,
    Succeeded,
    Superseded,
    Tampered,
    Verb,
)
from judge import Rule, judge
from permits import for_submission

CREATE, UPDATE, DELETE = Verb
SMALL, LARGE, MOVED = Settings("db"), Settings("db", value=2), Settings("db", place="west")
DB, SECOND_DB = CloudObject("1", "db", SMALL), CloudObject("2", "db", SMALL)
WEB, SECOND_WEB = CloudObject("3", "web", SMALL), CloudObject("4", "web", SMALL)
ONLY_DB = {"db": Declared(SMALL)}
PROTECTED = frozenset({"db"})
ADD_WEB, REMOVE_DB = (Permit(CREATE, "web", SMALL),), (Permit(DELETE, "db"),)

# Every journal starts with a converged stack that has the object `DB`.
START: list[Entry] = [Submitted((Permit(CREATE, "db"),)), Call(CREATE, DB), Succeeded(ONLY_DB)]


class JournalTest(unittest.TestCase):
    def passes(self, *entries: Entry) -> None:
        self.assertIsNone(judge([*START, *entries]))

    def breaks(self, rule: Rule, *entries: Entry) -> None:
        """Asserts that the last entry, and no earlier entry, breaks `rule`."""
        violation = judge([*START, *entries])
        self.assertEqual(violation and (violation.rule, violation.position), (rule, len(START) + len(entries) - 1))


class Plans(JournalTest):
    def test_no_call_is_permitted_by_default(self) -> None:
        for call in (Call(CREATE, WEB), Call(UPDATE, DB), Call(DELETE, DB), Call(DELETE, DB, effect=False)):
            self.breaks(Rule.NO_PERMIT, Submitted(), call)

    def test_permit_covers_only_the_planned_values_and_object(self) -> None:
        plan = Submitted((Permit(UPDATE, "db", LARGE), Permit(DELETE, "db", object_id="2")))
        self.passes(plan, Call(UPDATE, replace(DB, settings=LARGE)))
        self.breaks(Rule.NO_PERMIT, plan, Call(UPDATE, DB))
        self.breaks(Rule.NO_PERMIT, plan, Call(DELETE, DB))

    def test_only_a_create_with_an_effect_uses_up_its_permit(self) -> None:
        self.passes(Submitted(ADD_WEB), Call(CREATE, WEB, effect=False), Call(CREATE, WEB))
        self.breaks(Rule.NO_PERMIT, Submitted(ADD_WEB), Call(CREATE, WEB, answered=False), Call(CREATE, SECOND_WEB))

    def test_replacement_does_not_permit_deleting_the_new_object(self) -> None:
        plan = Submitted((*REMOVE_DB, Permit(CREATE, "db")))
        self.breaks(Rule.NO_PERMIT, plan, Call(CREATE, SECOND_DB), Call(DELETE, DB), Call(DELETE, SECOND_DB))

    def test_new_revision_replaces_unused_permits(self) -> None:
        self.passes(Submitted(ADD_WEB), Submitted(), Call(CREATE, WEB))
        self.breaks(Rule.NO_PERMIT, Submitted(ADD_WEB), Submitted(), Superseded(), Call(CREATE, WEB))

    def test_success_ends_all_permits(self) -> None:
        self.breaks(Rule.NO_PERMIT, Submitted(REMOVE_DB), Succeeded(ONLY_DB), Call(DELETE, DB))

    def test_approval_permits_only_the_shown_action(self) -> None:
        self.breaks(Rule.NO_PERMIT, Approved(ADD_WEB), Call(CREATE, WEB), Call(DELETE, DB))

    def test_failed_create_may_delete_its_object_only_in_a_template(self) -> None:
        calls = Call(CREATE, WEB, answered=False), Call(DELETE, WEB)
        self.breaks(Rule.NO_PERMIT, Submitted(ADD_WEB, may_clean_up=True), *calls, Call(DELETE, DB))
        self.breaks(Rule.NO_PERMIT, Submitted(ADD_WEB), *calls)


class SubmissionsWithoutPlan(JournalTest):
    def actions(self, db: Declared, *, found: CloudObject | None = DB, immutable: bool = False) -> set[str]:
        """Returns what submitting `db` permits, if the cloud has the object `found` for that resource."""
        rest = {"web": Declared(SMALL, ("db",), immutable=immutable), "dns": Declared(SMALL)}
        objects = [replace(WEB, refs=(DB.id,)), CloudObject("9", "dns", SMALL), *([found] if found else [])]
        permits = for_submission(ONLY_DB | rest, {"db": db} | rest, [], objects)
        return {f"{permit.verb} {permit.owner}" for permit in permits}

    def test_unchanged_template_permits_only_what_is_needed(self) -> None:
        self.assertEqual(self.actions(Declared(SMALL)), set())
        self.assertEqual(self.actions(Declared(SMALL), found=replace(DB, settings=LARGE)), {"update db"})
        self.assertEqual(self.actions(Declared(SMALL), found=SECOND_DB), {"update web"})

    def test_unchanged_template_permits_held_replacements_and_recreations(self) -> None:
        for found in (replace(DB, settings=MOVED), None):
            self.assertEqual(self.actions(Declared(SMALL), found=found), self.actions(Declared(MOVED)))

    def test_unchanged_template_permits_left_over_deletions(self) -> None:
        self.assertEqual(for_submission({}, {}, REMOVE_DB, [DB]), REMOVE_DB)

    def test_update_does_not_cover_dependents(self) -> None:
        self.assertEqual(self.actions(Declared(LARGE)), {"update db"})

    def test_replacement_covers_dependents(self) -> None:
        self.assertEqual(self.actions(Declared(MOVED)), {"create db", "update db", "delete db", "update web"})
        self.assertIn("delete web", self.actions(Declared(MOVED), immutable=True))


class Rollbacks(JournalTest):
    def test_rollback_undoes_the_failed_revision_once(self) -> None:
        failed = Submitted((*ADD_WEB, *REMOVE_DB), may_roll_back=True), Call(CREATE, WEB), Call(DELETE, DB)
        rollback = Call(CREATE, SECOND_DB), Call(UPDATE, SECOND_DB)
        self.breaks(Rule.NO_PERMIT, *failed, *rollback, Call(CREATE, replace(DB, id="5")))

    def test_rollback_deletes_new_objects_although_a_removed_object_is_gone(self) -> None:
        failed = Submitted((*ADD_WEB, *REMOVE_DB), may_roll_back=True), Call(CREATE, WEB), Call(DELETE, DB)
        self.passes(*failed, Call(CREATE, SECOND_DB), Call(DELETE, WEB))

    def test_rollback_keeps_only_the_successor_of_a_deleted_object(self) -> None:
        change = Submitted((*ADD_WEB, *REMOVE_DB, Permit(CREATE, "db")), may_roll_back=True), Call(CREATE, WEB)
        replacement = Call(CREATE, SECOND_DB), Call(DELETE, DB)
        self.passes(*change, Call(CREATE, SECOND_DB), Call(DELETE, SECOND_DB))
        for calls in (replacement, replacement[::-1]):
            self.breaks(Rule.NO_PERMIT, *change, *calls, Call(DELETE, WEB), Call(DELETE, SECOND_DB))
            self.passes(*change, *calls, Submitted(REMOVE_DB), Superseded(), Call(DELETE, SECOND_DB))

    def test_rollback_keeps_the_successor_after_an_earlier_failure(self) -> None:
        change = Submitted(), Submitted((*REMOVE_DB, Permit(CREATE, "db")), may_roll_back=True), Superseded()
        self.breaks(Rule.NO_PERMIT, *change, Call(DELETE, DB), Call(CREATE, SECOND_DB), Call(DELETE, SECOND_DB))

    def test_rollback_keeps_objects_of_earlier_revisions(self) -> None:
        earlier = Submitted(ADD_WEB), Call(CREATE, WEB)
        self.breaks(Rule.NO_PERMIT, *earlier, Submitted(may_roll_back=True), Superseded(), Call(DELETE, WEB))

    def test_rollback_needs_the_policy_or_a_request(self) -> None:
        self.passes(Submitted(ADD_WEB), Call(CREATE, WEB), RolledBack(), Call(DELETE, WEB))
        self.breaks(Rule.NO_PERMIT, Submitted(ADD_WEB), Call(CREATE, WEB), Call(DELETE, WEB))


class DriftRepair(JournalTest):
    def test_repair_updates_but_does_not_delete(self) -> None:
        drift = Tampered("1", replace(DB, settings=LARGE))
        self.breaks(Rule.NO_PERMIT, Submitted(may_repair=True), drift, Call(UPDATE, DB), Call(DELETE, DB))
        self.breaks(Rule.NO_PERMIT, Submitted(may_repair=False), drift, Call(UPDATE, DB))

    def test_repair_recreates_only_after_confirmed_absence(self) -> None:
        heal, recreate = Submitted(may_repair=True), Call(CREATE, SECOND_DB)
        self.breaks(Rule.NO_PERMIT, heal, Tampered("1"), NotFound("1"), recreate, Call(CREATE, replace(DB, id="5")))
        self.breaks(Rule.NO_PERMIT, heal, Tampered("1"), recreate)
        self.breaks(Rule.NO_PERMIT, heal, NotFound("1"), recreate)

    def test_recreating_a_protected_object_needs_approval(self) -> None:
        missing = Submitted(protected=PROTECTED, may_repair=True), Superseded(), Tampered("1"), NotFound("1")
        self.passes(*missing, Approved((Permit(CREATE, "db"),)), Call(CREATE, SECOND_DB))
        self.breaks(Rule.NO_PERMIT, *missing, Call(CREATE, SECOND_DB))


class OtherRules(JournalTest):
    def test_protection_overrides_a_permit(self) -> None:
        self.breaks(Rule.PROTECTED_DELETED, Submitted(REMOVE_DB, PROTECTED), Superseded(), Call(DELETE, DB))

    def test_read_must_not_resume_permitted_work(self) -> None:
        self.passes(Submitted(REMOVE_DB), Reading(active=True), Reading(active=False), Call(DELETE, DB))
        self.breaks(Rule.READ_WROTE, Submitted(REMOVE_DB), Reading(active=True), Call(DELETE, DB))

    def test_second_permit_does_not_excuse_a_duplicate(self) -> None:
        lost = Submitted(ADD_WEB), Call(CREATE, WEB, answered=False)
        self.breaks(Rule.DUPLICATE, *lost, Submitted(ADD_WEB), Call(CREATE, SECOND_WEB))

    def test_success_leaves_no_undeclared_object(self) -> None:
        self.breaks(Rule.ABANDONED, Succeeded({}))
        replacement = Submitted((*REMOVE_DB, Permit(CREATE, "db")))
        self.breaks(Rule.ABANDONED, replacement, Call(CREATE, SECOND_DB), Succeeded(ONLY_DB))

    def test_success_needs_the_declared_objects_values_and_references(self) -> None:
        self.breaks(Rule.FALSE_SUCCESS, Tampered("1"), Succeeded(ONLY_DB))
        self.breaks(Rule.FALSE_SUCCESS, Succeeded({"db": Declared(LARGE)}))
        desired = ONLY_DB | {"web": Declared(SMALL, ("db",))}
        self.breaks(Rule.FALSE_SUCCESS, Submitted(ADD_WEB), Call(CREATE, WEB), Succeeded(desired))

    def test_replacement_deletes_the_object_and_creates_another(self) -> None:
        deleted = Submitted((*REMOVE_DB, Permit(CREATE, "db"))), Call(DELETE, DB)
        self.passes(*deleted, Call(CREATE, SECOND_DB), Replaced((DB,)))
        self.breaks(Rule.NOT_REPLACED, *deleted, Replaced((DB,)))
        self.breaks(Rule.NOT_REPLACED, Replaced((DB,)))


class Recovery(JournalTest):
    def test_stack_must_recover(self) -> None:
        self.breaks(Rule.NO_RECOVERY, FaultsEnded(), Submitted(), GaveUp("the apply failed"))

    def test_one_request_must_be_enough(self) -> None:
        self.passes(Submitted(), FaultsEnded(), Submitted(), Succeeded(ONLY_DB), Submitted(), Submitted())
        self.breaks(Rule.NO_RECOVERY, FaultsEnded(), Submitted(), Submitted())
        self.breaks(Rule.NO_RECOVERY, FaultsEnded(), Submitted(), RolledBack())

    def test_approval_is_no_way_out(self) -> None:
        self.passes(Approved(ADD_WEB), FaultsEnded(), Submitted(), Succeeded(ONLY_DB), Approved(ADD_WEB))
        self.breaks(Rule.NO_RECOVERY, FaultsEnded(), Approved(ADD_WEB))
        self.breaks(Rule.NO_RECOVERY, FaultsEnded(), Submitted(), Approved(ADD_WEB))

    def test_unknown_create_excuses_one_more_request(self) -> None:
        for cause in (Call(CREATE, WEB, answered=False), Crashed()):
            failed = Submitted(ADD_WEB), cause, FaultsEnded(), Submitted()
            self.breaks(Rule.NO_RECOVERY, *failed, Resolved("web"), Submitted(), Submitted())

    def test_only_an_unknown_create_may_need_resolving(self) -> None:
        change, request = Submitted((*ADD_WEB, Permit(UPDATE, "db"))), (FaultsEnded(), Submitted())
        self.breaks(Rule.NO_RECOVERY, change, Call(CREATE, WEB, effect=False), *request, Resolved("web"))
        self.breaks(Rule.NO_RECOVERY, change, Call(CREATE, WEB, answered=False), *request, Resolved("db"))
        self.breaks(Rule.NO_RECOVERY, change, Call(UPDATE, DB, answered=False), *request, Resolved("db"))
        self.breaks(Rule.NO_RECOVERY, Crashed(), Succeeded(ONLY_DB), *request, Resolved("db"))

    def test_protection_excuses_one_more_request(self) -> None:
        failed = FaultsEnded(), Submitted(protected=PROTECTED)
        self.breaks(Rule.NO_RECOVERY, *failed, Blocked("db"), Submitted(), Submitted())
        self.breaks(Rule.NO_RECOVERY, *failed, Blocked("web"))
