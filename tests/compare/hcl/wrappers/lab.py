"""The scratch directory, servers and commands of one check. Everything listens on loopback."""

import json
import shutil
import socket
import subprocess
import time
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from services import Services

FIXTURES = Path(__file__).parent
BUCKET = "states"
# Generous, because a debug build starts the AWS provider in several units at once.
COMMAND_SECONDS = 1200
WAIT_SECONDS = 120
MAX_SHOWN_CHARACTERS = 6000


class CheckFailed(Exception):
    """A command failed, or its result was not the expected result."""


def expect(actual: object, expected: object, subject: str) -> None:
    if actual != expected:
        raise CheckFailed(f"{subject}: expected {expected!r}, found {actual!r}")


def expect_text(text: str, part: str) -> None:
    if part not in text:
        raise CheckFailed(f"expected {part!r} in:\n{text[-MAX_SHOWN_CHARACTERS:]}")


def wait_until(condition: Callable[[], object], subject: str, seconds: int = WAIT_SECONDS) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise CheckFailed(f"waited {seconds} s for {subject}")
        time.sleep(0.25)


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return f"127.0.0.1:{probe.getsockname()[1]}"


def is_listening(address: str) -> bool:
    host, port = address.split(":")
    with socket.socket() as client:
        return client.connect_ex((host, int(port))) == 0


def request(method: str, url: str, body: bytes | None = None) -> bytes:
    # Moto accepts any signature, but treats a request without one as anonymous.
    headers = {
        "Authorization": "AWS4-HMAC-SHA256 Credential=testing/20260101/us-east-1/s3/aws4_request",
        "Content-Type": "application/json",
    }
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(urllib.request.Request(url, body, headers, method=method)) as response:
        return response.read()


@dataclass
class Lab:
    root: Path
    services: Services
    env: dict[str, str]
    anneal: str
    # Anneal, through a link named `tofu`.
    engine: str
    # The real OpenTofu.
    tofu: str
    # The process of each member, by address.
    members: dict[str, subprocess.Popen[bytes]] = field(default_factory=dict)

    def copy(self, fixture: str) -> Path:
        return shutil.copytree(FIXTURES / fixture, self.root / fixture)

    def run(
        self, directory: Path, *command: str, codes: tuple[int, ...] = (0,)
    ) -> subprocess.CompletedProcess[str]:
        """Runs a command that must exit with one of `codes`, and adds it to `commands.log`."""
        result = subprocess.run(
            command,
            cwd=directory,
            env=self.env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS,
            check=False,
        )
        title = f"{directory.name}$ {' '.join(command)}: exit code {result.returncode}"
        output = result.stdout + result.stderr
        with (self.root / "commands.log").open("a") as log:
            print(title, output, sep="\n", file=log)
        if result.returncode not in codes:
            raise CheckFailed(f"{title}\n{output[-MAX_SHOWN_CHARACTERS:]}")
        return result

    def query(self, *arguments: str) -> Any:
        return json.loads(self.run(self.root, self.anneal, *arguments, "-o", "json").stdout)

    def start_server(self, address: str, *command: str) -> subprocess.Popen[bytes]:
        with (self.root / f"{address}.log").open("w") as log:
            process = subprocess.Popen(
                command,
                cwd=self.root,
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        wait_until(lambda: is_listening(address), f"{command[0]} to listen on {address}")
        return process

    def start_cluster(self, size: int) -> None:
        """Starts members, and directs all later commands to them."""
        for number in range(size):
            address = free_address()
            flags = ["--data-dir", f"member-{number}", "--listen", address]
            flags += [f"--join={member}" for member in self.members]
            self.members[address] = self.start_server(address, self.anneal, "serve", *flags)
        self.env["ANNEAL_ENDPOINTS"] = ",".join(self.members)
        roles = ["leader"] + ["voter"] * (size - 1)
        wait_until(lambda: sorted(self.roles().values()) == roles, f"{size} voters")

    def roles(self) -> dict[str, str]:
        return {member["address"]: member["role"] for member in self.query("cluster", "members")}

    def create_bucket(self) -> None:
        request("PUT", f"{self.services.url}/{BUCKET}")
