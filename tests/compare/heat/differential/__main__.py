"""The command line. `replay` needs no cloud, and the other commands need a cloud with Heat."""

import argparse
import os
import re
import sys
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import recorded
from .cache import Cache, entry
from .case import Case
from .cloud import ApiError, Credentials, Session
from .compare import Difference, compare
from .generate import SAMPLES, type_cases
from .imports import check_batch, edge_batches
from .normalize import normalize
from .project import temporary_project
from .run import Recording, batches, run_batch
from .scenarios import SCENARIOS


def parse_arguments() -> argparse.Namespace:
    """Parses the command line."""
    parser = argparse.ArgumentParser(
        prog="differential",
        description="Compare Anneal with Heat. Use a disposable cloud, and set OS_AUTH_URL, "
        "OS_USERNAME, OS_PASSWORD and OS_PROJECT_NAME to an administrator of the default domain.",
    )
    parser.add_argument("command", choices=("compare", "import", "record", "replay"))
    parser.add_argument("--anneal", default="anneal", help="the binary to test")
    parser.add_argument("--only", default="", help="a regular expression for case names")
    parser.add_argument("--jobs", type=int, default=3, help="stacks to run at once")
    parser.add_argument("--cache", type=Path, default=Path("target/heat-differential"))
    parser.add_argument("--prefix", default="differential", help="for temporary project names")
    parser.add_argument(
        "--resume", action="store_true", help="reuse Anneal's recordings from an earlier run"
    )
    return parser.parse_args()


def log_in() -> Session:
    """Logs in with the `openrc` variables."""
    names = ("OS_AUTH_URL", "OS_USERNAME", "OS_PASSWORD", "OS_PROJECT_NAME")
    if missing := [name for name in names if name not in os.environ]:
        sys.exit(f"{', '.join(missing)} not set: source the openrc file of an administrator")
    url, *login = (os.environ[name] for name in names)
    return Session(Credentials(url.rstrip("/").removesuffix("/v3") + "/v3", *login))


def all_cases(cache: Cache, only: str) -> list[Case]:
    """Generates the cases, and prints each property that cannot be exercised."""
    schemas = cache.load("schemas") or {}
    cases = list(SCENARIOS)
    for kind in SAMPLES:
        if kind not in schemas:
            try:
                schemas[kind] = log_in().call("orchestration", "GET", f"/resource_types/{kind}")
            except ApiError as error:
                if "NotSupported" not in error.body:
                    raise
                # Heat still runs deprecated types, but hides their schemas.
                schemas[kind] = {"properties": {}, "attributes": {}}
            cache.store("schemas", schemas)
        generated, skipped = type_cases(kind, schemas[kind])
        cases += generated
        for name, reason in skipped.items():
            if re.search(only, name):
                print(f"not exercised: {name}: {reason}")
    return [case for case in cases if re.search(only, case.name)]


def run(
    arguments: argparse.Namespace, side: str, cases: list[Case], cache: Cache
) -> dict[str, Recording]:
    """Runs the cases on `heat` or `anneal`, and stores each batch as soon as the batch ends."""
    binary = arguments.anneal if side == "anneal" else None

    def run_and_store(batch: list[Case]) -> dict[str, Recording]:
        with temporary_project(log_in(), f"{arguments.prefix}-{side}") as session:
            recordings = run_batch(session, binary, batch)
        for case in batch:
            cache.store(entry(side, case), recordings[case.name])
        print(f"{side}: finished {batch[0].batch}", file=sys.stderr)
        return recordings

    with ThreadPoolExecutor(arguments.jobs) as pool:
        futures = [pool.submit(run_and_store, batch) for batch in batches(cases)]
    return {name: each for future in futures for name, each in future.result().items()}


def recordings(
    arguments: argparse.Namespace, side: str, cases: list[Case], cache: Cache
) -> dict[str, Recording]:
    """Returns a recording of each case, running only the cases that are not cached."""
    stored = {}
    if side == "heat" or arguments.resume:
        stored = {case.name: cache.load(entry(side, case)) for case in cases}
    return stored | run(arguments, side, [c for c in cases if not stored.get(c.name)], cache)


def differences(arguments: argparse.Namespace) -> Iterator[list[Difference]]:
    """Yields the differences of each case."""
    if arguments.command == "replay":
        subset = [pair for pair in recorded.load() if re.search(arguments.only, pair[0].name)]
        # New users cannot log in to the fake, so the batches take turns in the caller's project.
        anneal: dict[str, Recording] = {}
        for batch in batches([case for case, _ in subset]):
            anneal |= run_batch(log_in(), arguments.anneal, batch)
        for case, facts in subset:
            replayed = recorded.restrict(normalize(anneal[case.name]), recorded.fields(facts))
            yield compare(case.name, facts, replayed, anneal[case.name])
        return
    cache = Cache(arguments.cache)
    cases = all_cases(cache, arguments.only)
    # The sides take turns, because flavors, volume types and VLAN IDs are global.
    heat, anneal = (recordings(arguments, side, cases, cache) for side in ("heat", "anneal"))
    for case in cases:
        expected, actual = heat[case.name], anneal[case.name]
        for step in case.steps:
            if step.name not in expected:
                print(f"not exercised: {case.name} {step.name}: an earlier step fails in Heat")
        yield compare(case.name, normalize(expected), normalize(actual), actual)


def check_imports(arguments: argparse.Namespace) -> int:
    """Moves objects with edge values from Heat, and returns 1 if a plan is not empty."""

    def check(cases: list[Case]) -> list[str]:
        with temporary_project(log_in(), f"{arguments.prefix}-import") as session:
            problems = check_batch(arguments.anneal, session, cases)
        print(f"{cases[0].name} to {cases[-1].name}:", "\n".join(problems) or "ok", flush=True)
        return problems

    with ThreadPoolExecutor(arguments.jobs) as pool:
        results = list(pool.map(check, edge_batches(arguments.only)))
    return int(any(results) or not results)


def main() -> int:
    """Runs the command, and returns 1 if a difference is not listed as expected."""
    arguments = parse_arguments()
    if arguments.command == "import":
        return check_imports(arguments)
    if arguments.command == "record":
        cache = Cache(arguments.cache)
        cases = [case for case in all_cases(cache, "") if case.name in recorded.SUBSET]
        heat = recordings(arguments, "heat", cases, cache)
        recorded.store([(case, normalize(heat[case.name])) for case in cases])
        return 0
    results = list(differences(arguments))
    unexpected = [each for found in results for each in found if not each.explanation()]
    reasons = [{each.explanation() for each in found} for found in results]
    for expected, count in Counter(each for found in reasons for each in found if each).items():
        print(f"expected in {count} cases: {expected.reason}")
    for difference in unexpected:
        print(f"DIFFERENT: {difference}")
    equal = sum(not found for found in results)
    print(f"{len(results)} cases, {equal} identical, {len(unexpected)} unexpected differences")
    return int(bool(unexpected) or not results)


if __name__ == "__main__":
    sys.exit(main())
