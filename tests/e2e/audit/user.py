"""Operates a stack through the CLI, and records in the journal which permits each command gives."""

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from cloud import Fault, Symptom
from declaration import Declaration, expand, owner_of
from deployment import Deployment, Output
from journal import (
    Approved,
    Crashed,
    Entry,
    Note,
    Permit,
    Reading,
    Resolved,
    RolledBack,
    Submitted,
    Succeeded,
    Superseded,
    Verb,
)
from permits import for_submission, updates_for_creates
from processes import HANG_SECONDS, HarnessError, eventually
from profiles import Drift, Profile, Syntax
from server import Server
from template import Template
from terraform import Terraform

STACK = "audit"
WAIT = f"--wait={HANG_SECONDS}s"
REJECTED, INVALID_ARGUMENTS, FAILED = 1, 2, 3  # Exit codes.


@dataclass(frozen=True)
class Change:
    """A command that is ready to create a revision."""

    command: tuple[str, ...]
    declaration: Declaration
    permits: tuple[Permit, ...]
    may_roll_back: bool = False
    is_partial: bool = False  # The plan has `--target`.


class User:
    def __init__(self, profile: Profile, deployment: Deployment, server: Server) -> None:
        self.profile, self.cloud = profile, server.cloud
        language = Template if profile.syntax is Syntax.TEMPLATE else Terraform
        self.language = language(deployment.directory, server.url)
        self.revisions: dict[int, Declaration] = {0: ()}
        self.accepted: Declaration = ()  # The latest submission, even if it was rolled back.
        self.is_converged = False  # Anneal has no work left.
        self.converged_revision = 0  # The revision of the last success.
        self.has_drift = False  # An object may have changed since Anneal last read the object.
        self._deployment, self._server = deployment, server
        self._unfinished: list[Permit] = []
        self._resolved: dict[str, str] = {}  # The id of the object that each owner was last resolved to.
        self._was_interrupted = False

    def record(self, entry: Entry) -> None:
        self.cloud.journal.append(entry)

    def run(self, *arguments: str, fault: Fault | None = None) -> Output:
        """Runs a command. A stalled call ends in a crash."""
        self.record(Note(f"$ anneal {' '.join(arguments)}"))
        command = self._deployment.start(*arguments)
        if fault and fault.symptom is Symptom.STALLED:
            eventually(lambda: fault.struck or command.process.poll() is not None)
            if fault.struck:
                self.record(Note(f"kill -9 {'the leader' if self.profile.members else 'the command'}"))
                self.record(Crashed())
                self._deployment.crash(command)
                self.cloud.inject(None)
        output = command.wait()
        if output.code == INVALID_ARGUMENTS:
            raise HarnessError(output.stderr)
        if not self.profile.members:
            self._server.drain()
        if output.code:
            self.record(Note(f"exit code {output.code}: {' '.join(output.stderr.split())[-400:]}"))
        return output

    def query(self, *arguments: str) -> Any:
        """Returns the JSON output of a command that reads, and retries while a cluster has no leader."""
        outputs: list[Output] = []

        def attempt() -> bool:
            outputs.append(self._deployment.run(*arguments, "-o", "json"))
            return outputs[-1].code == 0 or not self.profile.members

        eventually(attempt)
        return outputs[-1].json()

    @contextlib.contextmanager
    def reading(self) -> Iterator[None]:
        """Forbids all changes, unless a cluster may have work of its own."""
        may_repair = self.has_drift and self.profile.drift is Drift.BACKGROUND
        self.record(Reading(not self.profile.members or (self.is_converged and not may_repair)))
        yield
        self.record(Reading(active=False))

    def history(self) -> list[Any]:
        """Returns the stack's revisions, oldest first, and updates `revisions` with the rollbacks."""
        history: list[Any] = self.query("stack", "history", STACK) if len(self.revisions) > 1 else []
        for entry in history:
            number, source = entry["revision"], entry["rollback_to"]
            self.revisions.setdefault(number, self.revisions.get(number - 1 if source is None else source, ()))
        return history

    def current(self) -> Declaration:
        self.history()
        return self.revisions[max(self.revisions)]

    def plan(self, declaration: Declaration, *flags: str, roll_back: bool = False) -> Change | None:
        """Saves a plan. Returns `None` if Anneal rejects the declaration."""
        self.language.write(declaration)
        is_destroy = "--destroy" in flags
        options = [] if is_destroy else self._options(roll_back)
        flags += ("--stack", STACK, "--refresh", "--out", "../plan", "-o", self.language.plan_format)
        with self.reading():
            output = self.run("plan", self.language.source, *flags, *options)
        if output.code:
            return None
        declaration = () if is_destroy else declaration
        permits = tuple(self.language.permits(output.json(), expand(declaration), self.cloud.objects()))
        # A plan shows a resolved object as a create, and warns that the apply updates the object instead.
        permits += updates_for_creates(permits, self._resolved)
        return Change(("apply", "../plan", "--yes"), declaration, permits, roll_back, "--target" in flags)

    def without_plan(self, declaration: Declaration, *, roll_back: bool) -> Change:
        self.language.write(declaration)
        command = ("up", STACK, "--file", self.language.source, "--yes", *self._options(roll_back))
        return Change(command, declaration, self._implied(declaration), roll_back)

    def to_revision(self, number: int) -> Change:
        declaration = self.revisions[number]
        command = ("stack", "rollback", STACK, "--to", str(number), "--yes")
        return Change(command, declaration, self._implied(declaration))

    def submit(self, change: Change, fault: Fault | None = None) -> bool:
        """Carries out `change` under `fault`, and returns whether Anneal accepted the change."""
        terms, base = self._terms(change), max(self.revisions)
        position = len(self.cloud.journal)
        self.cloud.inject(fault)
        code = self.run(*change.command, WAIT, fault=fault).code
        stack = self._wait_until_idle() if code else None
        self.cloud.inject(None)
        if code == REJECTED and (stack is None or stack["revision"] == base):
            return False
        # Earlier actions can overlap with the command in a cluster, and after a crash.
        is_exclusive = not self.profile.members and not self._was_interrupted
        self.cloud.journal[position:position] = [terms, Superseded()] if is_exclusive else [terms]
        self._was_interrupted = code not in (0, FAILED)
        if stack and stack["status"] != "converging" and not change.is_partial:
            self.record(Superseded())
        self._unfinished += change.permits
        self.accepted, self.is_converged = change.declaration, False
        if change.declaration and (stack or self.query("stack", "show", STACK))["revision"] > base:
            self.revisions[base + 1] = change.declaration
        if code == 0 and not change.is_partial:
            self.report_success(change.declaration)
        self._deployment.start_members()
        return True

    def report_success(self, declaration: Declaration) -> None:
        self.record(Succeeded(expand(declaration)))
        self.accepted, self.is_converged, self.has_drift = declaration, True, False
        self.converged_revision = max(self.revisions)
        self._unfinished.clear()
        self._was_interrupted = False

    def undo(self, expected: Declaration | None = None) -> None:
        """Rolls back a revision that has not converged. A success must restore `expected`, if that is given."""
        self.record(RolledBack())
        if self.run("stack", "rollback", STACK, "--yes", WAIT).code == 0 and not self.has_drift:
            current = self.current()
            self.report_success(current if expected is None else expected)

    def approve(self) -> bool:
        """Approves the held actions, and returns whether there were any."""
        held = self.query("stack", "approve", STACK, "--preview")
        if not held:
            return False
        permits = tuple(permit for action in held for permit in self._approved(action))
        self.record(Approved(permits))
        self._unfinished += permits
        self.run("stack", "approve", STACK, *sorted({action["resource"] for action in held}), "--yes", WAIT)
        return True

    def resolve(self) -> bool:
        """Tells Anneal the true outcome of each create that Anneal asks about, and returns whether there were any."""
        details = self.query("stack", "explain", STACK).get("reason_details", [])
        messages = (message for detail in details for message in detail["messages"])
        questions = [message["arguments"] for message in messages if message["code"] == "resolve_required"]
        for question in questions:
            name = question["resource"]
            shown = self.query("resource", "show", STACK, name)
            known = {instance["physical_id"] for instance in [shown, *shown["deposed"]]}
            ids = [
                found.id for found in self.cloud.objects() if found.owner == owner_of(name) and found.id not in known
            ]
            present = {owner_of(name): ids[-1]} if ids else {}
            self._resolved |= present
            # The found object takes the place of the create, and may be updated to the same values.
            self.record(Resolved(owner_of(name), updates_for_creates(self._unfinished, present)))
            answer = f"--present={ids[-1]}" if ids else "--absent"
            self.run("resource", "resolve", STACK, name, "--instance", question["instance"], answer, WAIT)
        return bool(questions)

    def protected_obstacle(self, declaration: Declaration) -> str | None:
        """Returns a protected owner whose object must be destroyed or recreated to reach `declaration`."""
        desired = expand(self.current()), expand(declaration)
        protected = {owner for owners in desired for owner, declared in owners.items() if declared.protected}
        existing = {found.owner for found in self.cloud.objects()}
        renewed = {permit.owner for permit in self._implied(declaration) if permit.verb is Verb.DELETE}
        # Protection does not hinder a first create, and only drift can take a protected object away.
        return min((owner for owner in protected & renewed if owner in existing or self.has_drift), default=None)

    def _approved(self, action: Any) -> Iterator[Permit]:
        owner, kind = owner_of(action["resource"]), action["action"]
        if action["destroys"]:
            yield Permit(Verb.DELETE, owner, object_id=action["physical_id"] or None)
        if kind != "delete":
            # A held update may have found its object missing, and approving the update then recreates the object.
            yield from (Permit(Verb.CREATE, owner), Permit(Verb.UPDATE, owner))
            dependents = expand(self.current()).items()
            yield from (Permit(Verb.UPDATE, other) for other, declared in dependents if owner in declared.needs)

    def _implied(self, declaration: Declaration) -> tuple[Permit, ...]:
        return for_submission(expand(self.current()), expand(declaration), self._unfinished, self.cloud.objects())

    def _terms(self, change: Change) -> Submitted:
        is_template = self.profile.syntax is Syntax.TEMPLATE
        # Removing a `resource` block also removes `prevent_destroy`, whereas `protect` forbids the removal.
        current = expand(self.current())
        declared = (current if is_template else {}) | expand(change.declaration)
        protected = frozenset(owner for owner in declared if declared[owner].protected)
        may_repair = self.profile.drift is not Drift.REPORT
        return Submitted(change.permits, protected, change.may_roll_back, may_repair, may_clean_up=is_template)

    def _options(self, roll_back: bool) -> list[str]:
        drift = self.profile.drift
        options = ["--drift", "report" if drift is Drift.REPORT else "heal"]
        options += ["--observe-interval", "2s" if drift is Drift.BACKGROUND else "0"]
        return [*options, "--on-failure", "rollback" if roll_back else "continue"]

    def _wait_until_idle(self) -> Any:
        """Returns the stack. A cluster first finishes its work, such as a rollback, while the fault lasts."""
        if len(self.revisions) == 1:
            raise HarnessError("the first apply failed without a fault")
        if self.profile.members:
            eventually(lambda: self.query("stack", "show", STACK)["status"] != "converging")
        return self.query("stack", "show", STACK)
