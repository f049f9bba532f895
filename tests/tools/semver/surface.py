"""Selects the public API from a workspace, and presents that API as the rustdoc JSON of a single crate."""

import itertools
from collections.abc import Iterable, Iterator
from fnmatch import fnmatchcase

from link import FORMAT_VERSION, HIDDEN, ApiError, Item, Json, Workspace, body, kind


def matches(path: str, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(path, pattern) for pattern in patterns)


def child_lists(item: Item) -> list[list[int]]:
    """Returns the lists that hold the ids of an item's fields, variants, methods and implementations."""
    if kind(item) not in ("struct", "enum", "union", "variant", "trait", "impl"):
        return []
    inner = body(item)
    lists = [inner[key] for key in ("variants", "fields", "items", "impls", "implementations") if key in inner]
    if isinstance(inner.get("kind"), dict):
        (fields,) = inner["kind"].values()
        lists.append(fields if isinstance(fields, list) else fields["fields"])
    return lists


def mentioned_ids(value: Json) -> Iterator[int]:
    """Yields the types and traits that a signature names."""
    if isinstance(value, dict):
        if "path" in value and "id" in value:
            yield value["id"]
        value = list(value.values())
    if isinstance(value, list):
        for element in value:
            yield from mentioned_ids(element)


class Surface:
    """The items that `public` names, and every type that their signatures expose."""

    def __init__(self, workspace: Workspace, public: list[str], internal: list[str], only: dict[str, list[str]]) -> None:
        self.workspace = workspace
        self._remove_hidden_methods()
        self.exports = [export for name, root in workspace.roots.items() for export in workspace.exports(root, name)]
        for pattern in public:
            if not any(fnmatchcase(path, pattern) for path, _ in self.exports):
                raise ApiError(f"no item matches `{pattern}`, which api.toml lists as public")
        excluded = {item_id for path, item_id in self.exports if matches(path, internal)}
        roots = [(path, item_id) for path, item_id in self.exports if matches(path, public)]
        for path, item_id in roots:
            if item := workspace.require(item_id):
                self._remove_members(item, path, internal, only.get(path))
        self.ids: set[int] = set()
        pending = [item_id for _, item_id in roots]
        while pending:
            item_id = pending.pop()
            if item_id not in self.ids and item_id not in excluded and (item := workspace.require(item_id)):
                self.ids.add(item_id)
                for part in (item, *(member for _, member in self.members(item))):
                    if part is item or HIDDEN not in part["attrs"]:
                        pending += mentioned_ids(part["inner"])

        # A caller can use a returned type without importing it, but the tool checks only importable types.
        unnamed = self.ids - {item_id for _, item_id in self.exports}
        self.exports += [(f"unnamed::{workspace.items[item_id]['name']}", item_id) for item_id in sorted(unnamed)]

        # The paths of an internal crate count only for a type that has no other name.
        public_crates = [pattern.split("::")[0] + "::*" for pattern in public]
        selected = [(path, item_id) for path, item_id in self.exports if item_id in self.ids]
        has_public_path = {item_id for path, item_id in selected if matches(path, public_crates)}
        self.paths = [(path, item_id) for path, item_id in selected if item_id not in has_public_path or matches(path, public_crates)]

    def _remove_hidden_methods(self) -> None:
        """Hidden fields and variants stay, because they decide which literals and patterns compile."""
        for item in self.workspace.items.values():
            for child in list(self.children(item)):
                if HIDDEN in child["attrs"] and kind(child) not in ("struct_field", "variant"):
                    self.remove(item, child)

    def _remove_members(self, item: Item, path: str, internal: list[str], kept: list[str] | None) -> None:
        """Removes the fields, variants and methods that are internal, or that `kept` does not list."""
        for child in list(self.children(item)):
            if kind(child) == "impl":
                if body(child)["trait"] is None:
                    self._remove_members(child, path, internal, kept)
            elif matches(f"{path}::{child['name']}", internal) or (kept is not None and child["name"] not in kept):
                self.remove(item, child)

    def children(self, item: Item) -> Iterator[Item]:
        return (self.workspace.items[child] for ids in child_lists(item) for child in ids if child in self.workspace.items)

    def members(self, item: Item) -> Iterator[tuple[str, Item]]:
        """Yields the public fields, variants and methods of an item, with their relative paths."""
        for child in self.children(item):
            if kind(child) == "impl":
                if body(child)["trait"] is None:
                    yield from self.members(child)
            elif child["visibility"] in ("public", "default"):
                # A field and a method can have the same name.
                name = child["name"] + ("()" if kind(child) == "function" else "")
                yield name, child
                yield from ((f"{name}::{inner}", member) for inner, member in self.members(child))

    def remove(self, parent: Item, child: Item) -> None:
        for ids in child_lists(parent):
            ids[:] = [item_id for item_id in ids if item_id != child["id"]]

    def as_crate(self, paths: list[tuple[str, int]]) -> Json:
        """Returns a crate whose modules re-export each item under the given paths."""
        items, summaries = self.workspace.items, self.workspace.summaries
        index: dict[int, Item] = {}

        def copy(item: Item) -> None:
            index[item["id"]] = item
            for ids in child_lists(item):
                ids[:] = [item_id for item_id in ids if item_id in items]
            for child in self.children(item):
                copy(child)

        fresh_ids = itertools.count(max(*items, *summaries) + 1)

        def create(name: str | None, inner: Json) -> Item:
            item = {"id": next(fresh_ids), "crate_id": 0, "name": name, "visibility": "public", "inner": inner}
            index[item["id"]] = item | {"span": None, "docs": None, "links": {}, "attrs": [], "deprecation": None}
            return item

        modules = {"": create("api", {"module": {"is_crate": True, "items": [], "is_stripped": False}})}

        def module(path: str) -> Item:
            if path not in modules:
                parent, _, name = path.rpartition("::")
                modules[path] = create(name, {"module": {"is_crate": False, "items": [], "is_stripped": False}})
                body(module(parent))["items"].append(modules[path]["id"])
            return modules[path]

        for item_id in self.ids | {item_id for _, item_id in paths}:
            copy(items[item_id])
        for path, item_id in paths:
            parent, _, name = path.rpartition("::")
            export = create(None, {"use": {"source": path, "name": name, "id": item_id, "is_glob": False}})
            body(module(parent))["items"].append(export["id"])
        return {
            "root": modules[""]["id"],
            "crate_version": None,
            "includes_private": True,
            "index": index,
            "paths": {item_id: {**summary, "crate_id": 0 if item_id in index else 1} for item_id, summary in summaries.items()},
            "external_crates": {},
            "target": self.workspace.target,
            "format_version": FORMAT_VERSION,
        }
