"""A CI job, with its own credentials, home directory and checkout."""

import contextlib
import hashlib
import json
import os
import shlex
import signal
import subprocess
import zipfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from cloud import Login
from side import Side
from support import TIMEOUT_SECONDS, run
from wrappers.lab import CheckFailed, wait_until

# All that the pipeline sets for Anneal, apart from the cluster's address. No step changes these.
ANNEAL_SETTINGS = {
    "ANNEAL_PASS_ENV": "AWS_*,KUBE_*,CI_*",
    "ANNEAL_PASS_FILE": "~/.kube,~/.ssh,{runner_temp}",
    "ANNEAL_CLEAN_WORKDIR": "true",
}
PUBLIC_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGRlcGxveS1rZXktb2YtdGhlLXBpcGVsaW5lLTAx deploy\n"
# Anneal returns the files of `local_file`, `local_sensitive_file` and `archive_file`, but not a build's scratch
# directory. That difference counts once, in the step whose job reads a file from there.
UNCOMPARED_DIRECTORIES = (".terraform/", "build/")
MAX_SHOWN_CHARACTERS = 1500


@dataclass
class Command:
    line: str
    process: subprocess.Popen[bytes]
    stdout: Path
    stderr: Path

    def output(self) -> str:
        return self.stdout.read_text() + self.stderr.read_text()

    def wait_until(self, condition: Callable[[], object], subject: str) -> None:
        """Waits for something that must happen while the command runs."""
        wait_until(lambda: self.process.poll() is not None or condition(), subject)
        if not condition():
            raise self.failure(f"exited with {self.process.returncode} before {subject}")

    def finish(self, code: int = 0) -> str:
        """Waits for the exit code `code`, and returns the standard output."""
        try:
            self.process.wait(TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            raise self.failure(f"still ran after {TIMEOUT_SECONDS} s") from None
        if self.process.returncode != code:
            raise self.failure(f"exited with {self.process.returncode} instead of {code}")
        return self.stdout.read_text()

    def kill(self) -> None:
        if self.process.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()

    def failure(self, problem: str) -> CheckFailed:
        return CheckFailed(f"`{self.line}` {problem}:\n{self.output()[-MAX_SHOWN_CHARACTERS:].strip()}")


class Job:
    def __init__(self, side: Side, name: str, login: Login, root: str, note: Callable[[str, object], None]) -> None:
        """`root` is the configuration's path in the repository. `note` records a value to compare."""
        self.side, self.name, self.login, self.note = side, name, login, note
        self.runner = side.directory / "runners" / name
        self.home, self.temp, self.checkout = self.runner / "home", self.runner / "temp", self.runner / "checkout"
        self.directory = self.checkout / root
        self.commands: list[Command] = []
        self.env = side.env | {"HOME": str(self.home), "CI_JOB_NAME": name, "TF_VAR_namespace": login.account}
        if side.members:
            self.env["ANNEAL_ENDPOINTS"] = side.members.endpoints()
            self.env |= {name: value.format(runner_temp=self.temp) for name, value in ANNEAL_SETTINGS.items()}
        self.write_credentials()

    def write_credentials(self) -> None:
        cloud, token = self.side.cloud, self.login.token
        # The rest of a JWT is not secret.
        self.side.credentials.append(token.rpartition(".")[2])
        kubeconfig = json.dumps(cloud.kubeconfig(self.login))
        for path, content in {
            self.home / ".kube/config": kubeconfig,
            self.home / ".ssh/id_ed25519": self.side.new_secret(),
            self.home / ".ssh/id_ed25519.pub": PUBLIC_KEY,
            self.temp / "kubeconfig": kubeconfig,
            self.temp / "token": token,
        }.items():
            path.parent.mkdir(parents=True, exist_ok=True)
            path.touch(0o600)
            path.write_text(content)
        self.env |= {
            "AWS_SECRET_ACCESS_KEY": self.side.new_secret(),
            "AWS_SESSION_TOKEN": self.side.new_secret(),
            "KUBE_HOST": cloud.url,
            "KUBE_CLUSTER_CA_CERT_DATA": cloud.certificate.read_text(),
            "KUBE_TOKEN": token,
        }

    def start(self, line: str) -> Command:
        log = self.side.directory / "logs" / f"{self.name}.{len(self.commands)}"
        stdout, stderr = Path(f"{log}.out"), Path(f"{log}.err")
        with stdout.open("w") as out, stderr.open("w") as err:
            process = subprocess.Popen(
                shlex.split(line),
                cwd=self.directory,
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=err,
                start_new_session=True,
            )
        self.commands.append(Command(line, process, stdout, stderr))
        return self.commands[-1]

    def run(self, line: str, code: int = 0) -> str:
        """Runs a command that must exit with `code` on both sides."""
        return self.start(line).finish(code)

    def read(self, line: str) -> None:
        """Runs a command whose output is meant for programs, and so must be the same."""
        self.note(line, self.run(line).strip())

    def apply(self, flags: str = "") -> None:
        self.run(f"tofu apply -auto-approve {flags}")
        self.note("outputs", json.loads(self.run("tofu output -json")))

    def expect_no_changes(self) -> None:
        self.run("tofu plan -detailed-exitcode")

    def save_plan(self, flags: str = "") -> Path:
        """Saves a plan with changes as an artifact for later jobs, and records the plan's actions."""
        plan = self.side.directory / "artifacts" / f"{self.name}.tfplan"
        self.run(f"tofu plan -detailed-exitcode -out={plan} {flags}", code=2)
        changes = json.loads(self.run(f"tofu show -json {plan}")).get("resource_changes", [])
        self.note("planned actions", {change["address"]: change["change"]["actions"] for change in changes})
        return plan

    def changed_files(self) -> dict[str, object]:
        """Describes the files in which the checkout differs from its commit."""
        excluded = [f"--exclude={name}" for name in UNCOMPARED_DIRECTORIES]
        listed = run("git", "-C", self.checkout, "ls-files", "-z", "--others", "--modified", *excluded)
        return {name: describe(self.checkout / name) for name in listed.split("\0") if name}


def describe(path: Path) -> object:
    if not path.exists():
        return "deleted"
    content: object = hashlib.sha256(path.read_bytes()).hexdigest()[:16]
    if zipfile.is_zipfile(path):
        with zipfile.ZipFile(path) as archive:
            content = [content, *archive.namelist()]
    return {"mode": oct(path.stat().st_mode & 0o777), "content": content}
