"""Call every route of Heat's API on an empty member, and print one fact per line.

Usage: heat_surface.py HOST:PORT

A fact is the status of a route, or the path and JSON type of a field in its response. The current
build must produce every line that was recorded for the latest release.
"""

import http.client
import json
import sys
import time
from collections.abc import Iterator
from typing import Any

PROJECT = "/v1/default"
STACK = PROJECT + "/stacks/{name}/{id}"
TIMEOUT_SECONDS = 120
TEMPLATE = {
    "heat_template_version": "2021-04-16",
    "parameters": {"text": {"type": "string", "default": "one"}},
    "resources": {
        "value": {"type": "OS::Heat::Value", "properties": {"value": {"get_param": "text"}}},
        "handle": {"type": "OS::Heat::WaitConditionHandle"},
    },
    "outputs": {"token": {"value": {"get_attr": ["handle", "token"]}}},
}
UPDATE = {"template": TEMPLATE, "parameters": {"text": "two"}}

facts: set[str] = set()
# Values for the placeholders in routes.
ids = {"server": "server-1"}


def fields(path: str, value: Any) -> Iterator[str]:
    """List the path and type of every field. A null field may later get any type."""
    yield f"{path} exists"
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from fields(f"{path}.{key}", inner)
    elif isinstance(value, list):
        for inner in value:
            yield from fields(f"{path}[]", inner)
    elif value is not None:
        yield f"{path} is {type(value).__name__}"


def send(method: str, route: str, body: Any = None, token: str | None = None) -> tuple[int, Any]:
    """Return the status and the JSON body of a response, without following redirects."""
    connection = http.client.HTTPConnection(sys.argv[1], timeout=TIMEOUT_SECONDS)
    headers = {"Content-Type": "application/json"} | ({"X-Auth-Token": token} if token else {})
    connection.request(method, route.format(**ids), None if body is None else json.dumps(body), headers)
    response = connection.getresponse()
    is_json = "json" in response.getheader("Content-Type", "")
    text = response.read()
    connection.close()
    return response.status, json.loads(text) if is_json and text else None


def call(method: str, route: str, body: Any = None, token: str | None = None) -> Any:
    """Send a request and record its facts."""
    status, value = send(method, route, body, token)
    facts.add(f"{method} {route} returns {status}")
    if value is not None:
        facts.update(fields(f"{method} {route} $", value))
    return value


def wait() -> None:
    """Wait until the stack has no operation in progress."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while send("GET", STACK)[1]["stack"]["stack_status"].endswith("IN_PROGRESS"):
        if time.monotonic() > deadline:
            sys.exit("the stack is still in progress")
        time.sleep(0.05)


def create(name: str) -> None:
    """Create the stack that later calls address."""
    ids["name"] = name
    ids["id"] = call("POST", PROJECT + "/stacks", {"stack_name": name, "template": TEMPLATE})["stack"]["id"]
    wait()


def reads() -> None:
    """Call the routes that change nothing."""
    for route in "/", PROJECT, PROJECT + "/stacks/{name}", STACK:
        call("GET", route)
    for route in (
        "stacks stacks/detail resource_types resource_types/OS::Heat::Value resource_types/OS::Heat::Value/template "
        "template_versions template_versions/heat_template_version.2021-04-16/functions build_info services"
    ).split():
        call("GET", f"{PROJECT}/{route}")
    for route in "template environment files export outputs resources resources/value resources/value/metadata events".split():
        call("GET", f"{STACK}/{route}")
    call("GET", STACK + "/resources/value?with_attr=value")
    ids["token"] = call("GET", STACK + "/outputs/token")["output"]["output_value"]
    ids["event"] = call("GET", STACK + "/resources/value/events")["events"][-1]["id"]
    call("GET", STACK + "/resources/value/events/{event}")
    call("POST", PROJECT + "/validate", {"template": TEMPLATE})
    call("POST", PROJECT + "/stacks/preview", {"stack_name": "other", "template": TEMPLATE})
    for method in "PUT", "PATCH":
        call(method, STACK + "/preview", UPDATE)


def changes() -> None:
    """Signal, update, check, snapshot and restore the stack."""
    signal = {"status": "SUCCESS"}
    ids["snapshot"] = call("POST", STACK + "/snapshots", {"name": "before"})["id"]
    wait()
    call("GET", STACK + "/snapshots")
    call("GET", STACK + "/snapshots/{snapshot}")
    call("GET", "/v1/metadata/{token}")
    call("POST", "/v1/signal", signal, ids["token"])
    for method, route, body in (
        ("POST", "/v1/signal/{token}", signal),
        ("PUT", "/v1/signal/{token}", signal),
        ("POST", STACK + "/resources/handle/signal", signal),
        ("PUT", STACK, UPDATE),
        ("PATCH", STACK, {"parameters": {"text": "three"}}),
        ("POST", STACK + "/actions", {"check": None}),
        ("POST", STACK + "/snapshots/{snapshot}/restore", None),
        ("DELETE", STACK + "/snapshots/{snapshot}", None),
        ("PATCH", STACK + "/resources/value", {"mark_unhealthy": True}),
    ):
        call(method, route, body)
        wait()


def software() -> None:
    """Create, read, update and delete a software config and its deployment."""
    configs, deployments = PROJECT + "/software_configs", PROJECT + "/software_deployments"
    ids["config"] = call("POST", configs, {"name": "setup", "group": "script", "config": "true"})["software_config"]["id"]
    deployment = {"config_id": ids["config"], "server_id": ids["server"], "action": "CREATE", "status": "IN_PROGRESS"}
    ids["deployment"] = call("POST", deployments, deployment)["software_deployment"]["id"]
    for route in configs, configs + "/{config}", deployments, deployments + "/{deployment}", deployments + "/metadata/{server}":
        call("GET", route)
    call("PUT", deployments + "/{deployment}", {"status": "COMPLETE"})
    call("DELETE", deployments + "/{deployment}")
    call("DELETE", configs + "/{config}")


create("first")
reads()
changes()
software()
call("DELETE", STACK)
create("second")
call("DELETE", STACK + "/abandon")
print("\n".join(sorted(facts)))
