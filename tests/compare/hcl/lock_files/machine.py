"""A machine on which one of the two tools initializes directories."""

import os
import re
import subprocess
from pathlib import Path

from publisher import OPENTOFU, TERRAFORM, Publisher

LOCK_FILE = ".terraform.lock.hcl"
ENTRY = re.compile(r'^provider "([^"]+)" \{\n(.*?)^\}', re.MULTILINE | re.DOTALL)
COMMAND_SECONDS = 120


class Unexpected(Exception):
    """A command or a lock file contradicts the scenario."""


def entries(lock_file: Path) -> dict[str, dict[str, object]]:
    """Returns the version, the constraints and the hashes of each provider."""
    text = lock_file.read_text() if lock_file.exists() else ""
    return {
        address: {
            **dict(re.findall(r'^  (version|constraints) *= "(.*)"$', body, re.MULTILINE)),
            "hashes": re.findall(r'^    "(.*)",$', body, re.MULTILINE),
        }
        for address, body in ENTRY.findall(text)
    }


class Machine:
    def __init__(self, root: Path, tool: list[str], publisher: Publisher) -> None:
        self.root = root
        self.tool = tool
        self.url = publisher.url
        self.home = root / "home"
        self.cache = root / "cache"
        self.mirror = root / "mirror"
        self.directory = root
        self.results: dict[str, object] = {}
        for directory in (self.home, self.cache, self.mirror):
            directory.mkdir(parents=True)
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(self.home),
            "XDG_DATA_DIRS": str(self.home),
            "ANNEAL_HOST_DIR": str(root / "host"),
            "SSL_CERT_FILE": str(publisher.certificate),
            "CHECKPOINT_DISABLE": "1",
            "NO_COLOR": "1",
        }
        self.configure()

    def configure(self, *methods: str, settings: str = "") -> None:
        """Writes the CLI configuration, in which both public registries are always on loopback."""
        blocks = [settings]
        for host in (OPENTOFU, TERRAFORM):
            blocks.append(f'host "{host}" {{\n  services = {{ "providers.v1" = "{self.url}/{host}/" }}\n}}')
        if methods:
            blocks.append("\n".join(["provider_installation {", *methods, "}"]))
        (self.home / ".tofurc").write_text("\n".join(blocks) + "\n")

    def use_cache(self) -> None:
        self.environment["TF_PLUGIN_CACHE_DIR"] = str(self.cache)

    def filesystem_mirror(self, arguments: str = "") -> str:
        return f'filesystem_mirror {{\n  path = "{self.mirror}"\n  {arguments}\n}}'

    def network_mirror(self, name: str) -> str:
        return f'network_mirror {{\n  url = "{self.url}/{name}/"\n}}'

    def enter(self, name: str, constraint: str = ">= 1.0", host: str | None = None) -> None:
        """Switches to the root module `name`, and makes it require the provider."""
        self.directory = self.root / name
        self.directory.mkdir(exist_ok=True)
        source = f"{host}/acme/box" if host else "acme/box"
        requirement = f'box = {{ source = "{source}", version = "{constraint}" }}'
        (self.directory / "main.tf").write_text(f"terraform {{\n  required_providers {{\n    {requirement}\n  }}\n}}\n")

    def lock(self, version: str, *hashes: str) -> None:
        """Writes a lock file, as if it came from a repository."""
        listed = "".join(f'    "{it}",\n' for it in sorted(hashes))
        body = f'  version = "{version}"\n' + (f"  hashes = [\n{listed}  ]\n" if hashes else "")
        (self.directory / LOCK_FILE).write_text(f'provider "{OPENTOFU}/acme/box" {{\n{body}}}\n')

    def init(self, *flags: str, version: str | None) -> None:
        self.run("init", *flags, version=version)

    def run(self, *arguments: str, version: str | None) -> None:
        """Runs a command that must lock `version`, or must fail if that is `None`, and records the entries."""
        step = f"{len(self.results) + 1}. {self.directory.name}: {arguments[0]}"
        result = subprocess.run(
            [*self.tool, *arguments],
            cwd=self.directory,
            env=self.environment,
            check=False,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS,
        )
        if (result.returncode == 0) != (version is not None):
            raise Unexpected(f"step {step} exited with {result.returncode}\n{result.stdout}{result.stderr}")
        found = entries(self.directory / LOCK_FILE)
        locked = [entry["version"] for entry in found.values()]
        if version is not None and locked != [version]:
            raise Unexpected(f"step {step} locked {locked} instead of {version}")
        self.results[step] = found
