"""Three members without cloud credentials. Each sees only its own directory, as /tmp."""

import json
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from support import TIMEOUT_SECONDS, eventually
from wrappers.lab import BUCKET, free_address, is_listening, wait_until

SIZE = 3
# A third of the default, which would make the loss of a host the longest step by far.
TAKEOVER = "20s"


@dataclass
class Member:
    address: str
    directory: Path
    process: subprocess.Popen[bytes]


class Members:
    # Further flags of `anneal serve`.
    flags: tuple[str, ...] = ()

    def __init__(self, directory: Path, anneal: Path, visible: list[Path], hidden: Path, env: dict[str, str]) -> None:
        """Members can read `visible`, but nothing else in `hidden` or /tmp."""
        directory.mkdir()
        self.directory, self.anneal, self.visible, self.hidden, self.env = directory, anneal, visible, hidden, env
        self.hosts: dict[str, Member] = {}
        for number in range(SIZE):
            self.start(f"host-{number}")
        roles = ["leader"] + ["voter"] * (SIZE - 1)
        eventually("all members vote", lambda: sorted(it["role"] for it in self.query("cluster", "members")) == roles)

    def endpoints(self) -> str:
        return ",".join(member.address for member in self.hosts.values())

    def start(self, host: str) -> None:
        address, directory = free_address(), self.directory / host
        (directory / "home").mkdir(parents=True)
        # When the first process of a PID namespace dies, so do the member's plugins and supervisors.
        sandbox = ["bwrap", "--unshare-pid", "--die-with-parent", "--ro-bind", "/", "/", "--dev", "/dev"]
        sandbox += ["--proc", "/proc", "--bind", directory, "/tmp", "--tmpfs", self.hidden, "--chdir", "/tmp"]
        for path in (self.anneal, *self.visible):
            sandbox += ["--ro-bind", path, path]
        flags = ["--data-dir=data", f"--listen={address}", f"--host-id={host}", f"--takeover-after={TAKEOVER}"]
        flags += [f"--join={member.address}" for member in self.hosts.values()]
        env = self.env | {"HOME": "/tmp/home", "ANNEAL_HOST_DIR": "/tmp/host"}
        with (self.directory / f"{host}.log").open("w") as log:
            command = [*sandbox, self.anneal, "serve", *flags, *self.flags]
            process = subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.hosts[host] = Member(address, directory, process)
        wait_until(lambda: process.poll() is not None or is_listening(address), f"{host} to listen")
        if process.poll() is not None:
            raise RuntimeError(f"{host} did not start: {Path(log.name).read_text()}")

    def run(self, *arguments: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Runs one of Anneal's own commands, as the cluster's administrator."""
        env = self.env | {"HOME": str(self.directory), "ANNEAL_ENDPOINTS": self.endpoints()}
        done = subprocess.run(
            [self.anneal, *arguments],
            cwd=self.directory,
            env=env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )
        if check and done.returncode != 0:
            raise OSError(f"anneal {' '.join(arguments)}: {done.stderr}")
        return done

    def query(self, *arguments: str) -> Any:
        return json.loads(self.run(*arguments, "-o", "json").stdout)

    def stack(self, key: str) -> str:
        """Returns the name of the stack that stands for the state with this key."""
        stacks = self.query("stack", "list")
        return next(it["name"] for it in stacks if f"tf-backend=s3:{BUCKET}/{key}" in it["tags"])

    def executing_host(self) -> str:
        """Returns the host of the only running action."""

        def busy_hosts() -> list[str]:
            return [engine["host_id"] for engine in self.query("engine", "list") if engine["in_flight"]]

        [host] = eventually("an engine reports the action", busy_hosts)
        return host

    def lose(self, host: str) -> Member:
        """Kills all processes of a host. Only its log and its data directory remain, for the search."""
        member = self.hosts.pop(host)
        member.process.kill()
        member.process.wait()
        wait_until(lambda: not is_listening(member.address), f"{host} to die")
        (member.directory / "data").rename(self.directory / f"{host}-data")
        shutil.rmtree(member.directory, ignore_errors=True)
        return member

    def replace(self, lost: Member) -> None:
        self.start(f"{lost.directory.name}-new")
        self.run("cluster", "replace", lost.address)
