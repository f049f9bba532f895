"""Two directories, of which `app` reads the state of `network`. OpenTofu owns both at first."""

import json
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from backends import Backend
from lab import WAIT_SECONDS, Lab, expect, expect_text, wait_until

APPLY = ("apply", "-auto-approve", "-input=false", "-no-color")
PLAN = ("plan", "-detailed-exitcode", "-input=false", "-no-color")

StartBackend = Callable[[Lab], Backend]


def block(header: str, lines: list[str]) -> str:
    return "\n".join([f"{header} {{", *lines, "}\n"])


def arguments(settings: dict[str, object]) -> list[str]:
    return [f"{name} = {json.dumps(value)}" for name, value in settings.items()]


class Directory:
    def __init__(self, lab: Lab, path: Path, backend: Backend) -> None:
        self.lab, self.path, self.owner = lab, path, lab.tofu
        settings = block(f'backend "{backend.kind}"', arguments(backend.settings(path.name)))
        (path / "backend.tf").write_text(block("terraform", [settings]))

    def run(self, *command: str) -> str:
        return self.lab.run(self.path, self.owner, *command).stdout

    def output(self, name: str) -> str:
        return self.run("output", "-raw", name)

    def published(self) -> Any:
        """Returns the state in the backend, as OpenTofu reads it."""
        return json.loads(self.lab.run(self.path, self.lab.tofu, "state", "pull").stdout)

    def publication(self) -> str:
        return self.lab.query("stack", "show", self.path.name)["publication"]["status"]

    def move(self, *flags: str) -> None:
        before = self.output("id")
        self.owner = self.lab.engine
        self.run("init")
        expect_text(self.run("plan", "-import-state", "-no-color"), "imports 1 object")
        self.run(*APPLY, "-import-state", *flags)
        self.run(*PLAN)
        expect(self.output("id"), before, f"the object of {self.path.name} after the move")

    def move_back(self) -> None:
        before = self.output("id")
        expect(self.publication(), "published", "the publication")
        self.owner = self.lab.tofu
        self.run("init")
        self.run(*PLAN)
        self.lab.run(self.path, self.lab.anneal, "stack", "abandon", self.path.name, "--wait")
        expect(self.output("id"), before, f"the object of {self.path.name} after the way back")


class Estate:
    def __init__(self, lab: Lab, start_backend: StartBackend) -> None:
        backend, root = start_backend(lab), lab.copy("linked")
        lab.start_cluster(1)
        self.lab, self.changes = lab, 0
        self.network = Directory(lab, root / "network", backend)
        self.app = Directory(lab, root / "app", backend)
        config = block("config =", arguments(backend.settings("network")))
        lines = [f'backend = "{backend.kind}"', config]
        reader = block('data "terraform_remote_state" "network"', lines)
        (self.app.path / "network.tf").write_text(reader)
        self.network.run("init")
        self.app.run("init")
        self.expect_change_to_reach_app()

    def edit_network(self) -> str:
        self.changes += 1
        cidr = f"10.{self.changes}.0.0/16"
        (self.network.path / "terraform.tfvars").write_text(f'cidr = "{cidr}"\n')
        return cidr

    def expect_change_to_reach_app(self) -> None:
        cidr = self.edit_network()
        self.network.run(*APPLY)
        self.app.run(*APPLY)
        expect(self.app.output("cidr"), cidr, "the output that app has read")

    @contextmanager
    def locked_network(self) -> Iterator[None]:
        """Has OpenTofu hold the lock, by waiting at the prompt of a `destroy` that is declined."""
        log = self.lab.root / "lock-holder.log"
        with log.open("w") as output:
            holder = subprocess.Popen(
                [self.lab.tofu, "destroy", "-no-color"],
                cwd=self.network.path,
                env=self.lab.env,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
            )
        wait_until(lambda: "Enter a value" in log.read_text(), "OpenTofu's prompt")
        try:
            yield
            second = self.lab.run(self.network.path, self.lab.tofu, *PLAN, codes=(1,))
            expect_text(second.stderr, "Error acquiring the state lock")
        finally:
            holder.communicate(b"no\n", WAIT_SECONDS)


def reader_first(lab: Lab, start_backend: StartBackend) -> None:
    estate = Estate(lab, start_backend)
    estate.app.move()
    estate.expect_change_to_reach_app()
    # Without publishing, the backend's copy becomes stale, and `app` must read the stack instead.
    estate.network.move("-publish-state=false")
    estate.expect_change_to_reach_app()


def writer_first(lab: Lab, start_backend: StartBackend) -> None:
    estate = Estate(lab, start_backend)
    for directory in (estate.network, estate.app):
        directory.move()
        estate.expect_change_to_reach_app()
    for directory in (estate.network, estate.app):
        directory.move_back()
        estate.expect_change_to_reach_app()


def workspace(lab: Lab, start_backend: StartBackend) -> None:
    estate = Estate(lab, start_backend)
    network, default = estate.network, estate.network.published()
    network.run("workspace", "new", "staging")
    estate.edit_network()
    network.run(*APPLY)
    network.move()

    cidr = estate.edit_network()
    network.run(*APPLY)
    expect(network.published()["outputs"]["cidr"]["value"], cidr, "the published output")
    lab.run(network.path, lab.tofu, *PLAN)
    lab.run(network.path, lab.tofu, "workspace", "select", "default")
    expect(network.published(), default, "the state of the default workspace")


def lock_and_foreign_write(lab: Lab, start_backend: StartBackend) -> None:
    estate = Estate(lab, start_backend)
    network = estate.network
    network.move()

    before = network.published()
    with estate.locked_network():
        cidr = estate.edit_network()
        refused = lab.run(network.path, lab.engine, *APPLY, codes=(1,))
        expect_text(refused.stdout + refused.stderr, "the state is locked")
        expect(network.published(), before, "the locked state")
    network.run(*APPLY)
    expect(network.published()["outputs"]["cidr"]["value"], cidr, "the published output")

    lab.run(network.path, lab.tofu, *APPLY, "-var=cidr=192.168.0.0/16")
    foreign = network.published()
    estate.edit_network()
    lab.run(network.path, lab.engine, *APPLY, codes=(1,))
    wait_until(lambda: network.publication() == "conflict", "the conflict")
    expect(network.published(), foreign, "the state that OpenTofu has written")

    def alarms() -> str:
        return lab.run(lab.root, lab.anneal, "cluster", "alarms", codes=(0, 1)).stdout

    wait_until(lambda: "state_not_published" in alarms(), "the alarm")
    expect_text(alarms(), "network")
