"""A stack behind Heat's REST API, which is served by Heat or by a temporary Anneal member."""

import os
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from .cloud import ApiError, Session, send, wait_for

STACK_NAME = "sidebyside"
TIMEOUT_MINUTES = 12
READ_RETRIES = 5


@contextmanager
def anneal_member(binary: str, session: Session) -> Iterator[str]:
    """Runs a member with the session's credentials, and yields the URL of its Heat API."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    inherited = {k: v for k, v in os.environ.items() if not k.startswith(("OS_", "ANNEAL_"))}
    url = f"http://{address}/v1/default"
    with tempfile.TemporaryDirectory() as directory, tempfile.TemporaryFile() as log:
        command = [binary, "serve", "--data-dir", f"{directory}/data", "--listen", address]
        environment = inherited | session.credentials.environment()
        member = subprocess.Popen(command, env=environment, stdout=log, stderr=log, cwd=directory)

        def is_ready() -> bool:
            if member.poll() is not None:
                log.seek(0)
                raise RuntimeError(f"{binary} exited: {log.read().decode()}")
            try:
                return bool(send("GET", f"{url}/stacks", None, {}))
            except (OSError, ApiError):
                return False

        try:
            wait_for("the member to start", is_ready)
            yield url
        finally:
            member.kill()
            member.wait()


class Stack:
    """The only stack of a project. Each operation returns the status that the stack ends in."""

    def __init__(self, url: str, session: Session, parameters: dict[str, str]) -> None:
        self.url = url
        self.headers = {"X-Auth-Token": session.token}
        self.parameters = parameters
        self.path = ""
        self.snapshot_id = ""
        self.reason = ""

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Sends a request to the Heat API, and returns the response body."""
        # On a busy cloud, Heat's API gives up on its engine after a minute. Reads can be repeated.
        for _ in range(READ_RETRIES if method == "GET" else 0):
            try:
                return send(method, self.url + path, body, self.headers)[0]
            except ApiError as error:
                if "MessagingTimeout" not in error.body:
                    raise
        return send(method, self.url + path, body, self.headers)[0]

    def request(self, resources: Any, outputs: Any, rollback: bool) -> dict[str, Any]:
        """Returns the body of a create, update or preview request."""
        template = {
            "heat_template_version": "2021-04-16",
            "parameters": {name: {"type": "string"} for name in self.parameters},
            "resources": resources,
            "outputs": {name: {"value": value} for name, value in outputs.items()},
        }
        return {
            "template": template,
            "parameters": self.parameters,
            "disable_rollback": not rollback,
            "timeout_mins": TIMEOUT_MINUTES,
        }

    def is_valid(self, resources: Any) -> bool:
        """Returns whether a new stack with these resources passes validation."""
        body = {"stack_name": "preview", **self.request(resources, {}, False)}
        try:
            return bool(self.call("POST", "/stacks/preview", body))
        except ApiError as error:
            if error.status != 400:
                raise
            return False

    def submit(self, resources: Any, outputs: Any, rollback: bool) -> str:
        """Creates or updates the stack. Raises `ApiError` if the template is rejected."""
        body = self.request(resources, outputs, rollback)
        if self.path:
            return self.operate("PUT", "", body, rollback)
        self.start("POST", "/stacks", {"stack_name": STACK_NAME, **body})
        self.path = f"/stacks/{STACK_NAME}/{wait_for('the new stack', self.find)}"
        return self.wait(None, rollback)

    def find(self) -> str:
        """Returns the ID of the stack, or an empty string if the stack does not exist yet."""
        # Heat lists the stacks of all projects to an administrator.
        stacks = self.call("GET", f"/stacks?name={STACK_NAME}")["stacks"]
        project = self.url.rpartition("/")[2]
        return next((each["id"] for each in stacks if each.get("project", project) == project), "")

    def start(self, method: str, path: str, body: Any) -> None:
        """Requests an operation, which Heat's engine starts even if Heat's API has timed out."""
        try:
            self.call(method, path, body)
        except ApiError as error:
            if "MessagingTimeout" not in error.body:
                raise

    def act(self, action: str) -> str:
        """Runs `suspend`, `resume`, `check`, `snapshot`, `restore` or `mark_RESOURCE`."""
        if action.startswith("mark_"):
            path = f"{self.path}/resources/{action.removeprefix('mark_')}"
            self.call("PATCH", path, {"mark_unhealthy": True})
            return "MARK_COMPLETE"
        if action == "restore":
            return self.operate("POST", f"/snapshots/{self.snapshot_id}/restore", None)
        if action != "snapshot":
            return self.operate("POST", "/actions", {action: None})
        self.snapshot_id = self.call("POST", f"{self.path}/snapshots", {"name": "saved"})["id"]

        def outcome() -> str:
            snapshot = self.call("GET", f"{self.path}/snapshots/{self.snapshot_id}")["snapshot"]
            self.reason = snapshot["status_reason"]
            return "" if "IN_PROGRESS" in snapshot["status"] else f"SNAPSHOT_{snapshot['status']}"

        return str(wait_for("the snapshot", outcome))

    def delete(self) -> str:
        """Deletes the stack, if the stack was created."""
        return self.operate("DELETE", "", None) if self.path else "DELETE_COMPLETE"

    def operate(self, method: str, path: str, body: Any, rollback: bool = False) -> str:
        """Starts an operation and waits for its end."""
        before = self.progress()
        self.start(method, self.path + path, body)
        return self.wait(before, rollback)

    def progress(self) -> tuple[str, Any]:
        """Returns the status, and the newest event, which tells equal statuses apart."""
        try:
            stack = self.call("GET", f"{self.path}?resolve_outputs=false")["stack"]
            self.reason = stack["stack_status_reason"]
            if stack["stack_status"].endswith(("IN_PROGRESS", "DELETE_COMPLETE")):
                return stack["stack_status"], None
            events = self.call("GET", f"{self.path}/events?sort_dir=desc&limit=1")["events"]
        except ApiError as error:
            if error.status == 404:
                return "DELETE_COMPLETE", None
            raise
        return stack["stack_status"], [event["id"] for event in events]

    def wait(self, before: Any, rollback: bool) -> str:
        """Waits until the stack and, after a failure, all of its resources have come to rest."""

        def outcome() -> str:
            status, _ = now = self.progress()
            if now == before or status.endswith("IN_PROGRESS"):
                return ""
            if rollback and status in ("CREATE_FAILED", "UPDATE_FAILED"):
                return ""
            if status.endswith("FAILED"):
                statuses = [each["resource_status"] for each in self.resources().values()]
                return "" if any(each.endswith("IN_PROGRESS") for each in statuses) else status
            return status

        return str(wait_for("the stack", outcome))

    def resources(self) -> dict[str, Any]:
        """Returns the top-level resources by name."""
        listed = self.call("GET", f"{self.path}/resources")["resources"] if self.path else []
        return {resource["resource_name"]: resource for resource in listed}

    def outputs(self) -> dict[str, Any]:
        """Returns the output values by name."""
        outputs = self.call("GET", self.path)["stack"].get("outputs") or []
        return {output["output_key"]: output["output_value"] for output in outputs}
