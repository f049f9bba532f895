"""Merges the rustdoc JSON of several crates, so that a re-export leads to the item's definition."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

Json = Any
Item = dict[str, Json]

# The version of rustdoc's format whose fields this module knows.
FORMAT_VERSION = 61
# The fields that hold an id or a list of ids.
ID_FIELDS = {"id", "parent", "items", "fields", "variants", "impls", "implementations"}
HIDDEN = {"other": "#[doc(hidden)]"}


class ApiError(Exception):
    """The API cannot be determined, so nothing was compared."""


def kind(item: Item) -> str:
    return next(iter(item["inner"]))


def body(item: Item) -> Json:
    return item["inner"][kind(item)]


def renumber(value: Json, new_id: Callable[[int], int], holds_ids: bool = False) -> Json:
    if isinstance(value, dict):
        # `tuple` lists the field ids of a struct or variant, but the element types of a tuple type.
        return {key: renumber(field, new_id, key in ID_FIELDS or key == "tuple") for key, field in value.items()}
    if isinstance(value, list):
        return [renumber(element, new_id, holds_ids) for element in value]
    return new_id(value) if holds_ids and isinstance(value, int) else value


class Workspace:
    """The items of all crates in a directory of rustdoc JSON files, with ids that are unique across crates."""

    def __init__(self, directory: Path) -> None:
        self.items: dict[int, Item] = {}
        self.summaries: dict[int, Json] = {}
        self.roots: dict[str, int] = {}
        self._ids: dict[tuple[Json, ...], int] = {}
        for file in sorted(directory.glob("*.json")):
            self._add(file.stem, json.loads(file.read_text()))

    def _add(self, name: str, crate: Json) -> None:
        if crate["format_version"] != FORMAT_VERSION:
            raise ApiError(f"rustdoc wrote format {crate['format_version']}, not {FORMAT_VERSION}: update {__file__}")

        def new_id(old: int) -> int:
            # Crates number an item differently, but agree on the path of its definition.
            summary = crate["paths"].get(str(old))
            key = (summary["kind"], *summary["path"]) if summary else (name, old)
            new = self._ids.setdefault(key, len(self._ids))
            if summary:
                self.summaries[new] = {**summary, "crate_id": 1}
            return new

        self.target = crate["target"]
        self.roots[name] = new_id(crate["root"])
        for item in crate["index"].values():
            # Blanket implementations follow from the other implementations, and are most of the file.
            if item["crate_id"] == 0 and not (kind(item) == "impl" and body(item)["blanket_impl"]):
                item = renumber({**item, "docs": None, "links": {}}, new_id)
                self.items[item["id"]] = item

    def definition_path(self, item_id: int) -> str:
        return "::".join(self.summaries[item_id]["path"])

    def require(self, item_id: int) -> Item | None:
        """Returns an item of the workspace, or `None` for a third-party item."""
        if item_id not in self.items and self.definition_path(item_id).startswith("anneal_"):
            raise ApiError(f"the public API includes {self.definition_path(item_id)}: add its crate to `crates` in api.toml")
        return self.items.get(item_id)

    def exports(self, module_id: int, prefix: str) -> Iterator[tuple[str, int]]:
        """Yields every documented path below a module, with the id of its item."""
        for name, item_id in self._names(module_id):
            path = f"{prefix}::{name}"
            if item_id in self.items and kind(self.items[item_id]) == "module":
                yield from self.exports(item_id, path)
            else:
                yield path, item_id

    def _names(self, module_id: int) -> list[tuple[str, int]]:
        named, globbed = [], []
        for item in (self.items[item_id] for item_id in body(self.items[module_id])["items"]):
            if item["visibility"] != "public" or HIDDEN in item["attrs"]:
                continue
            if kind(item) != "use":
                named.append((item["name"], item["id"]))
            elif not body(item)["is_glob"]:
                named.append((body(item)["name"], body(item)["id"]))
            elif (source := self.require(body(item)["id"])) and kind(source) == "module":
                globbed += self._names(source["id"])
            else:
                raise ApiError(f"cannot follow `pub use {body(item)['source']}::*`: name the items instead")
        shadowed = {name for name, _ in named}
        return named + [(name, item_id) for name, item_id in globbed if name not in shadowed]
