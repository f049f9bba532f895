#!/usr/bin/env python3
"""Moves live stacks from real Heat to Anneal and back, and checks that nothing is lost.

    OS_CLOUD=NAME tests/compare/heat/move.py --anneal target/debug/anneal [CASE...]

The cloud needs Heat with `enable_stack_abandon` and `enable_stack_adopt`, the image `tiny`, the
flavor `m1.nano`, and the networks `public` and `private`. Use a project that nobody else uses,
because the check compares all of the project's objects.
"""

import argparse
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import openstack
from heatclient import client as heatclient
from heatclient import exc
from heatclient.common import template_utils

HERE = Path(__file__).resolve().parent
EXAMPLES = HERE.parents[2] / "examples" / "openstack"
TIMEOUT_SECONDS = 900
# For each case: the template, a parameter change to make in Anneal, and one to make in Heat after
# the way back. Heat cannot adopt a scaling group or a chain, so `secrets` does not go back.
CASES: dict[str, tuple[Path, dict[str, Any], dict[str, Any] | None]] = {
    "secrets": (HERE / "move" / "secrets.yaml", {"release": "2"}, None),
    "shop": (HERE / "move" / "shop.yaml", {"workers": 3, "scaling": False}, {"release": "3"}),
    "web-server": (EXAMPLES / "web-server.yaml", {"flavor": "m1.tiny"}, {}),
    "moving-volume": (EXAMPLES / "moving-volume.yaml", {"at": "green"}, {"at": "blue"}),
    "three-tiers": (EXAMPLES / "three-tiers.yaml", {}, {}),
}
# The case that also starts in Anneal. Its servers have ports that the template does not declare.
ROUND_TRIP = "three-tiers"
# The signals that a guest would send: the waiting resource, the receiver and the payload.
SIGNALS = {
    "secrets": ("ready", "handle", {"status": "SUCCESS", "data": "up", "id": "a"}),
    "shop": ("database_setup", "database_setup", {"result": "ready", "deploy_status_code": 0}),
}
COLLECTIONS = {
    "compute": ["servers/detail", "os-keypairs"],
    "block-storage": ["volumes/detail"],
    "network": ["networks", "subnets", "ports", "routers", "floatingips", "security-groups"],
}
# The ownership tag itself, and the fields that change when a tag is written.
TAG_FIELDS = {"anneal", "updated", "updated_at", "revision_number"}


def until(what: str, condition: Callable[[], Any]) -> Any:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(1)
    return result


def without_tags(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: without_tags(it) for key, it in value.items() if key not in TAG_FIELDS}
    if isinstance(value, list):
        return sorted((without_tags(it) for it in value), key=json.dumps)
    if isinstance(value, str):
        return re.sub(r" ?\[anneal [^]]*\]$", "", value)
    return value


def finished(api: Any, name: str, expected: str) -> Any:
    """Waits until the stack's action ends in the status `expected`."""

    def poll() -> Any:
        stack = api.stacks.get(name, resolve_outputs=False)
        is_running = stack.stack_status.endswith("IN_PROGRESS")
        return None if is_running or stack.action != expected else stack

    stack = until(f"{expected} of {name}", poll)
    assert stack.status == "COMPLETE", f"{name}: {stack.stack_status_reason}"
    return stack


def outputs(api: Any, name: str) -> dict[str, Any]:
    values = {it["output_key"]: it["output_value"] for it in api.stacks.get(name).outputs}
    # The data of a wait condition is JSON text, whose spacing is not significant.
    return {key: json.loads(it) if key == "ready" else it for key, it in values.items()}


def exists(api: Any, name: str) -> bool:
    try:
        status = api.stacks.get(name, resolve_outputs=False).stack_status
    except exc.HTTPNotFound:
        return False
    assert status != "DELETE_FAILED", f"the deletion of {name} failed"
    return True


def update(api: Any, name: str, parameters: dict[str, Any]) -> None:
    api.stacks.update(name, existing=True, parameters=parameters)
    finished(api, name, "UPDATE")


