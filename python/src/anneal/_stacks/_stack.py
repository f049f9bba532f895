"""Requests for the stack that stores a flow."""

from __future__ import annotations

import functools
import getpass
import json
import os
import secrets
import socket
import time
import uuid
from typing import TYPE_CHECKING, Any

from anneal._errors import ClusterError
from anneal._wire import api

from ._map_template import has_secret_items, reveal_items
from ._secret_copies import COPY_PREFIX, reveal_copies
from ._template import Resource, Template

if TYPE_CHECKING:
    from collections.abc import Iterator

    from anneal._cluster import Cluster

CREATE, UPDATE, UP = 1, 2, 3
#: The author of revisions that expand a map. Such a revision continues the previous change.
MAP_AUTHOR = "anneal:map"
#: The reasons for which a member rejects a request that raced with a new revision.
CONFLICTS = ("base_moved", "too_busy")
_TEMPLATE, _ENVIRONMENT = 1, 2
_CHUNK_BYTES = 1 << 20

Submission = tuple[Any, list[Any]]


class StackClient:
    """A client for one stack, selected by name."""

    def __init__(self, cluster: Cluster, name: str, namespace: str | None = None) -> None:
        """Select a stack, by default in the cluster client's namespace."""
        self.cluster = cluster
        self.name = name
        self.namespace = namespace or cluster.namespace

    def ref(self, **fields: Any) -> Any:
        """Return a `StackRef` message."""
        return api.StackRef(namespace=self.namespace, name=self.name, **fields)

    def show(self) -> Any:
        """Return the current `Stack` message."""
        return self.cluster.call("/anneal.v1.Stacks/Show", self.ref())

    def outputs(self) -> dict[str, Any]:
        """Return the stored form of the results so far, including those that derive from secrets."""
        reply = self.cluster.call("/anneal.v1.Stacks/Outputs", api.OutputsRequest(stack=self.ref(show_secrets=True)))
        return {item.name: json.loads(item.json) if item.json else None for item in reply.outputs}

    def resource(self, name: str, *, show_secrets: bool = False, **fields: Any) -> Any:
        """Return a `Resource` message, or None if the resource does not exist."""
        try:
            return self.cluster.call(
                "/anneal.v1.Resources/Show", api.ResourceRef(stack=self.ref(show_secrets=show_secrets), name=name, **fields)
            )
        except ClusterError as error:
            if error.reason != "resource_not_found":
                raise
        return None

    def has_object(self, name: str) -> bool:
        """Return whether a resource may have an object."""
        resource = self.resource(name)
        return resource is not None and (resource.observed != "absent" or bool(resource.deposed))

    def attributes(self, name: str) -> dict[str, Any]:
        """Return the attributes of a resource's object, which are empty if there is no object."""
        resource = self.resource(name, show_secrets=True)
        return {item.name: json.loads(item.json or "null") for item in resource.attributes} if resource else {}

    def resources(self, **filters: Any) -> Iterator[Any]:
        """Yield the matching resources, without attributes and dependencies."""
        return self._pages("/anneal.v1.Resources/List", api.ListResourcesRequest(stack=self.ref(), brief=True, **filters), "resources")

    def recent_events(self, **fields: Any) -> Iterator[Any]:
        """Yield the retained events, newest first."""
        return self._pages("/anneal.v1.Events/List", api.ListEventsRequest(stack=self.ref(), newest_first=True, **fields), "events")

    def oldest_event(self) -> Any:
        """Return the oldest retained event, or None."""
        return next(self._pages("/anneal.v1.Events/List", api.ListEventsRequest(stack=self.ref(), page_size=1), "events"), None)

    def changes_after(self, revision: int) -> list[Any]:
        """Return the later revisions, oldest first, except those that expand a map."""
        return [item for item in self.history() if item.revision > revision and MAP_AUTHOR not in item.by]

    def history(self) -> list[Any]:
        """Return the retained revisions, oldest first."""
        return list(self._pages("/anneal.v1.Stacks/History", api.HistoryRequest(stack=self.ref()), "revisions"))

    def _pages(self, method: str, request: Any, field: str) -> Iterator[Any]:
        while True:
            page = self.cluster.call(method, request)
            yield from getattr(page, field)
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token

    def load(self, revision: int = 0, *, with_secrets: bool = False) -> Template:
        """Return the template of a revision, by default the current one. To submit the result, pass `with_secrets`."""
        # Use the export, because the template on its own is only available as YAML.
        chunks = self.cluster.call_server_streaming("/anneal.v1.Stacks/Export", self.ref(revision=revision, show_secrets=with_secrets))
        export = json.loads(b"".join(chunk.data for chunk in chunks))
        document = export["template"]
        template = Template(str(document.get("description", "")), document.get("resources") or {})
        if with_secrets:
            values = export["environment"].get("parameters") or {}
            for name, parameter in (document.get("parameters") or {}).items():
                if name in values and name.startswith(COPY_PREFIX):
                    template.copies[values[name]] = name
                elif name in values:
                    kind = parameter["type"]
                    template.secrets[name] = kind, values[name] if kind == "string" else json.dumps(values[name])
            template.resources = reveal_copies(template.resources, template.copies)
        return template

    def load_for_matching(self, revision: int = 0) -> Template:
        """Return the template of a revision, with its secrets only if they identify steps."""
        template = self.load(revision)
        return self.load(revision, with_secrets=True) if has_secret_items(template) else template

    def load_if_retained(self, revision: int) -> Template:
        """Return a template like `load_for_matching`, or an empty template if the revision has expired."""
        try:
            return self.load_for_matching(revision)
        except ClusterError as error:
            if error.reason != "revision_gone":
                raise
        return Template()

    def pending_undos(self) -> dict[str, Resource]:
        """Return the calls of earlier runs whose undo is pending.

        If such a call were added again under a new name, the pending undo would remove its object.
        """
        return {name: resources[name] for resources, names in self.revisions_with_pending_undos() for name in names}

    def revisions_with_pending_undos(self) -> Iterator[tuple[dict[str, Resource], set[str]]]:
        """Yield the resources of earlier revisions, newest first, with the pending undos that each revision declared last."""
        names = {resource.name for resource in self.resources(phases=["unwanted"])}
        revision = self.show().revision if names else 0
        while names and (revision := revision - 1) > 0:
            # An older revision that settled may outlive a newer revision.
            resources = reveal_items(self.load_if_retained(revision))
            yield resources, names & resources.keys()
            names -= resources.keys()

    def submission(self, template: Template, verb: int, *, by: str = "", **fields: Any) -> Submission:
        """Build the header and documents of a submission. `fields` are set in the header."""
        header = api.SubmitHeader(request_id=request_id(), namespace=self.namespace, name=self.name, verb=verb, by=by or author(), **fields)
        for name, (_, value) in template.parameters().items():
            header.parameters.add(name=name, value=value)
        texts = _text_parts(_TEMPLATE, self.name, template.document())
        if environment := template.environment():
            texts += _text_parts(_ENVIRONMENT, f"{self.name} environment", environment)
        return header, texts

    def submit(self, submission: Submission) -> Any:
        """Send a submission, and return the `SubmitReply`."""
        header, texts = submission
        if all(text.offset == 0 for text in texts):
            return self.cluster.submit([api.SubmitChunk(whole=api.SubmitWhole(header=header, texts=texts))])
        return self.cluster.submit(_to_chunks(header, texts))

    def preview(self, submission: Submission) -> list[Any]:
        """Return the planned action for each resource."""
        items = self.cluster.call_bidirectional("/anneal.v1.Stacks/Preview", _to_chunks(*submission))
        return [item.resource for item in items if item.WhichOneof("item") == "resource"]


