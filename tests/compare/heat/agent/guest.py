"""Runs the real guest agent in a directory that takes the place of a server's file system."""

import base64
import email
import json
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any
from urllib.parse import unquote

BIN = Path(sys.executable).parent
INIT_DATA = "/var/lib/heat-cfntools/cfn-init-data"
EXTRACT = "import json, sys; print(json.dumps(json.load(open(sys.argv[1]))['deployments']))"


def config_in_user_data(encoded: str) -> Any:
    """Returns the agent's settings that cloud-init or Ignition would write at the first boot."""
    text = base64.b64decode(encoded).decode()
    if text.startswith("{"):
        files = {file["path"]: file for file in json.loads(text)["storage"]["files"]}
        content = unquote(files[INIT_DATA]["contents"]["source"].removeprefix("data:,"))
    else:
        parts = email.message_from_string(text).walk()
        hook = next(part for part in parts if part.get_content_subtype() == "cloud-boothook")
        script = hook.get_payload(decode=True)
        assert isinstance(script, bytes)
        content = next(line for line in script.decode().splitlines() if line.startswith("{"))
    return json.loads(content)["os-collect-config"]


class Guest:
    """The agent of one server: os-collect-config, heat-config and its script hook."""

    def __init__(self, root: Path, heat_agents: Path, metadata_url: str) -> None:
        self.root = root
        self.metadata_url = metadata_url
        self.log = root / "actions"
        (root / "hooks").mkdir(parents=True)
        for name, source in {
            "hooks/script": "heat-config-script/install.d/hook-script.py",
            "notify": "heat-config/bin/heat-config-notify",
            "heat-config": "heat-config/os-refresh-config/configure.d/55-heat-config",
        }.items():
            command = shlex.join([sys.executable, str(heat_agents / source)])
            (root / name).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
            (root / name).chmod(0o755)
        (root / "empty.conf").touch()

    def poll(self) -> None:
        """Fetches the metadata once, and runs the configs that have not run yet."""
        root = self.root
        # Images use os-apply-config for the first step, which writes to /var/log when run as root.
        extract = [sys.executable, "-c", EXTRACT, str(root / "cache/request.json")]
        command = f"{shlex.join(extract)} >configs.json && ./heat-config"
        # Only the `request` collector may run: the default list queries the EC2 metadata address.
        collect = [str(BIN / "os-collect-config"), "request", "--one-time", "--command", command]
        collect += ["--config-file", str(root / "empty.conf")]
        collect += ["--request-metadata-url", self.metadata_url]
        collect += ["--cachedir", str(root / "cache"), "--backup-cachedir", str(root / "backup")]
        variables = {
            "PATH": "/usr/bin:/bin",
            "HOME": str(root),
            "ACTION_LOG": str(self.log),
            "HEAT_CONFIG_HOOKS": str(root / "hooks"),
            "HEAT_CONFIG_NOTIFY": str(root / "notify"),
            "HEAT_CONFIG_DEPLOYED": str(root / "deployed"),
            "HEAT_CONFIG_DEPLOYED_OLD": str(root / "deployed"),
            "HEAT_SHELL_CONFIG": str(root / "configs.json"),
            "HEAT_SCRIPT_WORKING": str(root / "scripts"),
            "HEAT_SCRIPT_OUTPUTS": str(root / "outputs"),
        }
        result = subprocess.run(
            collect, cwd=root, env=variables, capture_output=True, text=True, check=False
        )
        if result.returncode != 0:
            raise RuntimeError(f"the agent failed:\n{result.stdout}{result.stderr}")

    def take_actions(self) -> list[str]:
        """Returns the lines that configs have logged since the previous call, in sorted order."""
        lines = self.log.read_text().splitlines() if self.log.exists() else []
        self.log.unlink(missing_ok=True)
        return sorted(lines)