class Check:
    """The cloud, real Heat, and a member of Anneal."""

    def __init__(self, anneal: str, address: str, directory: Path) -> None:
        self.session = openstack.connect().session
        self.heat = heatclient.Client("1", session=self.session, service_type="orchestration")
        self.member = heatclient.Client("1", f"http://{address}/v1/default", token="none")
        self.command = [anneal, "--endpoints", address]
        self.directory = directory

    def anneal(self, *arguments: str, code: int = 0) -> str:
        command = [*self.command, *arguments]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == code, f"{arguments}: {done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def move(self, *arguments: str, code: int = 0) -> str:
        return self.anneal("heat", *arguments, f"--backup-dir={self.directory}/moves", code=code)

    def objects(self) -> dict[str, Any]:
        """Returns the project's objects without their ownership tags."""
        found, project = {}, self.session.get_project_id()
        for service, paths in COLLECTIONS.items():
            endpoint = {"service_type": service, "interface": "public"}
            for path in paths:
                url = f"/v2.0/{path}?project_id={project}" if service == "network" else f"/{path}"
                body = self.session.get(url, endpoint_filter=endpoint).json()
                for item in next(it for key, it in body.items() if not key.endswith("links")):
                    item = item.get("keypair", item)
                    if item.get("name") != "default":
                        found[f"{path} {item.get('id', item.get('name'))}"] = without_tags(item)
        return found

    def assert_objects(self, expected: dict[str, Any]) -> None:
        found = self.objects()
        differing = [key for key in {*found, *expected} if found.get(key) != expected.get(key)]
        assert not differing, [(key, expected.get(key), found.get(key)) for key in differing]

    def adopt_key_pair(self, name: str, template: dict[str, Any]) -> None:
        """Starts the stack with a key pair that Nova generated.

        Heat cannot generate a key pair with Nova's API 2.92 or later. Adopting a pair gives Heat
        the same record as generating the pair on an older cloud.
        """
        body = {"keypair": {"name": f"{name}-key"}}
        compute = {"service_type": "compute", "interface": "public"}
        pair = self.session.post("/os-keypairs", json=body, endpoint_filter=compute).json()["keypair"]
        key = template["resources"]["key"]
        key["properties"]["public_key"] = pair["public_key"]
        state = {"resource_id": pair["name"], "resource_data": {"private_key": pair["private_key"]}}
        only_key = {"heat_template_version": "2021-04-16", "resources": {"key": key}}
        data = {"template": only_key, "resources": {"key": state}}
        self.heat.stacks.create(stack_name=name, adopt_stack_data=json.dumps(data))
        finished(self.heat, name, "ADOPT")

    def create(self, name: str) -> None:
        path = CASES[name][0]
        files, template = template_utils.get_template_contents(str(path))
        request = {"template": template, "files": files}
        if (environment := path.with_name("environment.yaml")).exists():
            more, request["environment"] = template_utils.process_environment_and_files(
                str(environment)
            )
            files.update(more)
        action = "UPDATE" if "key" in template["resources"] else "CREATE"
        if action == "UPDATE":
            self.adopt_key_pair(name, template)
            self.heat.stacks.update(name, **request)
        else:
            self.heat.stacks.create(stack_name=name, **request)
        if name in SIGNALS:
            waiting, receiver, payload = SIGNALS[name]

            def signal() -> bool:
                status = {it.resource_name: it.resource_status for it in self.heat.resources.list(name)}
                if status.get(waiting) == "CREATE_IN_PROGRESS":
                    self.heat.resources.signal(name, receiver, payload)
                return status.get(waiting) in ("CREATE_COMPLETE", "CREATE_FAILED")

            until(f"{waiting} of {name}", signal)
        finished(self.heat, name, action)

    def record(self, name: str, directory: Path) -> None:
        """Saves Heat's export and outputs, without local paths, private keys and credentials."""
        recording = {"export": self.heat.stacks.export(name), "outputs": outputs(self.heat, name)}
        text = json.dumps(recording).replace(str(HERE / "move"), "/templates")
        text = re.sub(r'-----BEGIN [A-Z ]*PRIVATE KEY[^"]*', "the private key", text)
        # Unlike the templates' random strings, the credentials of stack users contain punctuation.
        text = re.sub(r'"(password|token)": "[^"]*[^0-9A-Za-z"][^"]*"', r'"\1": ""', text)
        (directory / f"{name}.json").write_text(text + "\n")

    def import_all(self, names: list[str]) -> None:
        objects = self.objects()
        expected = {name: outputs(self.heat, name) for name in names}
        print(self.move("import", "--all", "--preview"))
        assert all(exists(self.heat, name) and not exists(self.member, name) for name in names)
        self.move("import", "--all", "--yes")
        self.assert_objects(objects)
        for name in names:
            assert not exists(self.heat, name), f"Heat still has {name}"
            assert outputs(self.member, name) == expected[name], name
            # Like Heat's own, the preview of the Heat API lists every nested stack as updated.
            self.anneal("plan", name, "--detailed-exitcode")
            self.anneal("stack", "check", name, "--report-only")
        self.assert_objects(objects)

    def update_and_export(self, name: str) -> Any:
        """Updates the stack in Anneal and moves it back. Returns the API that manages the stack."""
        _, in_anneal, in_heat = CASES[name]
        if in_anneal:
            update(self.member, name, in_anneal)
        if in_heat is None:
            assert "Heat cannot adopt" in self.move("export", name, "--yes", code=1)
            return self.member
        objects, expected = self.objects(), outputs(self.member, name)
        self.move("export", name, "--yes")
        assert not exists(self.member, name), f"Anneal still has {name}"
        assert outputs(self.heat, name) == expected, name
        self.assert_objects(objects)
        update(self.heat, name, in_heat)
        return self.heat

    def delete(self, api: Any, name: str) -> None:
        api.stacks.delete(name)
        until(f"the deletion of {name}", lambda: not exists(api, name))

    def check_round_trip(self, name: str) -> None:
        """Creates the stack in Anneal, moves the stack to Heat and back, and deletes the stack."""
        files, template = template_utils.get_template_contents(str(CASES[name][0]))
        self.member.stacks.create(stack_name=name, template=template, files=files)
        finished(self.member, name, "CREATE")
        objects = self.objects()
        self.move("export", name, "--yes")
        self.move("import", name, "--yes")
        self.assert_objects(objects)
        self.delete(self.member, name)
        print(f"ok: {name} moved from Anneal to Heat and back", flush=True)

    def run(self, names: list[str], go_back: bool, recordings: Path | None) -> None:
        assert not list(self.heat.stacks.list()), "the project must not have any stacks"
        empty = self.objects()
        for name in names:
            self.create(name)
            if recordings:
                self.record(name, recordings)
            print(f"ok: Heat created {name}", flush=True)
        self.import_all(names)
        print("ok: the objects and outputs are unchanged, and the plans are empty", flush=True)
        for name in names:
            self.delete(self.update_and_export(name) if go_back else self.member, name)
            print(f"ok: {name} was deleted", flush=True)
        if go_back and ROUND_TRIP in names:
            self.check_round_trip(ROUND_TRIP)
        self.assert_objects(empty)
        print("ok: nothing is left")


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--anneal", default="anneal", help="the binary to check")
    parser.add_argument("--one-way", action="store_true", help="delete the stacks in Anneal")
    parser.add_argument("--record", type=Path, metavar="DIR", help="save Heat's exports in DIR")
    parser.add_argument("cases", nargs="*", metavar="CASE", help=", ".join(CASES))
    arguments = parser.parse_args()
    if unknown := set(arguments.cases) - set(CASES):
        parser.error(f"unknown cases: {', '.join(sorted(unknown))}")
    if "OS_CLOUD" not in os.environ:
        sys.exit("set OS_CLOUD to the clouds.yaml entry of an empty project")
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    # The directory is kept after a failure, because it holds the state of the moved stacks.
    directory = Path(tempfile.mkdtemp(prefix="anneal-move-"))
    print(f"the member's data and log are in {directory}", flush=True)
    address = f"127.0.0.1:{port}"
    serve = [arguments.anneal, "serve", f"--data-dir={directory}/data", f"--listen={address}"]
    with open(directory / "member.log", "w") as log, subprocess.Popen(serve, stderr=log) as member:
        try:
            until("the member", lambda: is_listening(port))
            check = Check(arguments.anneal, address, directory)
            check.run(arguments.cases or list(CASES), not arguments.one_way, arguments.record)
        finally:
            member.terminate()
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