def find_stack(cluster: Cluster, call: Any) -> StackClient | None:
    """Return the stack that sent a call to a worker. A call names no namespace, and a worker may serve several."""

    def namespaces() -> Iterator[str]:
        yield cluster.namespace
        request = api.ListStacksRequest(all_namespaces=True, names=[call.stack])
        yield from (stack.namespace for stack in cluster.call("/anneal.v1.Stacks/List", request).stacks)

    for namespace in namespaces():
        stack = StackClient(cluster, call.stack, namespace)
        try:
            if (resource := stack.resource(call.resource)) and instances_of(resource, call):
                return stack
        except ClusterError as error:
            # A worker is an operator of each namespace that it serves, so a forbidden stack did not send the call.
            if error.reason not in ("stack_not_found", "not_allowed"):
                raise
    return None


def instances_of(resource: Any, call: Any) -> list[Any]:
    """Return the current or deposed instance of a resource on which a call acts, if any."""
    return [item for item in (resource, *resource.deposed) if call.instance.endswith(f"-{item.instance}")]


def _text_parts(kind: int, name: str, document: dict[str, Any]) -> list[Any]:
    text = json.dumps(document, allow_nan=False).encode()
    return [
        api.TextPart(kind=kind, name=name, data=text[offset : offset + _CHUNK_BYTES], offset=offset, size=len(text))
        for offset in range(0, len(text), _CHUNK_BYTES)
    ]


def _to_chunks(header: Any, texts: list[Any]) -> list[Any]:
    """Split a submission into stream chunks, because a large template does not fit in one message."""
    end = api.SubmitEnd(bytes=sum(len(text.data) for text in texts))
    return [api.SubmitChunk(header=header), *[api.SubmitChunk(text=text) for text in texts], api.SubmitChunk(end=end)]


def request_id() -> str:
    """Generate a version 7 UUID. Members use its timestamp to expire old requests."""
    value = (time.time_ns() // 1_000_000) << 80 | secrets.randbits(80)
    value = value & ~(0xF << 76) & ~(0x3 << 62) | 0x7 << 76 | 0x2 << 62
    return str(uuid.UUID(int=value))


@functools.cache
def author() -> str:
    """Return the name under which this process changes stacks."""
    try:
        user = getpass.getuser()
    except (KeyError, OSError):
        user = str(os.getuid())
    return f"{user}@{socket.gethostname()}"
