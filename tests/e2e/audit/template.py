"""Writes a declaration as a template of `Anneal::Http` resources, and reads the template's plans."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from declaration import Declaration, Lookup, Resource, owner_of
from journal import CloudObject, Desired, Permit, Verb

# Anneal waits for this long before it trusts a search that finds no object.
REQUEST_TIMEOUT_SECONDS = 5


class Template:
    source = "stack.json"
    plan_format = "json"
    timeout_status = 504

    def __init__(self, directory: Path, url: str) -> None:
        self._path, self._url = directory / self.source, url

    def write(self, declaration: Declaration) -> None:
        labels = {resource.key: resource.label for resource in declaration}
        template = {
            "heat_template_version": "2021-04-16",
            "moved": {key: label for key, label in labels.items() if key != label},
            "resources": {resource.label: self._definition(resource, labels) for resource in declaration},
        }
        self._path.write_text(json.dumps(template, indent=2))

    def address(self, resource: Resource) -> str:
        return resource.label

    def permits(self, plan: Any, desired: Desired, objects: list[CloudObject]) -> Iterator[Permit]:
        for change in plan["resources"]:
            owner, action = owner_of(change["name"]), change["action"]
            existing = [found.id for found in objects if found.owner == owner]
            is_replaced = action == "replace" or change["may_be_replaced"]
            if owner in desired and (is_replaced or action == "create"):
                yield Permit(Verb.CREATE, owner, desired[owner].settings)
            if owner in desired and action in ("update", "take_back"):
                yield Permit(Verb.UPDATE, owner, desired[owner].settings)
            if is_replaced or action == "delete" or change["may_be_deleted"]:
                yield Permit(Verb.DELETE, owner)
            elif change["delete_replaced"] or (action == "take_back" and len(existing) > 1):
                # The plan does not identify the earlier objects that it deletes.
                yield from (Permit(Verb.DELETE, owner, object_id=object_id) for object_id in existing)

    def _definition(self, resource: Resource, labels: dict[str, str]) -> dict[str, Any]:
        definition: dict[str, Any] = {"type": "Anneal::Http", "properties": self._properties(resource, labels)}
        if resource.count is not None:
            group = {"count": resource.count, "resource_def": definition}
            policy = {"update_policy": {"rolling_update": {"max_batch_size": 1}}} if resource.rolling else {}
            return {"type": "OS::Heat::ResourceGroup", "properties": group, **policy}
        if resource.create_first:
            definition["replacement_policy"] = "create_first"
        return {**definition, "protect": resource.protected}

    def _properties(self, resource: Resource, labels: dict[str, str]) -> dict[str, Any]:
        is_group = resource.count is not None
        settings = resource.member("%index%") if is_group else resource.settings
        refs = [{"get_resource": labels[need]} for need in resource.needs]
        properties: dict[str, Any] = {
            "url": f"{self._url}/{settings.place}",
            "body": {"stack": f"{resource.key}/%index%" if is_group else resource.key, "refs": refs, **vars(settings)},
            "create": {"path": "/objects", "headers": {"x-tag": "{instance}"}},
            "read": {"path": "/objects/{id}"},
            "delete": {"path": "/objects/{id}"},
            "timeout_seconds": REQUEST_TIMEOUT_SECONDS,
        }
        if not resource.immutable:
            properties["update"] = {"path": "/objects/{id}"}
        if resource.lookup is Lookup.SEARCH:
            properties["find"] = {"path": "/objects?tag={instance}", "items": "/items"}
        if resource.lookup is Lookup.KEY:
            properties["idempotency_header"] = "idempotency-key"
        return properties
