"""Chooses the steps and faults of a history."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from random import Random

from cloud import Fault, Symptom
from declaration import Declaration, Editor, expand, owner_of, relocated, unprotected, with_resource
from journal import Blocked, Call, FaultsEnded, GaveUp, Note, Replaced, Verb
from judge import compare
from processes import HarnessError, eventually
from profiles import Drift, Syntax
from terraform import Terraform
from user import STACK, WAIT, Change, User

# A round can be lost to a stale plan, to a create with an unknown outcome, or to protection.
RECOVERY_ROUNDS = 4

SYMPTOMS = {
    Verb.CREATE: [Symptom.REFUSED, Symptom.REFUSED, Symptom.BUSY, Symptom.LOST, Symptom.LATE],
    Verb.UPDATE: [Symptom.REFUSED, Symptom.REFUSED, Symptom.LOST, Symptom.HIDDEN, Symptom.VANISHED],
    Verb.DELETE: [Symptom.REFUSED, Symptom.REFUSED, Symptom.BUSY, Symptom.LOST],
}


class History:
    def __init__(self, user: User) -> None:
        self._user, self._profile = user, user.profile
        self._editor = Editor(user.profile)
        self._is_template = user.profile.syntax is Syntax.TEMPLATE
        self._previous: Declaration = ()
        self._rng = Random(f"{user.profile.seed}/start")

    def run(self, steps: int) -> Iterator[None]:
        """Yields after each step, so that the caller can judge the journal."""
        self._previous = self._editor.initial(self._rng)
        if not self._apply(self._previous):
            raise HarnessError("the first plan was rejected")
        yield
        for number in range(1, steps + 1):
            # Each step has its own generator, so that a race in a step does not change the later choices.
            self._rng = Random(f"{self._profile.seed}/{number}")
            step = self._choose_step(is_last=number == steps)
            is_settled = self._user.is_converged and not self._user.has_drift
            if is_settled and Random(f"{self._profile.seed}/{number}/failure").random() < 0.15:
                step = self._rotate if self._is_template else self._rng.choice([self._taint, self._replace_group])
            elif is_settled and self._is_template and Random(f"{self._profile.seed}/{number}/hold").random() < 0.25:
                step = self._rng.choice([self._lose_object, self._fail_after_replacement])
            self._user.record(Note(f"step {number}: {step.__name__.strip('_')}"))
            step()
            yield
        self._recover()
        yield
        self._destroy()
        yield

    def _choose_step(self, *, is_last: bool) -> Callable[[], None]:
        if is_last and self._profile.members == 3:
            return self._crash
        steps = [self._edit] * 6 + [self._crash, self._read]
        if self._user.is_converged and not self._user.has_drift:
            steps += [self._drift, self._drift, self._drift, self._move]
        else:
            steps += [self._revert, self._revert, self._read, self._read, self._answer, self._answer, self._recover]
        return self._rng.choice([*steps, self._roll_back, self._roll_back] if self._is_template else steps)

    def _apply(self, declaration: Declaration, *flags: str) -> bool:
        change = self._user.plan(declaration, *flags)
        return change is not None and self._user.submit(change)

    def _edit(self) -> None:
        change = self._prepare(self._edited())
        if change is None:
            return
        language, chance = self._user.language, self._rng.random()
        if isinstance(language, Terraform) and chance < 0.15:
            self._user.record(Note("fault: creates return an error with their object"))
            language.taint_marker.touch()
            self._submit(change, None)
            language.taint_marker.unlink()
        else:
            self._submit(change, self._choose_fault(change) if chance < 0.75 else None)
        if not self._user.is_converged and self._rng.random() < 0.5:
            self._rng.choice([self._answer, self._roll_back if self._is_template else self._revert])()

    def _crash(self) -> None:
        """Kills the leader, or the command, while the cloud withholds a response."""
        for _ in range(RECOVERY_ROUNDS):
            change = self._prepare(self._edited())
            if change and (fault := self._choose_fault(change)):
                self._submit(change, replace(fault, symptom=Symptom.STALLED))
                return

    def _rotate(self) -> None:
        """Drops the update of a value that reads do not show, as with a password."""
        user = self._user
        victim = next((found for found in user.accepted if found.count is None and not found.immutable), None)
        if victim is None:
            return
        edited = replace(victim, settings=replace(victim.settings, value=victim.settings.value + 1))
        if change := user.plan(with_resource(user.accepted, edited)):
            self._submit(change, Fault(Symptom.DROPPED, Verb.UPDATE, victim.key))

    def _lose_object(self) -> None:
        """Deletes an object just before its update. The next request must recreate the object."""
        user = self._user
        mutable = [found for found in user.accepted if found.count is None and not found.immutable]
        if not mutable:
            return
        victim = self._rng.choice(mutable)
        edited = replace(victim, settings=replace(victim.settings, value=victim.settings.value + 1))
        change = user.without_plan(with_resource(user.accepted, edited), roll_back=False)
        self._submit(change, Fault(Symptom.VANISHED, Verb.UPDATE, victim.key))
        self._recover()

    def _fail_after_replacement(self) -> None:
        """Rolls back a replacement. If the rollback keeps the successor, the next request must not."""
        user = self._user
        singles = [resource for resource in user.accepted if resource.count is None and not resource.protected]
        if not singles:
            return
        victim = self._rng.choice(singles)
        dependent = self._editor.dependent_of(victim)
        declaration = (*with_resource(user.accepted, relocated(victim)), dependent)
        prepare = self._rng.choice([user.plan, user.without_plan])
        if change := prepare(declaration, roll_back=True):
            self._submit(change, Fault(Symptom.REFUSED, Verb.CREATE, dependent.key))
            self._recover()

    def _taint(self) -> None:
        """Fails the replacement of a tainted object. A later apply must still replace the object."""
        user = self._user
        singles = [resource for resource in user.accepted if resource.count is None and not resource.protected]
        if not singles or self._profile.drift is not Drift.REPORT:
            return self._replace_group()  # Drift repair would replace the object without a plan.
        victim = self._rng.choice(singles)
        old = tuple(found for found in user.cloud.objects() if found.owner == victim.key)
        if user.run("resource", "mark", STACK, user.language.address(victim)).code:
            raise HarnessError("the taint was refused")
        if change := user.plan(user.accepted):
            self._submit(change, Fault(Symptom.REFUSED, self._rng.choice([Verb.CREATE, Verb.DELETE]), victim.key))
        self._recover()
        user.record(Replaced(old))

    def _replace_group(self) -> None:
        """Replaces the members of a group. The refused deletion of a member must not affect the other members."""
        user = self._user
        group = next((resource for resource in user.accepted if (resource.count or 0) > 1), None)
        if group is None:
            return
        edited = relocated(group)
        if self._rng.random() < 0.5 and self._apply(with_resource(user.accepted, replace(group, count=3))):
            edited = replace(group, count=3, first=group.first + 1)  # No member takes the name of member 0.
        members = (found for found in user.cloud.objects() if found.owner.startswith(f"{group.key}/"))
        stuck, *others = sorted(members, key=lambda found: found.owner)
        if change := user.plan(with_resource(user.accepted, edited)):
            self._submit(change, Fault(Symptom.REFUSED, Verb.DELETE, stuck.owner))
            user.record(Replaced(tuple(others)))

    def _revert(self) -> None:
        if change := self._prepare(self._previous):
            self._submit(change, self._choose_fault(change) if self._rng.random() < 0.3 else None)

    def _move(self) -> None:
        """Renames a resource with `moved`."""
        singles = [resource for resource in self._user.accepted if resource.count is None]
        if singles:
            self._apply(with_resource(self._user.accepted, replace(self._rng.choice(singles), moved=True)))
            self._previous = self._user.accepted  # Reverting the rename would need another `moved` entry.

    def _roll_back(self) -> None:
        user = self._user
        history = user.history()
        if len(history) < 2 or (user.has_drift and user.is_converged):
            return
        earlier = history[-2]["revision"]
        moves = [
            {resource.key for resource in user.revisions[number] if resource.moved} for number in (earlier, earlier + 1)
        ]
        if user.is_converged and moves[0] == moves[1]:
            self._previous = user.accepted
            self._converge(user.revisions[earlier], revision=earlier)
        elif history[-1]["rollback_to"] is None and not user.is_converged:
            # Anneal's own record of the settled revision may be wrong. Only local state cannot converge meanwhile.
            is_known = not self._profile.members and user.converged_revision == earlier
            if is_known and user.query("stack", "show", STACK)["status"] != "converged":
                user.undo(user.revisions[earlier])
            elif history[-2]["settled"]:
                user.undo()

    def _read(self) -> None:
        commands: list[tuple[str, ...]] = [("stack", verb, STACK) for verb in ("show", "explain", "resources")]
        commands += [("stack", "approve", STACK, "--preview"), ("stack", "check", STACK, "--report-only")]
        with self._user.reading():
            for command in self._rng.sample(commands, 2):
                self._user.run(*command)
            if self._profile.drift is Drift.REPORT or not self._user.has_drift:
                self._user.run("stack", "check", STACK)

    def _drift(self) -> None:
        user, rng = self._user, self._rng
        objects, desired = user.cloud.objects(), expand(user.accepted)
        if not objects:
            return
        objects.sort(key=lambda found: found.owner)
        # Prefers the objects whose repair needs approval.
        guarded = {owner for owner, declared in desired.items() if declared.protected or declared.immutable}
        [victim] = rng.choices(objects, [4 if found.owner in guarded else 1 for found in objects])
        changes = [None, replace(victim.settings, value=999)]
        if not self._is_template:
            changes.append(replace(victim.settings, place="south"))
        user.cloud.tamper(victim.id, rng.choice(changes))
        user.has_drift = True
        if self._profile.drift is Drift.REPORT:
            self._read()
        else:
            self._repair()

    def _repair(self) -> None:
        """Lets Anneal repair drift. An approval or an ordinary request releases the repairs that Anneal holds."""
        user = self._user

        def is_over() -> bool:
            stack = user.query("stack", "show", STACK)
            is_repaired = stack["status"] == "converged" and not compare(expand(user.accepted), user.cloud.objects())
            return is_repaired or stack["status"] == "failed" or (stack["held"] and stack["status"] == "converged")

        user.is_converged = False
        if self._profile.drift is Drift.CHECK:
            user.run("stack", "check", STACK, WAIT)
        elif not eventually(is_over):
            user.record(GaveUp("drift was neither repaired nor held"))
            return
        if self._rng.random() < 0.5 and user.query("stack", "show", STACK)["held"]:
            return self._recover()
        for _ in range(RECOVERY_ROUNDS):
            if not user.approve():
                break
        # A stack whose only problem is a held repair also has the status `converged`.
        stack = user.query("stack", "show", STACK)
        if stack["status"] == "converged" and not stack["held"]:
            user.report_success(user.accepted)

    def _answer(self) -> None:
        """Resolves and approves, unless a held action could stem from a false "not found"."""
        self._user.resolve()
        existing = {found.owner for found in self._user.cloud.objects()}
        held = self._user.query("stack", "approve", STACK, "--preview")
        if all(action["destroys"] or owner_of(action["resource"]) not in existing for action in held):
            self._user.approve()

    def _recover(self) -> None:
        """Repeats the latest submission, submits what its rollback left, or returns to the last converged revision."""
        user, chance = self._user, self._rng.random()
        if not self._is_template or chance < 0.4:
            return self._converge(user.accepted)
        current, number = user.current(), user.converged_revision
        if chance < 0.8 or number == max(user.revisions):
            return self._converge(current)
        self._converge(user.revisions[number], revision=number)

    def _converge(self, declaration: Declaration, *, revision: int | None = None) -> None:
        """Submits `declaration` without a fault. `revision` selects `stack rollback --to`."""
        user = self._user
        user.record(FaultsEnded())
        has_plan = revision is None and (not self._is_template or self._rng.random() < 0.4)
        for _ in range(RECOVERY_ROUNDS):
            if has_plan:
                change = user.plan(declaration)
            elif revision is None:
                change = user.without_plan(declaration, roll_back=False)
            else:
                change = user.to_revision(revision)
            is_accepted = change is not None and user.submit(change)
            if is_accepted and user.is_converged:
                return
            if user.resolve():
                continue
            if owner := user.protected_obstacle(declaration):
                user.record(Blocked(owner))
                # Protection must be lifted without any other edit.
                declaration, revision = unprotected(user.current()), None
            elif is_accepted or not (has_plan and self._profile.members):
                break  # Only the background work of a cluster can make a plan stale.
        user.record(GaveUp("an ordinary request did not converge"))

    def _destroy(self) -> None:
        user = self._user
        declaration = unprotected(user.accepted)
        is_ready = declaration == user.accepted or self._apply(declaration)
        if not (is_ready and self._apply(declaration, "--destroy") and user.is_converged):
            user.record(GaveUp("the stack could not be destroyed"))

    def _edited(self) -> Declaration:
        # Protection does not cover a deletion that has already started.
        return self._editor.edit(self._user.accepted, self._rng, may_protect=self._user.is_converged)

    def _prepare(self, declaration: Declaration) -> Change | None:
        user, chance = self._user, self._rng.random()
        roll_back = self._is_template and self._rng.random() < 0.4
        resource = self._rng.choice(declaration)
        if chance < 0.1 and resource.count is None and resource.key in expand(user.accepted):
            return user.plan(declaration, "--replace", user.language.address(resource), roll_back=roll_back)
        if chance > 0.85 and not self._is_template:
            return user.plan(declaration, "--target", user.language.address(resource))
        if chance > 0.65 and self._is_template and not user.has_drift:
            return user.without_plan(declaration, roll_back=roll_back)
        return user.plan(declaration, roll_back=roll_back)

    def _choose_fault(self, change: Change) -> Fault | None:
        existing = {found.owner for found in self._user.cloud.objects()}
        created = {permit.owner for permit in change.permits if permit.verb is Verb.CREATE}
        likely = {
            (permit.owner, permit.verb)
            for permit in change.permits
            if (permit.verb is Verb.CREATE or permit.owner in existing)
            and not (permit.verb is Verb.UPDATE and permit.owner in created)
        }
        if not likely:
            return None
        owner, verb = self._rng.choice(sorted(likely))
        symptom = self._rng.choice(SYMPTOMS[verb])
        if symptom is Symptom.HIDDEN and self._profile.drift is Drift.BACKGROUND:
            symptom = Symptom.VANISHED  # A drift check cannot tell a consistent lie from the truth.
        return Fault(symptom, verb, owner, self._user.language.timeout_status)

    def _submit(self, change: Change, fault: Fault | None) -> None:
        user = self._user
        if fault:
            user.record(Note(f"fault: {fault.symptom} {fault.verb} of {fault.owner}"))
        before, position = user.accepted, len(user.cloud.journal)
        if user.submit(change, fault):
            self._previous = before
        if fault is None or not fault.struck or user.is_converged:
            return
        user.has_drift |= fault.symptom in (Symptom.HIDDEN, Symptom.VANISHED)
        if not self._is_template and fault.verb is Verb.CREATE and fault.symptom in (Symptom.LOST, Symptom.LATE):
            # The provider returned an error and no id, so the user must remove the object, as with Terraform.
            for entry in user.cloud.journal[position:]:
                if isinstance(entry, Call) and not entry.answered:
                    user.cloud.tamper(entry.target.id, None)
                    user.has_drift = True
