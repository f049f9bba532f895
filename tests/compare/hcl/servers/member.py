"""A member with default settings, which holds the single stack of a scenario."""

import contextlib
import json
import os
from pathlib import Path
from typing import Any

from daemon import daemon
from support import run
from wrappers.lab import CheckFailed, free_address, is_listening, wait_until

STACK = "app"


class Member:
    def __init__(self, directory: Path, anneal: Path, cleanup: contextlib.ExitStack) -> None:
        directory.mkdir()
        self.directory = directory
        self.anneal = anneal
        self.address = free_address()
        env = os.environ | {"HOME": str(directory), "ANNEAL_HOST_DIR": str(directory / "host")}
        command = [str(anneal), "serve", "--data-dir=data", f"--listen={self.address}"]
        cleanup.enter_context(daemon(command, directory, lambda: is_listening(self.address), env))

    def query(self, *arguments: str) -> Any:
        return json.loads(run(self.anneal, *arguments, f"--endpoints={self.address}", "--output=json"))

    def status(self) -> tuple[str, str]:
        """Returns the stack's status and sync status."""
        [stack] = self.query("stack", "list")
        return stack["status"], stack["sync"]

    def wait_for_status(self, status: str, sync: str) -> None:
        try:
            wait_until(lambda: self.status() == (status, sync), f"the stack to be {status} and {sync}")
        except CheckFailed as error:
            raise CheckFailed(f"{error}; the stack is {' and '.join(self.status())}") from None

    def has_failed_action(self) -> bool:
        return any(event["kind"] == "failed" for event in self.query("stack", "events", STACK))
