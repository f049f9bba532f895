"""Creates objects with edge values in Heat, moves them to Anneal, and requires an empty plan."""

import json
import os
import re
import subprocess
import tempfile
from dataclasses import replace
from urllib.parse import urlsplit

from .case import Case
from .cloud import Session
from .generate import SAMPLES, build, definition
from .project import parameters
from .run import Batch
from .samples.edges import BASES, EDGES
from .samples.model import Values
from .stack import STACK_NAME, Stack, anneal_member

CASES_PER_STACK = 12


def edge_batches(only: str) -> list[list[Case]]:
    """Returns the cases whose name matches `only`, in groups that share a stack."""
    cases: list[Case] = []
    for kind, samples in (SAMPLES | BASES).items():
        short = kind.removeprefix("OS::")
        for index, properties in enumerate(EDGES.get(short, [{}])):
            steps = {"create": definition(kind, samples, Values(), properties)}
            case = build(f"{short.replace('::', '')}.{index}", len(cases) + 2, steps, [])
            cases.append(replace(case, outputs={}))
    cases = [case for case in cases if re.search(only, case.name)]
    return [cases[start : start + CASES_PER_STACK] for start in range(0, len(cases), CASES_PER_STACK)]


def move(binary: str, session: Session, url: str) -> tuple[bool, list[str]]:
    """Imports the stack. Returns whether the stack has moved, and the problems."""
    inherited = {k: v for k, v in os.environ.items() if not k.startswith(("OS_", "ANNEAL_"))}
    environment = inherited | session.credentials.environment()

    def run(*arguments: str) -> "subprocess.CompletedProcess[str]":
        command = [binary, "--endpoints", urlsplit(url).netloc, *arguments]
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    with tempfile.TemporaryDirectory() as backups:
        imported = run("heat", "import", STACK_NAME, "--yes", "-o", "json", "--backup-dir", backups)
    if not imported.stdout:
        return False, [imported.stderr]
    (report,) = json.loads(imported.stdout)["stacks"]
    if report["status"] == "blocked":
        details = run("heat", "import", STACK_NAME, "--preview").stdout
        return False, [details]
    problems = [report["error"]] if report["error"] else []
    for check in ("plan", STACK_NAME, "--detailed-exitcode"), ("stack", "check", STACK_NAME, "--report-only"):
        if (result := run(*check)).returncode:
            problems.append(result.stdout + result.stderr)
    return True, problems


def check_batch(binary: str, session: Session, cases: list[Case]) -> list[str]:
    """Returns the problems of moving one stack. Prints each case that Heat cannot create."""
    names = {name for case in cases for name in case.parameter_names()}
    with parameters(session, names) as values, anneal_member(binary, session) as url:
        stack = Stack(session.endpoints["orchestration"], session, values)
        batch = Batch(cases, session, stack)
        try:
            batch.take_step(0)
            for case in cases:
                if case not in batch.active:
                    print(f"not exercised: {case.name}: {batch.recordings[case.name]['create']['reason'][:300]}")
            has_moved, problems = move(binary, session, url) if batch.active else (False, [])
            if has_moved:
                stack = Stack(url, session, values)
                stack.path = f"/stacks/{STACK_NAME}/{stack.find()}"
        finally:
            status = stack.delete()
    return problems + ([] if status == "DELETE_COMPLETE" else [f"{status}: {stack.reason}"])
