"""Calls every public method of openstacksdk's orchestration proxy."""

import contextlib
import json
import tempfile
import time
from collections.abc import Callable, Generator
from pathlib import Path
from typing import Any

import openstack
from openstack.exceptions import HttpException, SDKException
from openstack.orchestration.v1._proxy import Proxy
from openstack.resource import Resource
from results import normalize, stack_name, write_files

POLL_SECONDS = 1
TIMEOUT_SECONDS = 180


def plain(result: Any) -> Any:
    if isinstance(result, Resource):
        return result.to_dict(computed=False)
    if isinstance(result, list | tuple):
        return [plain(item) for item in result]
    return result


class Recorder:
    """Calls methods of the proxy, and records each result or error."""

    def __init__(self, proxy: Any, directory: Path) -> None:
        self.proxy = proxy
        self.directory = directory
        self.results: dict[str, Any] = {}

    def call(self, label: str, *args: Any, view: Callable[[Any], Any] = plain, **kwargs: Any) -> Any:
        """Call the method that the first word of `label` names. Return None if the call fails."""
        try:
            result = getattr(self.proxy, label.split()[0])(*args, **kwargs)
            result = list(result) if isinstance(result, Generator) else result
        except SDKException as error:
            status = error.status_code if isinstance(error, HttpException) else None
            self.results[label] = {"error": type(error).__name__, "status": status}
            return None
        self.results[label] = normalize(view(result))
        return result

    def source(self, template: str) -> Any:
        return self.proxy.read_env_and_templates(template_file=str(self.directory / template))

    def settle(self, label: str, stack: Any, action: str) -> None:
        """Wait until `action` has ended, and record the stack's status."""

        def has_ended() -> bool:
            status = self.results[f"status after {label}"] = self.proxy.get_stack(stack.id).status
            return status in (f"{action}_COMPLETE", f"{action}_FAILED")

        wait_until(has_ended)


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"{condition.__name__} is still false")
        time.sleep(POLL_SECONDS)


def by_name(items: Any) -> Any:
    return {item.name: plain(item) for item in items}


def event_summary(events: Any) -> Any:
    return [f"{event.resource_name} {event.resource_status}" for event in events]


def create_and_inspect(calls: Recorder, name: str) -> tuple[Any, Any]:
    template = str(calls.directory / "stack.yaml")
    calls.call("get_template_contents", template_file=template)
    environment = [str(calls.directory / "environment.yaml")]
    source = calls.call("read_env_and_templates", template, environment_files=environment)
    calls.call("validate_template", calls.source("inner.yaml")["template"])
    calls.call("validate_template invalid", {"heat_template_version": "1999-01-01"})
    calls.call("create_stack preview", preview=True, name=name, **source)
    stack = calls.call("create_stack", name=name, tags=f"a,{name}", timeout_mins=9, **source)
    calls.settle("create", stack, "CREATE")
    calls.call("create_stack duplicate", name=name, **source)
    calls.call("wait_for_status", stack, "CREATE_COMPLETE", interval=POLL_SECONDS, wait=60)
    stack = calls.call("find_stack", name)
    calls.call("find_stack missing", "no-such-stack")
    calls.call("get_stack without outputs", stack.id, resolve_outputs=False)
    calls.call("stacks", name=name)
    calls.call("stacks by tag", tags=name, view=len)
    calls.call("stacks by another tag", any_tags=f"{name}-not", view=len)
    calls.call("stacks by status", name=name, status="FAILED", view=len)
    calls.call("stacks in pages", name=name, limit=1, view=len)
    calls.call("stacks by owner", owner_id=stack.id, view=len)
    calls.call("get_stack_template", name)
    calls.call("get_stack_environment", name)
    calls.call("get_stack_files", name)
    calls.call("resources", name, view=by_name)
    calls.call("stack_events", stack, view=event_summary)
    calls.call("stack_events of a resource", stack, resource_name="word")
    calls.call("export_stack", name, view=lambda export: sorted(export["resources"]))
    return stack, source


def change(calls: Recorder, stack: Any, source: Any) -> None:
    changed = {**source, "parameters": {"greeting": "hi"}}
    calls.call("update_stack", stack.id, **changed)
    calls.settle("update", stack, "UPDATE")
    calls.call("get_stack", stack.id)
    # This version of the SDK sends an update preview as a real update.
    calls.call("update_stack preview", calls.proxy.get_stack(stack.id), preview=True, **source)
    calls.settle("preview", stack, "UPDATE")
    for action in "check", "suspend", "resume":
        calls.call(f"{action}_stack", stack.id)
        calls.settle(action, stack, action.upper())


