"""A run of one scenario with one tool: its servers, its configuration, and the results of its commands."""

import contextlib
import functools
import json
import os
import re
import shutil
import subprocess
import textwrap
from collections.abc import Callable
from pathlib import Path

import postgres
import vault
from kubernetes import Cluster, Namespace
from member import STACK, Member
from pipeline.members import Members
from support import TIMEOUT_SECONDS
from wrappers.lab import CheckFailed

CONFIGURATIONS = Path(__file__).with_name("configurations")
SHOWN_LINES = 15
# The exit code of a failed apply. Anneal's own commands have a separate code for a failed stack.
TOFU_FAILURE = 1
ANNEAL_FAILURE = 3


class Shared:
    """Servers and files that are too slow to make for each trial. Each is made on first use."""

    def __init__(self, directory: Path, tools: Path) -> None:
        self.directory = directory
        self.tools = tools

    @functools.cached_property
    def cluster(self) -> Cluster:
        return Cluster(self.directory / "cluster")

    @functools.cached_property
    def postgres_data(self) -> Path:
        data = self.directory / "initdb"
        postgres.initialize(data)
        return data


class Trial:
    def __init__(self, directory: Path, shared: Shared, member: Member | None, cleanup: contextlib.ExitStack) -> None:
        self.directory = directory
        self.shared = shared
        # `None` with OpenTofu.
        self.member = member
        self.endpoints = member.address if member else ""
        self.env = dict(os.environ)
        self.cleanup = cleanup
        self.confirmation = "--yes" if member else "-auto-approve"
        self.failure = ANNEAL_FAILURE if member else TOFU_FAILURE
        self.checkout = directory / STACK
        self.checkout.mkdir()
        self.variables: dict[str, object] = {}
        self.readers: dict[str, Callable[[], object]] = {}
        # The comparison requires these to be equal for both tools.
        self.results: dict[str, object] = {}
        self.is_initialized = False

    # Each server comes with a provider block, and with values for its variables.

    def start_postgres(self) -> postgres.Postgres:
        data = shutil.copytree(self.shared.postgres_data, self.directory / "postgres")
        server = postgres.Postgres(data, self.cleanup)
        self.readers["PostgreSQL"] = server.state
        self.add("postgresql.tf")
        self.variables.update(port=server.port, username=postgres.ADMIN, password=postgres.ADMIN_PASSWORD)
        return server

    def start_vault(self) -> vault.Vault:
        server = vault.Vault(self.directory / "vault", self.cleanup)
        self.readers["Vault"] = server.state
        self.add("vault.tf")
        self.variables.update(vault_address=server.url, vault_token=vault.ROOT_TOKEN)
        return server

    def start_kubernetes(self) -> Namespace:
        cluster = self.shared.cluster
        namespace = Namespace(cluster)
        self.readers["Kubernetes"] = namespace.state
        self.add("cluster.tf")
        self.variables.update(host=cluster.url, token=cluster.token, namespace=namespace.name)
        self.variables.update(certificate=cluster.certificate.read_text())
        return namespace

    def start_hosts(self, *visible: Path) -> Members:
        """Directs Anneal's commands to three members on separate hosts, which can also read the files `visible`."""
        assert self.member
        paths = [self.shared.tools, Path(self.env["TF_CLI_CONFIG_FILE"]), *visible]
        members = Members(self.directory / "hosts", self.member.anneal, paths, self.shared.directory, self.env)
        for host in members.hosts.values():
            self.cleanup.enter_context(host.process)
            self.cleanup.callback(host.process.kill)
        self.endpoints = members.endpoints()
        return members

    def add(self, *names: str) -> None:
        """Copies files or directories from `configurations`."""
        for name in names:
            copy = shutil.copytree if (CONFIGURATIONS / name).is_dir() else shutil.copy
            copy(CONFIGURATIONS / name, self.checkout / name)

    def write(self, name: str, text: str) -> None:
        (self.checkout / name).write_text(textwrap.dedent(text))

    def edit(self, name: str, old: str, new: str) -> None:
        path = self.checkout / name
        text = path.read_text()
        assert old in text, f"{name} does not contain {old!r}"
        path.write_text(text.replace(old, new))

    def require_providers(self) -> None:
        """conda-forge installs every provider under this prefix, including cyrilgdn/postgresql."""
        text = "".join(path.read_text() for path in self.checkout.glob("*.tf"))
        names = re.findall(r'^provider "(\w+)"', text, re.MULTILINE)
        sources = {name: {"source": f"registry.terraform.io/hashicorp/{name}"} for name in names}
        self.write("versions.tf.json", json.dumps({"terraform": {"required_providers": sources}}))

    def run(self, *arguments: str, codes: tuple[int, ...] = (0,)) -> None:
        """Runs a command of the tool, which must exit with one of `codes`."""
        self.write("terraform.tfvars.json", json.dumps(self.variables))
        if not self.is_initialized:
            self.is_initialized = True
            self.require_providers()
            self.run("init")
        env = self.env | {"HOME": str(self.directory)}
        command = ["tofu", *arguments, "-no-color"]
        if self.member:
            env["ANNEAL_ENDPOINTS"] = self.endpoints
            command = [str(self.member.anneal), *arguments]
        done = subprocess.run(
            command,
            cwd=self.checkout,
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )
        summary = f"`{' '.join(arguments)}` exited with {done.returncode}"
        with (self.directory / "commands.log").open("a") as log:
            log.write(f"=== {summary}\n{done.stdout}\n")
        if done.returncode not in codes:
            raise CheckFailed("\n".join([f"{summary}:", *done.stdout.splitlines()[-SHOWN_LINES:]]))

    def record(self, step: str) -> None:
        """Adds the current state of the servers to the results."""
        self.results[f"step {len(self.results) + 1}, {step}"] = {name: read() for name, read in self.readers.items()}

    def apply(self, *flags: str, fails: bool = False, options: tuple[str, ...] = ()) -> None:
        """Applies with `flags`. Only Anneal gets the stack `options`."""
        if self.member:
            flags += options
        self.run("apply", self.confirmation, *flags, codes=(self.failure if fails else 0,))
        self.record("apply")

    def apply_twice(self) -> None:
        """Compares only the second apply, for changes whose first result depends on a race in OpenTofu."""
        self.run("apply", self.confirmation, codes=(0, self.failure))
        self.apply()

    def plan(self, has_changes: bool) -> None:
        self.run("plan", "--detailed-exitcode", codes=(2 if has_changes else 0,))
        self.record("plan")

    def destroy(self) -> None:
        self.run("destroy", self.confirmation)
        self.record("destroy")
