"""Applies random sequences of edits with OpenTofu and with Anneal, and compares the effects.

Both tools use the test provider, each against its own in-memory backend. After each edit and after
the final destroy, the provider must have made the same changes, in the order that the dependencies
require. A sequence that differs is minimized and printed. Sequences that OpenTofu rejects end early.
"""

import argparse
import itertools
import json
import os
import platform
import shutil
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import edits
from compare import run
from edits import Config
from workspace import absolute

# Long enough for changes that a tool does not order to overlap.
CHANGE_SECONDS = 0.05


@dataclass(frozen=True)
class Change:
    verb: str
    name: str
    started: float
    finished: float

    @property
    def block(self) -> int:
        return int(self.name.split(".")[0])

    def __str__(self) -> str:
        return f"{self.verb} {self.name}"


class Backend(ThreadingHTTPServer):
    """The test provider's objects, and the changes made to them."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.objects: dict[str, dict[str, Any]] = {}
        self.changes: list[Change] = []
        self.ids = itertools.count()

    def respond(self, method: str, key: str, body: dict[str, Any]) -> Any:
        """Returns the body of the response, or None if the object does not exist."""
        if method == "GET":
            return self.objects.get(key) if key else {"items": list(self.objects.values())}
        if key and key not in self.objects:
            return None
        started = time.monotonic()
        time.sleep(CHANGE_SECONDS)
        if method == "DELETE":
            changed = self.objects.pop(key)
        else:
            key = key or f"o{next(self.ids)}"
            changed = self.objects[key] = {**body, "id": key}
        verb = {"POST": "create", "PUT": "update", "DELETE": "delete"}[method]
        self.changes.append(Change(verb, changed["name"], started, time.monotonic()))
        return changed

    def inventory(self) -> list[str]:
        """Describes the objects without their ids, which depend on the order of creation."""
        names = {key: it["name"] for key, it in self.objects.items()}
        return sorted(
            f"{it['name']}={it['value']}@{it['place']}{[names.get(key) for key in it['refs']]}"
            for it in self.objects.values()
        )


class Handler(BaseHTTPRequestHandler):
    server: Backend

    def answer(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers.get("content-length", 0))) or "{}")
        key = self.path.removeprefix("/objects").lstrip("/")
        response = self.server.respond(self.command, key, body)
        self.send_response(404 if response is None else 200)
        self.end_headers()
        self.wfile.write(json.dumps(response).encode())

    do_GET = do_POST = do_PUT = do_DELETE = answer

    def log_message(self, format: str, *args: Any) -> None:
        pass


@dataclass
class Tool:
    program: str
    directory: Path
    env: dict[str, str]
    backend: Backend

    def write(self, files: dict[str, str]) -> None:
        endpoint = f"http://127.0.0.1:{self.backend.server_port}"
        provider = f'provider "rehearsal" {{ endpoint = "{endpoint}" }}\n'
        for name, text in {**files, "provider.tf": provider}.items():
            (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
            (self.directory / name).write_text(text)

    def run(self, *arguments: str) -> tuple[bool, str]:
        self.backend.changes = []
        return run([self.program, *arguments], str(self.directory), self.env)


@contextmanager
def tool(program: str, provider: Path) -> Iterator[Tool]:
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch, Backend() as backend:
        root = Path(scratch)
        arch = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
        package = root / "mirror/registry.opentofu.org/hashicorp/rehearsal/1.0.0"
        executable = package / f"{sys.platform}_{arch}/terraform-provider-rehearsal"
        executable.parent.mkdir(parents=True)
        # A script is much faster to hash than a debug build.
        executable.write_text(f"#!/bin/sh\nexec '{provider}'\n")
        executable.chmod(0o755)
        mirror = f'filesystem_mirror {{ path = "{root}/mirror" }}'
        (root / "tofurc").write_text(f"provider_installation {{\n{mirror}\n}}\n")
        env = {name: value for name, value in os.environ.items() if not name.startswith("ANNEAL_")}
        env |= {
            "ANNEAL_HOST_DIR": f"{root}/host",
            "TF_CLI_CONFIG_FILE": f"{root}/tofurc",
            # The test provider does not implement the plugin library's mutual TLS.
            "TF_DISABLE_PLUGIN_TLS": "1",
        }
        threading.Thread(target=backend.serve_forever, args=[0.01], daemon=True).start()
        try:
            yield Tool(program, root / "app", env, backend)
        finally:
            backend.shutdown()


def must_precede(first: Change, second: Change, before: Config, after: Config) -> bool:
    """Returns whether OpenTofu's order of two changes follows from a dependency."""
    if first.name == second.name:
        return True
    if first.verb != "delete" and second.verb != "delete":
        return first.block in edits.dependencies(after, second.block)
    if second.block not in edits.dependencies(before, first.block):
        return False
    old = after.get(second.block, before[second.block])
    return first.verb == "delete" or old.create_before_destroy


