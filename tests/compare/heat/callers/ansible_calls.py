"""Runs a playbook with Ansible's `openstack.cloud.stack` and `stack_info` modules."""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import openstack
from results import normalize, stack_name, write_files


def tasks(directory: Path, name: str) -> dict[str, tuple[str, dict[str, Any]]]:
    present = {
        "name": name,
        "template": str(directory / "stack.yaml"),
        "environment": [str(directory / "environment.yaml")],
        "tags": "a,b",
    }
    failing = {"name": name, "template": str(directory / "failing.yaml")}
    absent = {"name": name, "state": "absent"}
    return {
        "create": ("stack", present),
        "repeat": ("stack", present),
        "update": ("stack", {**present, "parameters": {"greeting": "hi"}, "rollback": True}),
        "info": ("stack_info", {"name": name}),
        "info_by_status": ("stack_info", {"name": name, "status": "FAILED"}),
        "info_by_owner": ("stack_info", {"owner": name}),
        "delete": ("stack", absent),
        "delete_again": ("stack", absent),
        "create_failing": ("stack", failing),
        "delete_failed": ("stack", absent),
    }


def run(endpoint: str) -> dict[str, Any]:
    config = openstack.connect().config
    cloud = {
        "auth": config.get_auth_args(),
        "region_name": config.get_region_name(),
        "orchestration_endpoint_override": endpoint,
    }
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        write_files(directory)
        steps = tasks(directory, stack_name())
        play: list[dict[str, Any]] = [
            {"name": label, f"openstack.cloud.{module}": {"cloud": cloud, **args}, "register": label}
            for label, (module, args) in steps.items()
        ]
        registered = "{{ {" + ", ".join(f"'{it}': {it}" for it in steps) + "} | to_json }}"
        play.append({"copy": {"content": registered, "dest": str(directory / "results.json")}})
        playbook = directory / "playbook.yaml"
        # The collection reads `openstack.version`, which current SDKs no longer import themselves.
        (directory / "sitecustomize.py").write_text("import openstack.version\n")
        options = {
            "hosts": "localhost",
            "gather_facts": False,
            "ignore_errors": True,
            "environment": {"PYTHONPATH": temporary},
        }
        playbook.write_text(json.dumps([{**options, "tasks": play}]))
        command = [sys.executable, "-m", "ansible", "playbook", str(playbook)]
        variables = {**os.environ, "ANSIBLE_HOME": temporary, "ANSIBLE_PIPELINING": "1"}
        subprocess.run(command, env=variables, stdin=subprocess.DEVNULL, check=True)
        results: dict[str, Any] = normalize(json.loads((directory / "results.json").read_text()))
    assert not results["create"]["failed"], results["create"]
    return results
