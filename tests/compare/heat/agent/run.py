"""Runs software deployments with the real guest agent against a temporary Anneal member.

One stack has a server for each `software_config_transport`, and a deployment on that server for each
`signal_transport`. The servers are `OS::Heat::DeployedServer` resources. If OS_CLOUD names an
administrator in clouds.yaml, a second stack uses Nova servers, and each agent is configured from the
user data that Nova has stored. The agents always run on this machine, and contact only the member.
"""

import argparse
import contextlib
import json
import os
import secrets
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import openstack
import requests
from guest import Guest, config_in_user_data

TIMEOUT_SECONDS = 300
CONFIG_TRANSPORTS = ["POLL_SERVER_CFN", "POLL_SERVER_HEAT", "POLL_TEMP_URL", "ZAQAR_MESSAGE"]
SIGNALS = ["CFN_SIGNAL", "TEMP_URL_SIGNAL", "HEAT_SIGNAL", "ZAQAR_SIGNAL"]
ACTIONS = ["CREATE", "UPDATE", "SUSPEND", "RESUME", "DELETE"]
SCRIPT = """#!/bin/sh
echo "$label $deploy_action" >>"$ACTION_LOG"
printf '%s' "$word" >"$heat_outputs_path.result"
"""
IGNITION = '{"ignition": {"version": "3.0.0"}}'


def resource(kind: str, **properties: Any) -> dict[str, Any]:
    return {"type": f"OS::{kind}", "properties": properties}


def template(server: dict[str, Any], word: str) -> dict[str, Any]:
    variables = {"inputs": [{"name": "word"}], "outputs": [{"name": "result"}]}
    component = [{"tool": "script", "config": SCRIPT, "actions": ACTIONS}]
    resources = {
        "script": resource("Heat::SoftwareConfig", group="script", config=SCRIPT, **variables),
        "component": resource("Heat::SoftwareComponent", configs=component, **variables),
    }
    for transport in CONFIG_TRANSPORTS:
        properties = {**server["properties"], "software_config_transport": transport}
        if "image" in properties and transport == "POLL_TEMP_URL":
            properties["user_data"] = IGNITION
        resources[transport] = {**server, "properties": properties}
        for signal in [*SIGNALS, "NO_SIGNAL"]:
            resources[f"{transport}-{signal}"] = resource(
                "Heat::SoftwareDeployment",
                server={"get_resource": transport},
                config={"get_resource": "component" if signal == "HEAT_SIGNAL" else "script"},
                input_values={"label": signal, "word": word},
                signal_transport=signal,
                # No later action waits for a config that sends no signal.
                actions=ACTIONS[:2] if signal == "NO_SIGNAL" else ACTIONS,
            )
    names = [f"{transport}-{signal}" for transport in CONFIG_TRANSPORTS for signal in SIGNALS]
    results = [{"get_attr": [name, "result"]} for name in names]
    return {
        "heat_template_version": "2021-04-16",
        "resources": resources,
        "outputs": {"results": {"value": results}},
    }


def waiting(condition: str) -> Iterator[None]:
    """Yields until the caller stops iterating, or fails after the timeout."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        yield
        time.sleep(0.5)
    raise TimeoutError(f"timed out waiting until {condition}")


@contextlib.contextmanager
def member(binary: str, directory: Path) -> Iterator[str]:
    """Starts a member, and yields its base URL."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
    command = [binary, "serve", "--data-dir", str(directory / "member"), "--listen", address]
    with (directory / "member.log").open("w") as log:
        process = subprocess.Popen(command, stderr=log)
    try:
        for _ in waiting("the member serves"):
            with contextlib.suppress(requests.ConnectionError):
                if requests.get(f"http://{address}/v1/default/stacks", timeout=30).ok:
                    break
        yield f"http://{address}"
    finally:
        process.terminate()
        process.wait()