def difference(tofu: Backend, anneal: Backend, before: Config, after: Config) -> str | None:
    expected, actual = (sorted(map(str, it.changes)) for it in (tofu, anneal))
    if expected != actual:
        return f"changes: tofu {expected}, anneal {actual}"
    if tofu.inventory() != anneal.inventory():
        return f"objects: tofu {tofu.inventory()}, anneal {anneal.inventory()}"
    made = {str(change): change for change in anneal.changes}
    for first, second in itertools.permutations(tofu.changes, 2):
        is_required = first.finished < second.started and must_precede(first, second, before, after)
        if is_required and made[str(first)].finished > made[str(second)].started:
            return f"order: `{first}` must finish before `{second}` starts"
    return None


def has_created_trigger(tofu: Backend, before: Config, after: Config) -> bool:
    """Returns whether a new instance triggers a replacement, which OpenTofu 1.11 does not plan."""
    deleted = {change.name for change in tofu.changes if change.verb == "delete"}
    creates = [change for change in tofu.changes if change.verb == "create"]
    created = {change.block for change in creates if change.name not in deleted}
    return any(block.triggers & created for number, block in after.items() if number in before)


def replay(args: argparse.Namespace, configs: list[Config]) -> tuple[int, str | None]:
    """Returns the number of steps that were compared, and the difference in the last of them."""
    with tool(args.tofu, args.provider) as tofu, tool(str(args.anneal), args.provider) as anneal:
        for step, (before, after) in enumerate(itertools.pairwise([{}, *configs, {}])):
            verb = "apply" if step < len(configs) else "destroy"
            if verb == "apply":
                tofu.write(edits.render(after, before))
                anneal.write(edits.render(after, before))
                tofu.run("init")
            succeeded, output = tofu.run(verb, "-auto-approve", "-no-color")
            if not succeeded:
                print(f"tofu rejects step {step + 1}: {' '.join(output.split())[:160]}")
                return step, None
            succeeded, output = anneal.run(verb, "--yes", "--timeout", "60s")
            if not succeeded:
                return step + 1, f"failure: {output}"
            if found := difference(tofu.backend, anneal.backend, before, after):
                if has_created_trigger(tofu.backend, before, after):
                    print(f"step {step + 1} may differ between OpenTofu 1.11 and 1.12")
                    return step, None
                return step + 1, found
    return len(configs) + 1, None


def minimize(args: argparse.Namespace, configs: list[Config], found: str) -> None:
    """Prints the smallest history that has the same kind of difference."""
    for simpler in edits.simplifications(configs) if args.minimize else []:
        steps, other = replay(args, simpler)
        if other and other.split(":")[0] == found.split(":")[0]:
            return minimize(args, simpler[:steps], other)
    for step, (before, after) in enumerate(itertools.pairwise([{}, *configs]), 1):
        for name, text in edits.render(after, before).items():
            print(f"# step {step}, {name}\n{text}")
    return print(found, flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--anneal", type=absolute, required=True, help="the anneal binary")
    parser.add_argument("--provider", type=absolute, required=True, help="the test provider")
    parser.add_argument("--tofu", default="tofu", help="the OpenTofu program")
    parser.add_argument("--seed", type=int, default=0, help="the seed of the first sequence")
    parser.add_argument("--sequences", type=int, default=20)
    parser.add_argument("--steps", type=int, default=6, help="applies per sequence")
    parser.add_argument("--minimize", action=argparse.BooleanOptionalAction, default=True)
    args = parser.parse_args()
    if shutil.which(args.tofu) is None:
        parser.error(f"{args.tofu} is not installed")
    compared = different = 0
    for seed in range(args.seed, args.seed + args.sequences):
        configs = edits.history(seed, args.steps)
        steps, found = replay(args, configs)
        compared += steps
        print(f"seed {seed}, step {steps}: {found or 'equal'}", flush=True)
        if found:
            different += 1
            minimize(args, configs[:steps], found)
    print(f"{compared} steps compared, {different} of {args.sequences} sequences differ")
    return 0 if compared and not different else 1


if __name__ == "__main__":
    sys.exit(main())
