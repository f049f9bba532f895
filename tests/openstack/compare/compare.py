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
from cloud import Answer, Cloud
from story import Call, filled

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
    "network extension": "names of extensions are not told",
    "compute access_again": "Nova tells its own number of the flavor",
    "compute access_gone": "the same",
    "compute key_get": "numbers of key pairs are counted by each cloud",
    "compute key_old": "the same",
    "compute limits": "others use the real cloud too",
    "compute console": "the small real cloud has no consoles",
    "compute its_groups": "rules are not told in Nova's old form",
    "compute paused": "the hypervisor of the small real cloud forgets that it paused",
    "compute too_new": "the newest version is an older one",
    "balancers lb_busy": "the stand-in is through with a change before anybody asks again",
    "balancers lb_there": "the same",
}

# Lists that are ordered by random IDs.
UNORDERED = {"roles", "security_group_rules"}

STORIES = {"network": [*network.STORY, *routing.STORY], "compute": compute.STORY, "others": others.STORY, "objects": objects.STORY, "balancers": objects.BALANCERS}

# Collections to search for a scenario's leftover objects, in deletion order.
LEFT = [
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


def steady(text: str) -> str:
    """Replaces values that vary between runs with placeholders."""
    for pattern, word in VOLATILE:
        text = pattern.sub(word, text)
    return text


def in_order(items: list[Any]) -> list[Any]:
    """Sorts the elements in an order that is stable across runs."""
    return sorted(items, key=lambda item: steady(json.dumps(item, sort_keys=True)))


def differences(real: Any, other: Any, place: str = "") -> Iterator[str]:
    """Finds the differences between two values."""
    if isinstance(real, dict) and isinstance(other, dict):
        for key in real:
            if key not in other:
                yield f"{place}.{key}: lacks {json.dumps(real[key])[:120]}"
            elif key not in OPAQUE and not (key == "id" and isinstance(real[key], int)):
                one, two = real[key], other[key]
                if key in UNORDERED and isinstance(one, list) and isinstance(two, list):
                    one, two = in_order(one), in_order(two)
                yield from differences(one, two, f"{place}.{key}")
        for key in other:
            if key not in real:
                yield f"{place}.{key}: too much"
    elif isinstance(real, list) and isinstance(other, list):
        if len(real) != len(other):
            yield f"{place}: {len(other)} elements, {len(real)} in the real one"
        for at, (one, two) in enumerate(zip(real, other, strict=False)):
            yield from differences(one, two, f"{place}[{at}]")
    elif type(real) is not type(other):
        yield f"{place}: {json.dumps(other)[:300]}, really {json.dumps(real)[:300]}"
    elif isinstance(real, str) and steady(real) != steady(str(other)):
        yield f"{place}: {steady(str(other))!r}, really {steady(real)!r}"
    elif not isinstance(real, str) and real != other:
        yield f"{place}: {other}, really {real}"


class Teller:
    """Runs a scenario against a cloud and records the responses by call name."""

    def __init__(self, cloud: Cloud) -> None:
        self.cloud = cloud
        for user in ("admin", "demo"):
            cloud.log_in(user)
        self.known: dict[str, Any] = {
            "project": cloud.projects,
            "user": cloud.users,
        }

    def tell(self, _story: str, call: Call) -> Answer | None:
        """Sends a call, or returns `None` if the call references a missing response."""
        try:
            path, body = filled(call.path, self.known), filled(call.body, self.known)
        except (KeyError, IndexError, TypeError):
            return None
        if call.until:
            answer = self.cloud.wait(call.user, call.service, path, call.until)
        else:
            answer = self.cloud.call(call.user, call.service, call.method, path, body, call.version)
        if answer.status < 300:
            self.known[call.name] = answer.body
        return answer

    def tidy(self) -> None:
        """Deletes a scenario's leftover objects, identified by the name prefix `cmp-`."""
        for service, path, key in LEFT:
            for user in ("demo", "admin"):
                answer = self.cloud.call(user, service, "GET", path, None, "")
                for one in answer.body.get(key, []):
                    if str(one.get("name", "")).startswith("cmp-"):
                        place = f"{path.removesuffix('/detail')}/{one['id']}"
                        self.cloud.call(user, service, "DELETE", place, None, "")


class Saved:
    """Responses recorded earlier from a real cloud, by scenario and call."""

    def __init__(self, path: str) -> None:
        with open(path, encoding="utf-8") as file:
            self.answers: dict[str, Any] = json.load(file)

    def tell(self, story: str, call: Call) -> Answer | None:
        """Returns the recorded response to a call."""
        found = self.answers.get(f"{story} {call.name}")
        return Answer(found[0], {}, found[1]) if found else None


def main() -> int:
    """Runs the comparison. The exit status is nonzero if any response differs."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("stand_in", nargs="?", help="the stand-in's auth URL; without one, the real answers are printed")
    parser.add_argument("--real", default=os.environ.get("OS_AUTH_URL"), help="the real cloud's auth URL")
    parser.add_argument("--save", help="write the real answers to this file")
    parser.add_argument("--saved", help="take the real answers from this file instead of a cloud")
    parser.add_argument("--story", action="append", help=f"only this one: {', '.join(STORIES)}")
    arguments = parser.parse_args()
    real: Teller | Saved = Saved(arguments.saved) if arguments.saved else Teller(Cloud("the real one", arguments.real))
    other = Teller(Cloud("the stand-in", arguments.stand_in)) if arguments.stand_in else None
    kept: dict[str, Any] = {}
    count = different = 0
    for name in arguments.story or STORIES:
        if name == "balancers" and isinstance(real, Teller) and not real.cloud.has("load-balancer"):
            print("balancers: the real cloud has none")
            continue
        for call in STORIES[name]:
            answer = real.tell(name, call)
            line = f"{name} {call.name}: {call.method} {call.path} {call.version}"
            kept[f"{name} {call.name}"] = answer and [answer.status, answer.body]
            found = list(compared(answer, other.tell(name, call))) if other else shown(call, answer)
            count += 1
            if found and other and f"{name} {call.name}" in KNOWN:
                continue
            different += 1 if found and other else 0
            if found:
                print(line, *found, sep="\n    ", flush=True)
        for teller in (real, other):
            if isinstance(teller, Teller):
                teller.tidy()
    if arguments.save:
        with open(arguments.save, "w", encoding="utf-8") as file:
            json.dump(kept, file, indent=1)
    if other:
        print(f"{count} calls, {different} answered differently")
    return 1 if different else 0


def compared(real: Answer | None, other: Answer | None) -> Iterator[str]:
    """Finds the differences between two responses."""
    if real is None or other is None:
        if real is not other:
            yield f"{'the stand-in' if other is None else 'the real one'} had no answer to refer to"
        return
    if real.status != other.status:
        yield f"status {other.status}, really {real.status}"
    yield from differences(real.body, other.body)


def shown(call: Call, answer: Answer | None) -> list[str]:
    """Formats a call's request body and the real cloud's response for display."""
    said = [json.dumps(call.body)] if call.body else []
    return [*said, f"{answer.status} {json.dumps(answer.body)}"] if answer else said


if __name__ == "__main__":
    sys.exit(main())
