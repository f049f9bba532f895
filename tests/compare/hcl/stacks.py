"""Measures the plugins of many small stacks, each of which needs its own plugin process.

One member creates the stacks. The benchmark then deletes some objects behind the member's back, and
waits until background checks have read every stack and found those deletions. AWS objects are on
moto. The providers must come from a local mirror (see TF_CLI_CONFIG_FILE).
"""

import argparse
import contextlib
import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import descendants
import workspace
from beside import Tool, prepared, start_member
from compare import run
from inventory import Inventory

AWS = """
provider "aws" {{
  default_tags {{
    tags = {{ Stack = "{name}" }}
  }}
}}

resource "aws_ssm_parameter" "setting" {{
  count = 3
  name  = "/{name}/${{count.index}}"
  type  = "String"
  value = "on"
}}
"""
LOCAL = """
resource "local_file" "setting" {{
  count    = 3
  filename = "{directory}/files/{name}/${{count.index}}"
  content  = "on"
}}
"""
CONFIGURATIONS = {"aws": AWS, "local": LOCAL}
CONCURRENT_APPLIES = 2
SAMPLE_SECONDS = 0.5
POLL_SECONDS = 5
DELETED_OBJECTS = 10


def plugin_usage() -> tuple[int, float]:
    """Returns the number of plugins, and their private memory in MiB, including supervisors."""
    plugins, kib = 0, 0
    for process in descendants.running():
        with contextlib.suppress(OSError, IndexError):
            directory = Path("/proc", str(process.pid))
            arguments = (directory / "cmdline").read_text().split("\0")
            is_plugin = "terraform-provider-" in arguments[0]
            if is_plugin or arguments[1] == "keep-provider":
                kib += int((directory / "status").read_text().split("RssAnon:")[1].split()[0])
                plugins += is_plugin
    return plugins, kib / 1024


def cli(anneal: Tool, *arguments: str) -> str:
    succeeded, output = run([anneal.program, *arguments], str(anneal.directory.parent), anneal.env)
    if not succeeded:
        raise SystemExit(f"anneal {' '.join(arguments)} failed:\n{output}")
    return output


def create(anneal: Tool, name: str, args: argparse.Namespace) -> None:
    directory = anneal.directory.parent / name
    directory.mkdir()
    source = CONFIGURATIONS[args.provider].format(name=name, directory=directory.parent)
    (directory / "main.tf").write_text(source)
    cli(anneal, "apply", name, "--yes", "--observe-interval", args.interval, "--drift", "report")


def delete_object(anneal: Tool, name: str, provider: str) -> None:
    if provider == "aws":
        Inventory(anneal.services.moto).ssm("DeleteParameter", {"Name": f"/{name}/0"})
    else:
        (anneal.directory.parent / "files" / name / "0").unlink()


def wait_until_checked(anneal: Tool, since_ms: float, drifted: int, timeout: float) -> None:
    deadline = time.monotonic() + timeout
    while True:
        stacks: list[Any] = json.loads(cli(anneal, "stack", "list", "-o", "json"))
        checked = sum((stack["verified_ms"] or 0) >= since_ms for stack in stacks)
        found = sum(stack["drifted"] for stack in stacks)
        failing = sum(stack["unreadable"] > 0 for stack in stacks)
        if checked == len(stacks) and found == drifted:
            return
        if failing or time.monotonic() > deadline:
            raise SystemExit(f"{checked} stacks were checked, {failing} fail, {found} have drifted")
        time.sleep(POLL_SECONDS)


def measure(anneal: Tool, args: argparse.Namespace) -> list[tuple[str, float, float]]:
    """Returns each phase with its seconds and its CPU seconds."""
    moto = anneal.services.moto
    names = [f"stack-{number}" for number in range(args.stacks)]
    Inventory(moto).counts()
    excluded = [moto.process.pid] if moto.process else []
    marks = [(time.time(), descendants.cpu_seconds(excluded))]
    with ThreadPoolExecutor(CONCURRENT_APPLIES) as pool:
        list(pool.map(lambda name: create(anneal, name, args), names))
    marks.append((time.time(), descendants.cpu_seconds(excluded)))
    victims = names[:: max(len(names) // DELETED_OBJECTS, 1)]
    for name in victims:
        delete_object(anneal, name, args.provider)
    wait_until_checked(anneal, marks[-1][0] * 1000, len(victims), args.timeout)
    marks.append((time.time(), descendants.cpu_seconds(excluded)))
    phases = zip(("create", "check every stack"), marks, marks[1:], strict=False)
    return [(label, end[0] - start[0], end[1] - start[1]) for label, start, end in phases]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    workspace.add_common_arguments(parser)
    parser.add_argument("--stacks", type=int, default=500)
    parser.add_argument("--provider", choices=CONFIGURATIONS, default="aws")
    parser.add_argument("--budget", type=int, default=1024, help="MiB of memory for plugins")
    parser.add_argument("--interval", default="30m", help="the interval between drift checks")
    parser.add_argument("--timeout", type=float, default=7200, help="seconds to wait for checks")
    args = parser.parse_args()
    samples = [(0, 0.0)]
    done = threading.Event()

    def sample() -> None:
        while not done.wait(SAMPLE_SECONDS):
            samples.append(plugin_usage())

    with prepared(str(args.anneal), args) as anneal:
        start_member(anneal, "--max-plugin-memory", f"{args.budget}MiB")
        threading.Thread(target=sample, daemon=True).start()
        phases = measure(anneal, args)
        done.set()
    print(f"| {args.stacks} stacks | Seconds | CPU seconds |\n|---|---|---|")
    for label, seconds, cpu_seconds in phases:
        print(f"| {label} | {seconds:.0f} | {cpu_seconds:.0f} |")
    processes, mib = (max(column) for column in zip(*samples, strict=True))
    print(f"\nAt most {processes} plugins ran, with {mib:.0f} MiB of a budget of {args.budget} MiB.")
    return 0 if mib <= args.budget else 1


if __name__ == "__main__":
    sys.exit(main())
