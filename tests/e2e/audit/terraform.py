"""Writes a declaration as a `.tf` file for the test provider, and reads the configuration's plans."""

import platform
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from declaration import Declaration, Resource, owner_of
from journal import CloudObject, Desired, Permit, Settings, Verb

TYPE = "rehearsal_thing"


def install_provider(root: Path, provider: Path) -> Path:
    """Creates a mirror with the test provider, and returns the value for `TF_CLI_CONFIG_FILE`."""
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
    package = root / f"mirror/registry.opentofu.org/hashicorp/rehearsal/1.0.0/linux_{architecture}"
    package.mkdir(parents=True)
    # A wrapper keeps Anneal from hashing a large debug binary in every command.
    wrapper = package / "terraform-provider-rehearsal"
    wrapper.write_text(f"#!/bin/sh\nexec {shlex.quote(str(provider))}\n")
    wrapper.chmod(0o755)
    settings = root / "tofurc"
    settings.write_text(f'provider_installation {{\n  filesystem_mirror {{ path = "{root}/mirror" }}\n}}\n')
    return settings


class Terraform:
    source = "."
    plan_format = "terraform-json"
    timeout_status = 408  # The test provider hides a 5xx status by retrying.

    def __init__(self, directory: Path, url: str) -> None:
        self._path, self._url = directory / "main.tf", url
        # While this file exists, every create returns an error together with its object.
        self.taint_marker = directory.parent / "taint"

    def write(self, declaration: Declaration) -> None:
        addresses = {resource.key: self.address(resource) for resource in declaration}
        blocks = [f'provider "rehearsal" {{\n  endpoint = "{self._url}"\n}}\n']
        blocks += [self._block(resource, addresses) for resource in declaration]
        moved = (resource for resource in declaration if resource.moved)
        blocks += [f"moved {{\n  from = {TYPE}.{old.key}\n  to = {self.address(old)}\n}}\n" for old in moved]
        self._path.write_text("\n".join(blocks))

    def address(self, resource: Resource) -> str:
        return f"{TYPE}.{resource.label}"

    def permits(self, plan: Any, desired: Desired, objects: list[CloudObject]) -> Iterator[Permit]:
        for entry in plan.get("resource_changes", []):
            actions, before, after = (entry["change"][part] for part in ("actions", "before", "after"))
            for verb in (verb for verb in Verb if verb in actions):
                object_id = None if verb is Verb.CREATE or not before else before.get("id")
                settings = None if verb is Verb.DELETE else Settings(after["name"], after["place"], after["value"])
                yield Permit(verb, owner_of(entry["address"]), settings, object_id)
        # The plan names a deposed object by its address: it is an object that the prior state lacks.
        current = {(entry["change"]["before"] or {}).get("id") for entry in plan.get("resource_changes", [])}
        owners = {owner_of(entry["address"]) for entry in plan.get("deposed_objects", [])}
        for found in objects:
            if found.owner in owners and found.id not in current:
                yield Permit(Verb.DELETE, found.owner, object_id=found.id)

    def _block(self, resource: Resource, addresses: dict[str, str]) -> str:
        is_group = resource.count is not None
        settings = resource.member(f"${{count.index + {resource.first}}}") if is_group else resource.settings
        owner = f"{resource.key}/${{count.index}}" if is_group else resource.key
        refs = ", ".join(f"{addresses[need]}.id" for need in resource.needs)
        return f"""resource "{TYPE}" "{resource.label}" {{
  {f"count = {resource.count}" if is_group else ""}
  stack = "{owner}"
  name = "{settings.name}"
  place = "{settings.place}"
  value = {settings.value}
  refs = [{refs}]
  fault = "fail_after@create"
  while_file = "{self.taint_marker}"
  lifecycle {{
    prevent_destroy = {str(resource.protected).lower()}
    {"create_before_destroy = true" if resource.create_first else ""}
  }}
}}
"""
