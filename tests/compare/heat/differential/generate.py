"""Generates a case for each property in Heat's schemas."""

import json
import re
from typing import Any

from .case import Case, Step
from .samples import cinder, neutron, nova
from .samples.library import LIBRARY
from .samples.model import TypeSamples, Values

SAMPLES = neutron.SAMPLES | nova.SAMPLES | cinder.SAMPLES
# `show` repeats the object, and `console_urls` needs a console service.
SKIPPED_ATTRIBUTES = ("show", "console_urls")
# Heat sends a request for each attribute, so a case reads only those that its property affects.
RELATED_ATTRIBUTES = {
    "networks": ("addresses", "first_address"),
    "fixed_ips": ("subnets",),
    "port_id": ("fixed_ip_address", "router_id"),
    "dns_name": ("dns_assignment",),
    "value_specs": ("mtu",),
}


def suggest_values(name: str, schema: dict[str, Any]) -> Values | str:
    """Derives values from a property's schema, or returns the reason why there are none."""
    for constraint in schema.get("constraints", []):
        if "allowed_values" in constraint:
            return Values(*constraint["allowed_values"][:2])
    if schema["type"] == "boolean":
        default = bool(schema.get("default", name in ("admin_state_up", "port_security_enabled")))
        return Values(not default, default)
    if schema["type"] == "integer":
        return Values(11, 12)
    if name in ("name", "description"):
        return Values("differential-{n}-first", "differential-{n}-second")
    if name == "tags":
        return Values(["a", "b"], ["b", "c"])
    if name in ("metadata", "specs"):
        return Values({"a": "1", "b": "2"}, {"b": "3", "c": "4"})
    return "no sample values are defined"


def referenced(fragment: Any) -> dict[str, Any]:
    """Returns the library resources that a fragment refers to, transitively."""
    found: dict[str, Any] = {}
    pending = [fragment]
    while pending:
        for name in re.findall(
            r'"(@?\w+_[ab]|@\w+|router|uplink)"(?!:)', json.dumps(pending.pop())
        ):
            if name in LIBRARY and name not in found:
                found[name] = LIBRARY[name]
                pending.append(LIBRARY[name])
    return found


def definition(kind: str, samples: TypeSamples, values: Values, change: dict[str, Any]) -> Any:
    """Returns the definition of the resource under test."""
    merged = samples.base | values.given | change
    properties = {name: value for name, value in merged.items() if value is not None}
    return {"type": kind, "properties": properties, "depends_on": [*samples.needs, *values.needs]}


def build(name: str, number: int, definitions: dict[str, Any], attributes: list[str]) -> Case:
    """Builds a case from the definition at each step, and gives its resources unique names."""
    batch = name.split(".")[0]

    def expand(fragment: Any) -> Any:
        text = json.dumps(fragment).replace("{n}", str(number)).replace("{batch}", batch)
        return json.loads(text.replace('"@', f'"c{number}_'))

    library = referenced(definitions)
    own = {key: value for key, value in library.items() if key.startswith("@")}
    outputs = {f"@{each}": {"get_attr": ["@subject", each]} for each in attributes}
    return Case(
        name=name,
        batch=batch,
        steps=[Step(step, expand({**own, "@subject": each})) for step, each in definitions.items()],
        outputs=expand({"@ref": {"get_resource": "@subject"}, **outputs}),
        fixtures={key: value for key, value in library.items() if key not in own},
    )


def type_cases(kind: str, schema: dict[str, Any]) -> tuple[list[Case], dict[str, str]]:
    """Returns the cases of a type, and the reason for each property that has no case."""
    samples = SAMPLES[kind]
    prefix = kind.removeprefix("OS::").replace("::", "")
    schemas = schema["properties"]
    attributes = sorted(set(schema["attributes"]) - set(SKIPPED_ATTRIBUTES))
    minimal = {"create": definition(kind, samples, Values(), {})}
    cases = [build(f"{prefix}.attributes", 1, minimal, attributes)] if attributes else []
    skipped = {}
    for number, key in enumerate(sorted({*schemas, *samples.properties}), start=2):
        name = key.split("/")[0]
        values = samples.properties.get(key) or suggest_values(name, schemas[name])
        if isinstance(values, str):
            skipped[f"{prefix}.{key}"] = values
            continue
        steps = dict(zip(("create", "change"), values.values))
        if values.removable and not schemas.get(name, {}).get("required"):
            steps |= {"remove": None, "set": values.values[0]}
        definitions = {
            step: definition(kind, samples, values, {name: value}) for step, value in steps.items()
        }
        related = [
            each for each in attributes if name in each or each in RELATED_ATTRIBUTES.get(name, ())
        ]
        cases.append(build(f"{prefix}.{key}", number, definitions, related))
    return cases, skipped
