"""Runs a batch of cases in a single stack, and records raw observations for each step."""

import re
from contextlib import ExitStack
from typing import Any

from .case import Case
from .cloud import ApiError, Session
from .observe import PATHS, read_object
from .project import inventory, parameters
from .stack import Stack, anneal_member

# The observations of a case, by step name.
Recording = dict[str, Any]


# Heat validates a template and resolves its outputs within a single request, which times out if the
# stack is too large.
MAX_BATCH_CASES = 8


def batches(cases: list[Case]) -> list[list[Case]]:
    """Groups the cases that can share a stack."""
    groups: dict[str, list[Case]] = {}
    for case in cases:
        groups.setdefault(case.batch, []).append(case)
    return [
        group[start : start + MAX_BATCH_CASES]
        for group in groups.values()
        for start in range(0, len(group), MAX_BATCH_CASES)
    ]


class Batch:
    """The state of a running batch."""

    def __init__(self, cases: list[Case], session: Session, stack: Stack) -> None:
        self.session = session
        self.stack = stack
        self.active = list(cases)
        self.fixtures = {name: each for case in cases for name, each in case.fixtures.items()}
        self.recordings: dict[str, Recording] = {case.name: {} for case in cases}
        # The ID of each resource after the previous step.
        self.previous: dict[str, str] = {}

    def submit(self, index: int) -> str:
        """Submits a step of all active cases. A case that has ended keeps its last resources."""
        resources = dict(self.fixtures)
        outputs: dict[str, Any] = {}
        for case in self.active:
            step = case.steps[min(index, len(case.steps) - 1)]
            if step.resources is None:
                return self.stack.act(step.name)
            resources |= step.resources
            outputs |= case.outputs
        return self.stack.submit(resources, outputs, step.rollback)

    def take_step(self, index: int) -> None:
        """Takes a step. A case that fails leaves the stack, and the others repeat the step."""
        while any(index < len(case.steps) for case in self.active):
            try:
                status = self.submit(index)
            except ApiError as error:
                if error.status != 400:
                    raise
                self.drop(index, "REJECTED", self.blame(error.body) or self.invalid(index, error))
                continue
            if status.endswith("COMPLETE") or self.active[0].is_scenario:
                self.record(index, status)
                return
            failures = {
                name: each["resource_status_reason"]
                for name, each in self.stack.resources().items()
                if each["resource_status"].endswith("FAILED")
            }
            self.drop(index, "FAILED", self.blame(self.stack.reason) | failures)

    def blame(self, message: str) -> dict[str, str]:
        """Returns the message for each resource that the message names."""
        names = re.findall(r"\bc\d+_[a-z_]+", message.split('"traceback"')[0])
        return dict.fromkeys(names, message[:1000])

    def invalid(self, index: int, error: ApiError) -> dict[str, str]:
        """Validates each case alone, to attribute an error that names no resource."""
        reasons: dict[str, str] = {}
        for case in self.active:
            resources = case.steps[min(index, len(case.steps) - 1)].resources or {}
            if not self.stack.is_valid(case.fixtures | resources):
                reasons |= dict.fromkeys(resources, error.body)
        return reasons or {"stack": error.body}

    def drop(self, index: int, status: str, reasons: dict[str, str]) -> None:
        """Ends the cases that own a resource in `reasons`."""
        failed = [case for case in self.active if case.resource_names() & set(reasons)]
        if not failed and len(self.active) > 1:
            raise RuntimeError(f"no case explains the failure: {reasons or self.stack.reason}")
        for case in failed or list(self.active):
            own = [reasons[name] for name in sorted(case.resource_names() & set(reasons))]
            step = case.steps[index].name if index < len(case.steps) else "unchanged"
            self.recordings[case.name][step] = {"status": status, "reason": str(own or reasons)}
            self.active.remove(case)

    def record(self, index: int, status: str) -> None:
        """Records the state after a step."""
        resources, outputs = self.stack.resources(), self.stack.outputs()
        ids = {name: each["physical_resource_id"] for name, each in resources.items()}
        context = {**self.stack.parameters, "project": self.session.project_id}
        for case in self.active:
            if index >= len(case.steps):
                continue
            own = case.resource_names()
            observation: dict[str, Any] = {
                "status": status if case.is_scenario else "COMPLETE",
                "reason": self.stack.reason,
                "ids": context | {k: v for k, v in ids.items() if k in own or k in case.fixtures},
                "outputs": {name: outputs.get(name) for name in case.outputs},
                "objects": {},
                "predecessors": {},
            }
            for name in sorted(own & set(ids)):
                kind, old = resources[name]["resource_type"], self.previous.get(name)
                if kind in PATHS and ids[name]:
                    observation["objects"][name] = read_object(self.session, kind, ids[name])
                    if old and old != ids[name]:
                        exists = read_object(self.session, kind, old) is not None
                        observation["predecessors"][name] = "exists" if exists else "deleted"
            if case.is_scenario:
                observation["inventory"] = inventory(self.session)
            self.recordings[case.name][case.steps[index].name] = observation
        self.previous = ids


def run_batch(session: Session, anneal: str | None, cases: list[Case]) -> dict[str, Recording]:
    """Runs cases with the given Anneal binary, or else with the cloud's Heat."""
    with ExitStack() as scope:
        names = {name for case in cases for name in case.parameter_names()}
        values = scope.enter_context(parameters(session, names))
        if anneal:
            url = scope.enter_context(anneal_member(anneal, session))
        else:
            url = session.endpoints["orchestration"]
        before = {each["id"] for objects in inventory(session).values() for each in objects}
        batch = Batch(cases, session, Stack(url, session, values))
        try:
            for index in range(max(len(case.steps) for case in cases)):
                batch.take_step(index)
        finally:
            status = batch.stack.delete()
        leaked = [
            f"{kind} {each['id']}"
            for kind, objects in inventory(session).items()
            for each in objects
            if each["id"] not in before
        ]
        batch.recordings[cases[0].name]["delete"] = {
            "status": status,
            "reason": f"{batch.stack.reason} {leaked}",
            "leaked": sorted(each.split()[0] for each in leaked),
        }
        return batch.recordings
