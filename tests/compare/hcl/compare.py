"""Compares the plans of OpenTofu and Anneal for directories of Terraform configuration files.

Both tools plan a copy of each directory against moto. OpenTofu's plan is cached until the files
change. Providers must come from a local mirror (see TF_CLI_CONFIG_FILE), and registry modules from
--registry. A configuration that needs any other host is skipped.
"""

import argparse
import hashlib
import json
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import Any

import workspace
from services import Response, Services, serve

COMMAND_TIMEOUT_SECONDS = 600
MAX_VALUE_CHARACTERS = 160
ABSENT = "<absent>"


@dataclass
class Reference:
    """The cached result of OpenTofu for a directory."""

    digest: str
    directory: str
    plan: str = ""
    skip_reason: str = ""
    recording: dict[str, Response] = field(default_factory=dict)


def run(command: list[str], directory: str, env: dict[str, str]) -> tuple[bool, str]:
    """Returns whether the command succeeded, with its output or its error messages."""
    try:
        result = subprocess.run(
            command,
            cwd=directory,
            env=env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_TIMEOUT_SECONDS,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return False, f"Error: no result after {COMMAND_TIMEOUT_SECONDS} s"
    if result.returncode == 0:
        return True, result.stdout
    return False, result.stderr or f"Error: exit code {result.returncode}"


def record(tofu: str, reference: Reference, services: Services, env: dict[str, str]) -> None:
    services.recording = reference.recording
    services.refused_hosts.clear()
    plan_file = ".terraform/reference.tfplan"
    Path(reference.directory, ".terraform").mkdir()
    for verb, *flags in (
        ["init", "-input=false", "-backend=false"],
        ["plan", "-input=false", f"-out={plan_file}"],
        ["show", "-json", plan_file],
    ):
        succeeded, output = run([tofu, verb, "-no-color", *flags], reference.directory, env)
        if services.refused_hosts:
            reference.skip_reason = f"needs {', '.join(sorted(services.refused_hosts))}"
            return
        if not succeeded:
            error = " ".join(output[max(output.find("Error:"), 0) :].split())
            reference.skip_reason = f"tofu {verb} failed: {error[:MAX_VALUE_CHARACTERS]}"
            return
    reference.plan = output


def load_reference(
    args: argparse.Namespace, directory: Path, services: Services, env: dict[str, str]
) -> Reference:
    path_digest = hashlib.sha256(bytes(directory)).hexdigest()[:8]
    cache: Path = args.cache / f"{directory.name}-{path_digest}"
    file = cache / "reference.json"
    digest = workspace.digest(directory)
    if file.exists():
        cached = Reference(**json.loads(file.read_text()))
        if cached.digest == digest and not (cached.skip_reason and args.retry_skipped):
            return cached
    if args.cached_only:
        return Reference(digest, str(directory), skip_reason="not recorded")
    shutil.rmtree(cache, ignore_errors=True)
    reference = Reference(digest, str(workspace.copy(directory, cache)))
    record(args.tofu, reference, services, env)
    file.write_text(json.dumps(asdict(reference)))
    return reference


def comparable(plan_json: str) -> dict[str, Any]:
    """Returns the resource changes and output changes of a plan, keyed by address."""
    plan = json.loads(plan_json, parse_float=Decimal)
    changes = {f"output.{name}": value for name, value in plan.get("output_changes", {}).items()}
    for resource in plan.get("resource_changes", []):
        change = resource.pop("change")
        changes[resource["address"]] = {**resource, **change}
    return changes


def differences(
    path: str, expected: Any, actual: Any, labels: tuple[str, str] = ("tofu", "anneal")
) -> Iterator[str]:
    if isinstance(expected, dict) and isinstance(actual, dict):
        for key in sorted(expected.keys() | actual.keys()):
            child = f"{path} {key}".lstrip()
            left, right = expected.get(key, ABSENT), actual.get(key, ABSENT)
            yield from differences(child, left, right, labels)
    elif isinstance(expected, list) and isinstance(actual, list) and len(expected) == len(actual):
        for index, (left, right) in enumerate(zip(expected, actual)):
            yield from differences(f"{path}[{index}]", left, right, labels)
    # In Python, `True == 1`.
    elif expected != actual or isinstance(expected, bool) != isinstance(actual, bool):
        yield f"{path}: {labels[0]} {abbreviate(expected)}, {labels[1]} {abbreviate(actual)}"


def abbreviate(value: Any) -> str:
    text = ABSENT if value is ABSENT else json.dumps(value, default=str)
    return text if len(text) <= MAX_VALUE_CHARACTERS else text[:MAX_VALUE_CHARACTERS] + "..."


def compare(
    args: argparse.Namespace, reference: Reference, services: Services, env: dict[str, str]
) -> tuple[str, list[str]]:
    """Returns the verdict and its details."""
    if reference.skip_reason:
        return "skipped", [reference.skip_reason]
    expected = comparable(reference.plan)
    if args.record_only:
        return "recorded", [f"{len(expected)} changes"]
    services.recording = reference.recording
    command = [str(args.anneal), "plan", "-o", "terraform-json"]
    succeeded, output = run(command, reference.directory, env)
    if not succeeded:
        return "failed", [f"in {reference.directory}", *output.splitlines()]
    found = list(differences("", expected, comparable(output)))
    if found:
        return "different", [f"{len(found)} differences in {reference.directory}", *found]
    resources = sum(not address.startswith("output.") for address in expected)
    return "equal", [f"{resources} resource changes, {len(expected) - resources} outputs"]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    workspace.add_common_arguments(parser)
    parser.add_argument("--cache", type=workspace.absolute, required=True)
    parser.add_argument("--lines", type=int, default=10, help="details to print per directory")
    parser.add_argument("--record-only", action="store_true", help="do not run Anneal")
    parser.add_argument("--cached-only", action="store_true", help="do not run OpenTofu")
    parser.add_argument("--retry-skipped", action="store_true", help="ignore cached failures")
    parser.add_argument("directories", type=workspace.absolute, nargs="+", metavar="DIR")
    args = parser.parse_args()
    if shutil.which(args.tofu) is None and not args.cached_only:
        parser.error(f"{args.tofu} is not installed")
    verdicts: Counter[str] = Counter()
    with serve(args.moto, args.registry) as services, tempfile.TemporaryDirectory() as scratch:
        env = services.environment(Path(scratch))
        for directory in args.directories:
            if any(directory.glob("*.tf*")) or any(directory.glob("*.tofu*")):
                reference = load_reference(args, directory, services, env)
                verdict, (summary, *details) = compare(args, reference, services, env)
            else:
                verdict, summary, details = "skipped", "no configuration files", []
            verdicts[verdict] += 1
            lines = [f"{verdict:9} {directory}: {summary}", *details[: args.lines]]
            print("\n    ".join(lines), flush=True)
    print(", ".join(f"{count} {verdict}" for verdict, count in sorted(verdicts.items())))
    was_compared = verdicts["equal"] or verdicts["recorded"]
    return 0 if was_compared and not (verdicts["failed"] or verdicts["different"]) else 1


if __name__ == "__main__":
    sys.exit(main())
