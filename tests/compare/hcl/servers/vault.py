"""A Vault server in development mode, whose state is read from its API."""

import contextlib
import json
import urllib.request
from http import HTTPStatus
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

from daemon import daemon
from wrappers.lab import WAIT_SECONDS, free_address

ROOT_TOKEN = "dummy-root-token"
BUILT_IN_POLICIES = ("default", "default-ceiling", "root")


class Vault:
    def __init__(self, directory: Path, cleanup: contextlib.ExitStack) -> None:
        directory.mkdir()
        address = free_address()
        self.url = f"http://{address}"
        self.audit_log = directory / "audit.log"
        flags = ["-dev", "-dev-no-store-token", f"-dev-root-token-id={ROOT_TOKEN}", f"-dev-listen-address={address}"]
        cleanup.enter_context(daemon(["vault", "server", *flags], directory, self.is_ready))
        self.request("POST", "sys/audit/file", {"type": "file", "options": {"file_path": str(self.audit_log)}})

    def is_ready(self) -> bool:
        """The server's last step is to mount `secret/`, which then upgrades its storage."""
        try:
            return bool(self.read("secret/config"))
        except OSError:
            return False

    def request(self, method: str, path: str, body: dict[str, Any] | None = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{self.url}/v1/{path}", data, {"X-Vault-Token": ROOT_TOKEN}, method=method)
        with urllib.request.urlopen(request, timeout=WAIT_SECONDS) as response:
            return json.loads(response.read() or "{}")

    def read(self, path: str) -> dict[str, Any]:
        """Returns the data at a path, which is empty if the path does not exist."""
        try:
            return dict(self.request("GET", path)["data"])
        except HTTPError as error:
            if error.code != HTTPStatus.NOT_FOUND:
                raise
            return {}

    def names(self, path: str) -> list[str]:
        return list(self.read(f"{path}?list=true").get("keys", []))

    def policies(self) -> dict[str, str]:
        names = [name for name in self.names("sys/policies/acl") if name not in BUILT_IN_POLICIES]
        return {name: self.read(f"sys/policies/acl/{name}")["policy"] for name in names}

    def secrets(self) -> dict[str, object]:
        """Returns the newest version of each secret, unless that version is deleted."""
        mounts = [path for path, mount in self.read("sys/mounts").items() if mount["type"] == "kv"]
        found = {
            mount + name: self.read(f"{mount}data/{name}").get("data")
            for mount in mounts
            for name in self.names(f"{mount}metadata")
        }
        return {path: data for path, data in found.items() if data}

    def roles(self) -> dict[str, list[str]]:
        """Returns the policies of each AppRole."""
        names = self.names("auth/approle/role")
        return {name: sorted(self.read(f"auth/approle/role/{name}")["token_policies"]) for name in names}

    def locked_users(self) -> int:
        return int(self.read("sys/locked-users")["total"])

    def responses(self, path: str) -> list[dict[str, Any]]:
        """Returns the audit log's entry for each answered request to a path."""
        # The server may still be writing the last line.
        entries = [json.loads(line) for line in self.audit_log.read_text().split("\n")[:-1]]
        return [it for it in entries if it["type"] == "response" and it["request"].get("path") == path]

    def refused_logins(self, user: str) -> int:
        logins = self.responses(f"auth/userpass/login/{user}")
        return sum(not it.get("response", {}).get("auth") for it in logins)

    def state(self) -> dict[str, Any]:
        mounts = self.read("sys/mounts") | {f"auth/{path}": it for path, it in self.read("sys/auth").items()}
        return {
            "mounts": {path: [it["type"], it["description"], it["options"]] for path, it in mounts.items()},
            "policies": self.policies(),
            "secrets": self.secrets(),
            "roles": self.roles(),
            "locked_users": self.locked_users(),
        }