class Stack:
    """A stack under test, and the agents of its servers."""

    def __init__(self, base: str, server: dict[str, Any]) -> None:
        self.base = base
        self.server = server
        self.guests: list[Guest] = []
        name = f"agent-{secrets.token_hex(4)}"
        self.url = f"{base}/v1/default/stacks"
        created = self.call("POST", "", stack_name=name, template=template(server, "first"))
        self.url += f"/{name}/{created['stack']['id']}"

    def call(self, method: str, path: str, **body: Any) -> Any:
        response = requests.request(method, self.url + path, json=body or None, timeout=60)
        if not response.ok:
            raise RuntimeError(f"{method} {path}: {response.text}")
        with contextlib.suppress(json.JSONDecodeError):
            return response.json()
        return None

    def metadata_url(self, name: str, cloud: Any) -> str:
        """Returns the URL that the server's agent is configured to poll."""
        for _ in waiting(f"{name} exists"):
            server = self.call("GET", f"/resources/{name}")["resource"]
            if server["resource_status"] == "CREATE_COMPLETE":
                break
        if cloud is None:
            config = server["attributes"]["os_collect_config"]
        else:
            user_data = cloud.compute.get_server(server["physical_resource_id"]).user_data
            config = config_in_user_data(user_data)
        url: str = config["request"]["metadata_url"]
        assert "request" in config["collectors"] and url.startswith(f"{self.base}/"), config
        return url

    def run_agents(self, action: str, word: str | None = None) -> None:
        """Runs the agents until `action` completes, and checks that each config ran once."""
        for _ in waiting(f"{action} completes"):
            stack = self.call("GET", "")["stack"]
            assert "FAILED" not in stack["stack_status"], stack["stack_status_reason"]
            if stack["stack_status"] == f"{action}_COMPLETE":
                break
            for guest in self.guests:
                guest.poll()
        signals = [*SIGNALS, "NO_SIGNAL"] if action in ACTIONS[:2] else SIGNALS
        for guest in self.guests:
            ran = guest.take_actions()
            assert ran == sorted(f"{signal} {action}" for signal in signals), ran
        if word is not None:
            results = stack["outputs"][0]["output_value"]
            assert results == [word] * len(CONFIG_TRANSPORTS) * len(SIGNALS), results
        print(f"ok: {self.server['type']} {action}", flush=True)


def check(stack: Stack, cloud: Any, directory: Path, heat_agents: Path) -> None:
    try:
        for name in CONFIG_TRANSPORTS:
            stack.guests.append(Guest(directory / name, heat_agents, stack.metadata_url(name, cloud)))
        stack.run_agents("CREATE", "first")
        stack.call("PUT", "", template=template(stack.server, "second"))
        stack.run_agents("UPDATE", "second")
        for action in "SUSPEND", "RESUME":
            stack.call("POST", "/actions", **{action.lower(): None})
            stack.run_agents(action, "second")
        stack.call("DELETE", "")
        stack.run_agents("DELETE")
    finally:
        # After a failure, the stack's deletion would wait for agents that no longer run.
        if cloud is not None:
            for server in cloud.compute.servers(name=f"^{stack.url.split('/')[-2]}-"):
                cloud.compute.delete_server(server)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the anneal binary")
    parser.add_argument("--heat-agents", type=Path, required=True, help="the heat-agents source")
    parser.add_argument("--image", default="tiny")
    parser.add_argument("--flavor", default="m1.nano")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, member(options.binary, Path(name)) as base:
        stack = Stack(base, resource("Heat::DeployedServer"))
        check(stack, None, Path(name, "deployed"), options.heat_agents)
        if not os.environ.get("OS_CLOUD"):
            print("skipped: OS::Nova::Server, because OS_CLOUD is not set")
            return
        server = resource(
            "Nova::Server",
            image=options.image,
            flavor=options.flavor,
            networks=[{"allocate_network": "none"}],
            user_data_format="SOFTWARE_CONFIG",
        )
        check(Stack(base, server), openstack.connect(), Path(name, "nova"), options.heat_agents)


if __name__ == "__main__":
    main()
