"""Three members with TLS and an encryption key, and the teams that use them."""

import contextlib
import json
import os
import secrets
import shutil
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pipeline.members import Members
from support import run
from wrappers.lab import COMMAND_SECONDS, MAX_SHOWN_CHARACTERS, CheckFailed

CONFIGURATIONS = Path(__file__).with_name("configurations")
PHASES = ("plan", "apply", "check")


def subject(namespace: str, stack: str, phase: str) -> str:
    return f"namespace:{namespace}:stack:{stack}:phase:{phase}"


@dataclass
class Programs:
    anneal: Path
    tools: Path
    moto: Path


class SecureMembers(Members):
    def __init__(self, directory: Path, programs: Programs, tls: Path, env: dict[str, str]) -> None:
        self.flags = (
            f"--tls-cert={tls}/127.0.0.1.crt",
            f"--tls-key={tls}/127.0.0.1.key",
            f"--encryption-key-file={tls}/encryption.key",
        )
        visible = [programs.tools, tls, Path(env["TF_CLI_CONFIG_FILE"])]
        admin = {"ANNEAL_TLS_CERT": f"{tls}/admin.crt", "ANNEAL_TLS_KEY": f"{tls}/admin.key"}
        super().__init__(directory, programs.anneal, visible, directory.parent, env | admin)


class SecureCluster:
    def __init__(self, directory: Path, programs: Programs, cleanup: contextlib.ExitStack) -> None:
        directory.mkdir()
        self.directory = directory
        self.programs = programs
        self.cleanup = cleanup
        self.tls = directory / "tls"
        self.ca = self.tls / "ca.crt"
        for arguments in (["ca"], ["member", "127.0.0.1"], ["client", "admin", "--role=admin"]):
            run(programs.anneal, "tls", *arguments, f"--dir={self.tls}")
        (self.tls / "encryption.key").touch(0o600)
        (self.tls / "encryption.key").write_text(secrets.token_hex(32))
        self.env = os.environ | {"ANNEAL_TLS_CA": str(self.ca)}
        self.members = SecureMembers(directory / "hosts", programs, self.tls, self.env)
        for host in self.members.hosts.values():
            cleanup.enter_context(host.process)
            cleanup.callback(host.process.kill)

    def member_url(self) -> str:
        return f"https://{self.members.hosts['host-0'].address}"

    def issuer(self, *arguments: str) -> Any:
        return self.members.query("cluster", "issuer", *arguments)

    def active_key(self) -> str:
        [key] = [it["id"] for it in self.issuer("show")["keys"] if it["state"] == "active"]
        return str(key)


class Team:
    """A restricted namespace. Its commands run with the token of an operator or an administrator of that namespace."""

    def __init__(self, cluster: SecureCluster, namespace: str, *policy: str) -> None:
        self.cluster = cluster
        self.namespace = namespace
        self.directory = cluster.directory / namespace
        self.directory.mkdir()
        cluster.members.run("namespace", "set", namespace, "--preset=restricted", *policy)
        self.tokens = {role: self.create_token(role) for role in ("operator", "admin")}

    def create_token(self, role: str) -> str:
        flags = (f"--role={role}", f"--namespace={self.namespace}")
        return self.cluster.members.run("token", "create", f"{self.namespace}-{role}", *flags).stdout.strip()

    def add(self, stack: str, *files: str) -> Path:
        """Copies the directory `stack`, and further files, from `configurations`."""
        checkout = self.directory / stack
        shutil.copytree(CONFIGURATIONS / stack, checkout)
        for name in files:
            shutil.copy(CONFIGURATIONS / name, checkout)
        return checkout

    def set_rule(self, name: str, *flags: str) -> None:
        self.run("namespace", "credentials", "set", self.namespace, name, *flags, role="admin")

    def run(self, *arguments: str, code: int = 0, role: str = "operator", env: Mapping[str, str] | None = None) -> str:
        """Runs a command that must exit with `code`. Returns its standard output, and also its errors if it failed."""
        settings = {
            "HOME": str(self.directory),
            "ANNEAL_ENDPOINTS": self.cluster.members.endpoints(),
            "ANNEAL_NAMESPACE": self.namespace,
            "ANNEAL_TOKEN": self.tokens[role],
        }
        done = subprocess.run(
            [self.cluster.programs.anneal, *arguments],
            cwd=self.directory,
            env={**self.cluster.env, **settings, **(env or {})},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS,
            check=False,
        )
        title = f"{self.namespace}$ anneal {' '.join(arguments)}: exit code {done.returncode}"
        output = done.stdout + done.stderr
        with (self.cluster.directory / "commands.log").open("a") as log:
            print(title, output, sep="\n", file=log)
        if done.returncode != code:
            raise CheckFailed(f"{title}, expected {code}\n{output[-MAX_SHOWN_CHARACTERS:]}")
        return output if code else done.stdout

    def query(self, *arguments: str) -> Any:
        return json.loads(self.run(*arguments, "--output=json"))
