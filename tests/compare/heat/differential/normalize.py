"""Replaces the values that differ between any two runs, so that recordings can be compared.

An ID becomes the name of its resource. Any other random value, such as an automatic address,
becomes `<new>` or `<kept>`, depending on whether the previous step also had the value.
"""

import json
import re
from typing import Any

from .stack import STACK_NAME

RANDOM_VALUE = re.compile(
    r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|\b[0-9a-f]{32}\b"
    r"|fa:16:3e(:[0-9a-f]{2}){3}"
    r"|\b10([.-])2\d\d\3(1\d\d)\3\d+\b|\b198[.-]18[.-]\d+[.-]\d+\b"
    rf"|{STACK_NAME}-[\w/-]+"
)
# The position of a subnet in a pool depends on the order in which the subnets are created.
POOL_ADDRESS = re.compile(r"\b(10\.21\d)\.\d+\.\d+")
OWNERSHIP_TAG = re.compile(r" ?\[anneal [^]]*\]")
# Timestamps, counters, values derived from random IDs, quotas for the volume types of other stacks,
# and Anneal's ownership tag.
IGNORED_FIELDS = re.compile(
    r".*_at|created|updated|revision_number|standard_attr_id|links|.*reservation_id|hostId"
    r"|(gigabytes|snapshots|volumes)_.*(?<!_attached)|anneal"
)
# Fields whose value is random, and only needs to be present.
OPAQUE_FIELDS = re.compile(r"instance_name$|private_key$")
# Lists whose order has a meaning. All other lists are sorted.
ORDERED_FIELDS = re.compile(r"dns_nameservers$|refs$")
# Cases declare segmentation IDs in this range. Neutron picks all others at random.
DECLARED_SEGMENTS = range(3900, 3920)


class Normalizer:
    """Normalizes the observation of a single step."""

    def __init__(self, observation: dict[str, Any], previous: str) -> None:
        ids, objects = observation.get("ids", {}), observation.get("objects", {})
        # A link, such as a quota, may have the ID of an object. The object's name takes precedence.
        links_first = sorted(ids, key=lambda name: name in objects)
        self.names = {ids[name]: re.sub(r"^c\d+_", "", name) for name in links_first if ids[name]}
        for identifier, name in list(self.names.items()):
            # Anneal's ID for a QoS rule or a port forwarding has the form `PARENT:ID`.
            self.names.setdefault(identifier.rpartition(":")[2], name)
        self.previous = previous

    def text(self, value: str, is_name: bool = False) -> str:
        """Normalizes a string."""

        def label(match: re.Match[str]) -> str:
            age = "kept" if re.search(rf"{re.escape(match[0])}\b", self.previous) else "new"
            if match[0].startswith(STACK_NAME) and (is_name or match[0] not in self.names):
                return "<generated>"
            return f"<{age} {self.names[match[0]]}>" if match[0] in self.names else f"<{age}>"

        value = POOL_ADDRESS.sub(r"\1.*", OWNERSHIP_TAG.sub("", value))
        return RANDOM_VALUE.sub(label, value)

    def value(self, key: str, value: Any) -> Any:
        """Normalizes the value of the field `key`."""
        if OPAQUE_FIELDS.search(key):
            return bool(value)
        if key.endswith("segmentation_id") and value and value not in DECLARED_SEGMENTS:
            return value if value < 10 else "<automatic>"
        if str(value).isdigit() and (key == "id" or key.endswith("_ref")):
            # Nova numbers its key pairs and aggregates.
            return "<kept>" if re.search(rf'"id": {value}\b', self.previous) else "<new>"
        if key.endswith("description"):
            # Removing the ownership tag leaves an empty string where Heat has no description.
            value = value or ""
        if isinstance(value, str):
            return self.text(value, key == "name")
        if isinstance(value, dict):
            kept = {
                k: v
                for k, v in value.items()
                if not IGNORED_FIELDS.fullmatch(re.sub(r"^c\d+_", "", k))
            }
            pairs = [(self.text(name), self.value(name, each)) for name, each in kept.items()]
            # Several generated names become the same key. Sorting decides which value remains.
            return dict(sorted(pairs, key=lambda pair: json.dumps(pair, sort_keys=True)))
        if isinstance(value, list):
            items = [self.value("", each) for each in value if is_comparable(each)]
            if not ORDERED_FIELDS.search(key):
                items.sort(key=sort_key)
            return items
        return value


def is_comparable(item: Any) -> bool:
    """Rejects ownership tags, and the floating IPs in Nova's cache of a server's addresses.

    Nova updates the cache some time after an association, so a fast stack ends before the update.
    The floating IPs themselves are read from Neutron.
    """
    if isinstance(item, dict):
        return item.get("OS-EXT-IPS:type") != "floating"
    return not OWNERSHIP_TAG.match(str(item))


def sort_key(item: Any) -> tuple[str, str]:
    """Orders objects by their identifying fields first, so that a difference does not reorder."""
    fields = ("id", "name", "network_id", "direction", "ethertype", "port_range_min")
    identity = [item.get(field) for field in fields] if isinstance(item, dict) else []
    return json.dumps(identity), json.dumps(item, sort_keys=True)


def flatten(path: str, value: Any, into: dict[str, Any]) -> None:
    """Adds each scalar and each empty collection in `value` under its dotted path."""
    if isinstance(value, (dict, list)) and value:
        for key, each in value.items() if isinstance(value, dict) else enumerate(value):
            flatten(f"{path}.{key}", each, into)
    else:
        into[re.sub(r"\bc\d+_", "", path)] = value


def normalize(recording: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """Returns the facts of each step, as a map from paths to comparable values."""
    steps = {}
    previous = ""
    for name, observation in recording.items():
        normalizer = Normalizer(observation, previous)
        # A template may be rejected before the operation starts, or fail during the operation.
        facts = {"status": observation["status"].replace("REJECTED", "FAILED")}
        for section in ("outputs", "objects", "predecessors", "inventory"):
            if observation.get(section):
                flatten(section, normalizer.value(section, observation[section]), facts)
        steps[name] = facts
        previous = json.dumps(observation)
    return steps
