"""Sends the same requests to a real and a fake OpenStack, and prints the differences."""

import argparse
import json
import os
import re
import sys
from collections.abc import Iterator
from typing import Any

import compute
import network
import objects
import others
import routing
from cloud import Cloud, Response
from scenario import Call, resolve

# Patterns for values that vary between runs, and their placeholders.
VOLATILE = [
    (re.compile(r"https?://[^/\s\"']+(/(identity|image|compute|network|volume)(?=/|$))?"), "URL"),
    (re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}"), "ID"),
    (re.compile(r"\b[0-9a-f]{32,128}\b"), "ID"),
    (re.compile(r"URL/v3/ID(?=/)"), "URL/v3"),
    (re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?"), "TIME"),
    (re.compile(r"host(-+[0-9a-f]+)+"), "HOST"),
    (re.compile(r"ggregate \d+"), "ggregate ID"),
    (re.compile(r"/dev/[sv]d"), "/dev/DISK "),
    (re.compile(r"fa:16:3e(:[0-9a-f]{2}){3}"), "MAC"),
    (re.compile(r"\b(10\.9\.0|198\.18\.\d+|10\.0\.\d+)\.\d{1,3}\b(?!/)"), "IP"),
    (re.compile(r"fd00:9:[0-9a-f:]+(?!/)"), "IP"),
]

# Fields with deployment-specific values. Only their presence is compared.
OPAQUE = {
    "adminPass",
    "audit_ids",
    "bound_drivers",
    "catalog",
    "reservation_id",
    "fingerprint",
    "OS-EXT-SRV-ATTR:instance_name",
    "OS-EXT-SRV-ATTR:reservation_id",
    "private_key",
    "provider:segmentation_id",
    "public_key",
    "revision_number",
    "segmentation_id",
    "standard_attr_id",
}

# Calls whose responses are expected to differ.
KNOWN = {
    "network extension": "the fake does not return extension names",
    "compute access_again": "Nova returns its internal flavor id",
    "compute access_gone": "same reason as the previous call",
    "compute key_get": "each cloud assigns its own key pair ids",
    "compute key_old": "same reason as the previous call",
    "compute limits": "the real cloud has other users",
    "compute console": "the small real cloud has no consoles",
    "compute its_groups": "rules are not returned in Nova's old form",
    "compute paused": "the hypervisor of the small real cloud loses the paused state",
    "compute too_new": "the maximum microversions differ",
    "balancers lb_busy": "the fake completes a change before the next request",
    "balancers lb_there": "same reason as the previous call",
}

# Lists that are ordered by random IDs.
UNORDERED = {"roles", "security_group_rules"}

SCENARIOS = {"network": [*network.SCENARIO, *routing.SCENARIO], "compute": compute.SCENARIO, "others": others.SCENARIO, "objects": objects.SCENARIO, "balancers": objects.BALANCERS}

# Collections to search for a scenario's leftover objects, in deletion order.
CLEANUP_COLLECTIONS = [
    ("compute", "/servers", "servers"),
    ("block-storage", "/snapshots", "snapshots"),
    ("block-storage", "/volumes", "volumes"),
    ("block-storage", "/qos-specs", "qos_specs"),
    ("compute", "/os-aggregates", "aggregates"),
    ("network", "/v2.0/floatingips", "floatingips"),
    ("network", "/v2.0/ports", "ports"),
    ("network", "/v2.0/routers", "routers"),
    ("network", "/v2.0/networks", "networks"),
    ("network", "/v2.0/security-groups", "security_groups"),
]


def normalize(text: str) -> str:
    """Replaces values that vary between runs with placeholders."""
    for pattern, word in VOLATILE:
        text = pattern.sub(word, text)
    return text


def in_order(items: list[Any]) -> list[Any]:
    """Sorts the elements in an order that is stable across runs."""
    return sorted(items, key=lambda item: normalize(json.dumps(item, sort_keys=True)))


def differences(real: Any, other: Any, location: str = "") -> Iterator[str]:
    """Finds the differences between two values."""
    if isinstance(real, dict) and isinstance(other, dict):
        for key in real:
            if key not in other:
                yield f"{location}.{key}: missing, expected {json.dumps(real[key])[:120]}"
            elif key not in OPAQUE and not (key == "id" and isinstance(real[key], int)):
                one, two = real[key], other[key]
                if key in UNORDERED and isinstance(one, list) and isinstance(two, list):
                    one, two = in_order(one), in_order(two)
                yield from differences(one, two, f"{location}.{key}")
        for key in other:
            if key not in real:
                yield f"{location}.{key}: unexpected field"
    elif isinstance(real, list) and isinstance(other, list):
        if len(real) != len(other):
            yield f"{location}: {len(other)} elements, expected {len(real)}"
        for at, (one, two) in enumerate(zip(real, other, strict=False)):
            yield from differences(one, two, f"{location}[{at}]")
    elif type(real) is not type(other):
        yield f"{location}: {json.dumps(other)[:300]}, expected {json.dumps(real)[:300]}"
    elif isinstance(real, str) and normalize(real) != normalize(str(other)):
        yield f"{location}: {normalize(str(other))!r}, expected {normalize(real)!r}"
    elif not isinstance(real, str) and real != other:
        yield f"{location}: {other}, expected {real}"


class Runner:
    """Runs a scenario against a cloud and records the responses by call name."""

    def __init__(self, cloud: Cloud) -> None:
        self.cloud = cloud
        for user in ("admin", "demo"):
            cloud.log_in(user)
        self.known: dict[str, Any] = {
            "project": cloud.projects,
            "user": cloud.users,
        }

    def run(self, _scenario: str, call: Call) -> Response | None:
        """Sends a call, or returns `None` if the call references a missing response."""
        try:
            path, body = resolve(call.path, self.known), resolve(call.body, self.known)
        except (KeyError, IndexError, TypeError):
            return None
        if call.until:
            response = self.cloud.wait(call.user, call.service, path, call.until)
        else:
            response = self.cloud.call(call.user, call.service, call.method, path, body, call.version)
        if response.status < 300:
            self.known[call.name] = response.body
        return response

    def clean_up(self) -> None:
        """Deletes a scenario's leftover objects, identified by the name prefix `cmp-`."""
        for service, path, key in CLEANUP_COLLECTIONS:
            for user in ("demo", "admin"):
                response = self.cloud.call(user, service, "GET", path, None, "")
                for one in response.body.get(key, []):
                    if str(one.get("name", "")).startswith("cmp-"):
                        location = f"{path.removesuffix('/detail')}/{one['id']}"
                        self.cloud.call(user, service, "DELETE", location, None, "")


class Recording:
    """Responses recorded earlier from a real cloud, by scenario and call."""

    def __init__(self, path: str) -> None:
        with open(path, encoding="utf-8") as file:
            self.responses: dict[str, Any] = json.load(file)

    def run(self, scenario: str, call: Call) -> Response | None:
        """Returns the recorded response to a call."""
        found = self.responses.get(f"{scenario} {call.name}")
        return Response(found[0], {}, found[1]) if found else None


def main() -> int:
    """Runs the comparison. The exit status is nonzero if any response differs."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fake", nargs="?", help="the fake's auth URL; without one, the real responses are printed")
    parser.add_argument("--real", default=os.environ.get("OS_AUTH_URL"), help="the real cloud's auth URL")
    parser.add_argument("--save", help="write the real responses to this file")
    parser.add_argument("--saved", help="take the real responses from this file instead of a cloud")
    parser.add_argument("--scenario", "--story", action="append", help=f"run only this scenario: {', '.join(SCENARIOS)}")
    arguments = parser.parse_args()
    real: Runner | Recording = Recording(arguments.saved) if arguments.saved else Runner(Cloud("the real cloud", arguments.real))
    other = Runner(Cloud("the fake", arguments.fake)) if arguments.fake else None
    recorded: dict[str, Any] = {}
    count = different = 0
    for name in arguments.scenario or SCENARIOS:
        if name == "balancers" and isinstance(real, Runner) and not real.cloud.has("load-balancer"):
            print("balancers: skipped, the real cloud has no load-balancer service")
            continue
        for call in SCENARIOS[name]:
            response = real.run(name, call)
            line = f"{name} {call.name}: {call.method} {call.path} {call.version}"
            recorded[f"{name} {call.name}"] = response and [response.status, response.body]
            found = list(compare_responses(response, other.run(name, call))) if other else format_call(call, response)
            count += 1
            if found and other and f"{name} {call.name}" in KNOWN:
                continue
            different += 1 if found and other else 0
            if found:
                print(line, *found, sep="\n    ", flush=True)
        for runner in (real, other):
            if isinstance(runner, Runner):
                runner.clean_up()
    if arguments.save:
        with open(arguments.save, "w", encoding="utf-8") as file:
            json.dump(recorded, file, indent=1)
    if other:
        print(f"{count} calls, {different} with different responses")
    return 1 if different else 0


def compare_responses(real: Response | None, other: Response | None) -> Iterator[str]:
    """Finds the differences between two responses."""
    if real is None or other is None:
        if real is not other:
            yield f"{'the fake' if other is None else 'the real cloud'} skipped the call: a referenced response is missing"
        return
    if real.status != other.status:
        yield f"status {other.status}, expected {real.status}"
    yield from differences(real.body, other.body)


def format_call(call: Call, response: Response | None) -> list[str]:
    """Formats a call's request body and the real cloud's response for display."""
    lines = [json.dumps(call.body)] if call.body else []
    return [*lines, f"{response.status} {json.dumps(response.body)}"] if response else lines


if __name__ == "__main__":
    sys.exit(main())
