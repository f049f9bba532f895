"""Runs the `anneal` binary, with local state or as a cluster, in a private directory."""

import json
import os
import socket
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from processes import HANG_SECONDS, HarnessError, eventually, kill_descendants


@dataclass(frozen=True)
class Output:
    code: int
    stdout: str
    stderr: str

    def json(self) -> Any:
        if self.code != 0:
            raise HarnessError(f"a query exited with {self.code}: {self.stderr}")
        return json.loads(self.stdout)


class Command:
    """A running command. The output goes to files, because a detached plugin could keep a pipe open."""

    def __init__(self, arguments: list[str], directory: Path, variables: dict[str, str], log: Path) -> None:
        self._stdout, self._stderr = log.with_suffix(".out"), log.with_suffix(".err")
        with self._stdout.open("w") as stdout, self._stderr.open("w") as stderr:
            self.process = subprocess.Popen(
                arguments, cwd=directory, env=variables, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr
            )

    def wait(self) -> Output:
        return Output(self.process.wait(2 * HANG_SECONDS), self._stdout.read_text(), self._stderr.read_text())


class Deployment:
    def __init__(self, binary: Path, root: Path, members: int, variables: dict[str, str]) -> None:
        self.directory = root / "work"
        self.directory.mkdir()
        self._binary, self._root = binary, root
        self._ports = [_reserve_port() for _ in range(members)]
        self._addresses = [f"127.0.0.1:{port.getsockname()[1]}" for port in self._ports]
        self._members: dict[int, subprocess.Popen[bytes]] = {}
        self._commands = 0
        # The user's variables could select another cluster, a proxy or credentials, so only PATH is inherited.
        self._variables = {"PATH": os.environ["PATH"], "HOME": str(root), "TMPDIR": str(root), **variables}

    def close(self) -> None:
        kill_descendants()
        for port in self._ports:
            port.close()

    def start_members(self) -> None:
        """Starts the members that are not running, and waits until all members vote."""
        for index in range(len(self._addresses)):
            if index not in self._members:
                self._start_member(index)
        if self._addresses and not eventually(self._is_healthy):
            raise HarnessError("the cluster did not become healthy")

    def start(self, *arguments: str) -> Command:
        if not self._addresses and arguments[0] != "plan" and not (self.directory / ".anneal").exists():
            raise HarnessError("without local state, the command would connect to the default endpoint")
        variables = {**self._variables, "ANNEAL_HOST_DIR": str(self._root / "host")}
        if self._addresses:
            variables["ANNEAL_ENDPOINTS"] = ",".join(self._addresses[index] for index in self._members)
        self._commands += 1
        return Command(
            [str(self._binary), *arguments], self.directory, variables, self._root / f"command-{self._commands}"
        )

    def run(self, *arguments: str) -> Output:
        return self.start(*arguments).wait()

    def crash(self, command: Command) -> None:
        """Kills the leader or, with local state, `command` and its plugins. Only a sole member restarts at once."""
        if not self._addresses:
            command.process.kill()
            command.process.wait()
            kill_descendants()
            return
        if not eventually(self._is_healthy):
            raise HarnessError("the cluster has no leader to kill")
        members = self.run("cluster", "members", "-o", "json").json()
        leaders = (self._addresses.index(member["address"]) for member in members if member["role"] == "leader")
        index = next(leaders, 0)
        leader = self._members.pop(index)
        leader.kill()
        leader.wait()
        if not self._members:
            self._start_member(index)

    def _start_member(self, index: int) -> None:
        home = self._root / f"member-{index}"
        is_new = not home.exists()
        flags = ["--data-dir", str(home), "--listen", self._addresses[index], "--host-id", f"host-{index}"]
        if index and is_new:
            flags += ["--join", self._addresses[0]]
        variables = {**self._variables, "ANNEAL_HOST_DIR": str(self._root / f"host-{index}")}
        with (self._root / f"member-{index}.log").open("a") as log:
            self._members[index] = subprocess.Popen(
                [self._binary, "serve", *flags], cwd=self._root, env=variables, stdout=log, stderr=log
            )

    def _is_healthy(self) -> bool:
        for index, member in self._members.items():
            if member.poll() is not None:
                raise HarnessError(f"member {index} exited with {member.returncode}")
        output = self.run("cluster", "status", "-o", "json")
        return output.code == 0 and output.json()["healthy"] and output.json()["voters"] == len(self._addresses)


def _reserve_port() -> socket.socket:
    """Binds a port without listening. A member can still listen, but no other process is assigned the port."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    return reservation