def snapshots(calls: Recorder, stack: Any) -> None:
    def summary(snapshot: Any) -> Any:
        return {**plain(snapshot), "data": bool(snapshot.data)}

    def is_taken() -> bool:
        return "PROGRESS" not in calls.proxy.get_stack_snapshot(stack, snapshot.id).status

    def is_deleted() -> bool:
        return not list(calls.proxy.stack_snapshots(stack))

    snapshot = calls.call("create_stack_snapshot", stack, "first", view=lambda it: it.name)
    wait_until(is_taken)
    calls.call("get_stack_snapshot", stack, snapshot.id, view=summary)
    calls.call("stack_snapshots", stack, view=lambda found: [summary(it) for it in found])
    calls.call("restore_stack_from_snapshot", stack, snapshot.id)
    calls.settle("restore", stack, "RESTORE")
    calls.call("delete_stack_snapshot", stack, snapshot.id)
    wait_until(is_deleted)
    calls.call("get_stack_snapshot missing", stack, snapshot.id)


def signal_and_delete(calls: Recorder, name: str) -> None:
    def is_waiting() -> bool:
        statuses = {it.name: it.status for it in calls.proxy.resources(stack)}
        return statuses.get("wait") == "CREATE_IN_PROGRESS"

    calls.proxy.create_stack(name=name, **calls.source("waiting.yaml"))
    stack = calls.proxy.find_stack(name)
    wait_until(is_waiting)
    calls.call("signal_resource", stack, "handle", data={"status": "SUCCESS", "data": "ready"})
    calls.settle("signal", stack, "CREATE")
    calls.call("get_stack signalled", stack.id, view=lambda it: json.loads(it.outputs[0]["output_value"]))
    calls.call("signal_resource missing", stack, "nothing")
    calls.call("delete_stack", stack)
    calls.call("wait_for_delete", stack, interval=POLL_SECONDS, view=bool)
    calls.call("delete_stack missing", "no-such-stack", ignore_missing=False)


def abandon(calls: Recorder, name: str) -> None:
    def is_gone() -> bool:
        return calls.proxy.find_stack(name) is None

    calls.proxy.create_stack(name=name, **calls.source("inner.yaml"))
    stack = calls.proxy.find_stack(name)
    calls.settle("second create", stack, "CREATE")
    calls.call("abandon_stack", stack, view=lambda export: sorted(export["resources"]))
    wait_until(is_gone)


def software(calls: Recorder, name: str) -> None:
    inputs = [{"name": "who", "type": "String"}]
    config = calls.call("create_software_config", name=name, config="echo", inputs=inputs)
    calls.call("get_software_config", config.id)
    calls.call("software_configs", view=lambda found: plain([c for c in found if c.name == name]))
    deployment = calls.call(
        "create_software_deployment",
        config_id=config.id,
        server_id=name,
        action="CREATE",
        status="IN_PROGRESS",
        status_reason="started",
        input_values={"who": "ann"},
    )
    calls.call("get_software_deployment", deployment.id)
    update = {"status": "COMPLETE", "status_reason": "done", "output_values": {"code": 0}}
    calls.call("update_software_deployment", deployment.id, **update)
    calls.call("software_deployments", view=lambda d: plain([x for x in d if x.server_id == name]))
    calls.call("delete_software_config in use", config.id)
    calls.call("delete_software_deployment", deployment.id)
    calls.call("get_software_deployment missing", deployment.id)
    calls.call("delete_software_config", config.id)
    calls.call("get_software_config missing", config.id)


def run(endpoint: str) -> dict[str, Any]:
    proxy = openstack.connect(orchestration_endpoint_override=endpoint).orchestration
    names = [stack_name() for _ in range(3)]
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as cleanup:
        write_files(Path(directory))
        for name in names:
            cleanup.callback(proxy.delete_stack, name)
        calls = Recorder(proxy, Path(directory))
        stack, source = create_and_inspect(calls, names[0])
        change(calls, stack, source)
        snapshots(calls, stack)
        signal_and_delete(calls, names[1])
        abandon(calls, names[2])
        software(calls, names[1])
    methods = {name for name, it in vars(Proxy).items() if callable(it) and name[0] != "_"}
    uncalled = methods - {label.split()[0] for label in calls.results}
    assert not uncalled, f"add calls to {sorted(uncalled)}"
    return calls.results
