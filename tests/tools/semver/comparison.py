"""Applies the documented exceptions, and makes the checks that cargo-semver-checks lacks."""

from collections.abc import Iterator

from link import Item, Json, body, kind
from surface import Surface, matches

NON_EXHAUSTIVE = "non_exhaustive"


class Comparison:
    def __init__(self, released: Surface, current: Surface) -> None:
        self.released, self.current = released, current
        released_paths = {path for path, _ in released.paths}
        # An item that still has its released path is compared, even if no signature exposes the item any longer.
        kept = [(path, item_id) for path, item_id in current.exports if path in released_paths and current.workspace.require(item_id)]
        self.current_paths = sorted({*current.paths, *kept})
        by_path = {(path, kind(current.workspace.items[item_id]) == "function"): item_id for path, item_id in kept}
        # The path, the released item and the current item, once for each item that both versions have.
        self.pairs: dict[int, tuple[str, Item, Item]] = {}
        for path, item_id in sorted(released.paths, key=lambda export: len(export[0])):
            old = released.workspace.items[item_id]
            if (new_id := by_path.get((path, kind(old) == "function"))) is not None:
                self.pairs.setdefault(item_id, (path, old, current.workspace.items[new_id]))

    def _added(self, old: Item, new: Item) -> list[Item]:
        names = {child["name"] for child in self.released.children(old)}
        return [child for child in self.current.children(new) if kind(child) != "impl" and child["name"] not in names]

    def allow_new_fields(self, extensible: list[str]) -> None:
        """Hides new public fields from the tool. A private field would break `..` syntax, and is still reported."""
        for path, old, new in self.pairs.values():
            if kind(old) == kind(new) == "struct" and matches(path, extensible):
                for field in self._added(old, new):
                    if field["visibility"] == "public":
                        self.current.remove(new, field)

    def allow_breaks(self, added: list[str], now_non_exhaustive: list[str]) -> Iterator[str]:
        """Hides the listed changes from the tool, and reports the entries that match no change."""
        unused = {*added, *now_non_exhaustive}
        for path, old, new in self.pairs.values():
            for child in self._added(old, new):
                if f"{path}::{child['name']}" in added:
                    unused.discard(f"{path}::{child['name']}")
                    self.current.remove(new, child)
            if path in now_non_exhaustive and NON_EXHAUSTIVE in new["attrs"] and NON_EXHAUSTIVE not in old["attrs"]:
                unused.discard(path)
                old["attrs"].append(NON_EXHAUSTIVE)
        return (f"{path} is listed as a break in api.toml, but has not changed: remove the entry" for path in sorted(unused))

    def new_exhaustive_types(self, extensible: list[str], exhaustive: list[str]) -> Iterator[str]:
        seen = {new["id"] for _, _, new in self.pairs.values()}
        for path, item_id in sorted(self.current.paths, key=lambda export: len(export[0])):
            item = self.current.workspace.items[item_id]
            if item_id in seen or kind(item) not in ("struct", "enum") or NON_EXHAUSTIVE in item["attrs"]:
                continue
            seen.add(item_id)
            fields = [child for child in self.current.children(item) if kind(child) == "struct_field"]
            can_grow = kind(item) == "struct" and (matches(path, extensible) or any(field["visibility"] != "public" for field in fields))
            if not can_grow and path not in exhaustive:
                yield f"{path} is new, and could never gain a field or variant: mark the type #[non_exhaustive]"

    def changed_types(self) -> Iterator[str]:
        """Reports fields, parameters and results whose type has changed."""
        released_names = {old["id"]: path for path, old, _ in self.pairs.values()}
        current_names = {new["id"]: path for path, _, new in self.pairs.values()}
        for path, old, new in self.pairs.values():
            members = dict(self.current.members(new))
            parts = [(f"{path}::{name}", member, members[name]) for name, member in self.released.members(old) if name in members]
            for name, before, after in [(path, old, new), *parts]:
                if types(before, self.released, released_names) != types(after, self.current, current_names):
                    yield f"{name} has a different type or signature: restore the released one, and add a new item"


def types(item: Item, surface: Surface, names: dict[int, str]) -> Json:
    """Returns the types in an item's declaration, in a form that is independent of ids and of import paths."""

    def normalize(value: Json) -> Json:
        if isinstance(value, list):
            return [normalize(element) for element in value]
        if not isinstance(value, dict):
            return value
        if "path" in value and "id" in value:
            crate, *_, name = surface.workspace.summaries[value["id"]]["path"]
            # An internal type may move between crates, and a third-party type between private modules.
            return names.get(value["id"], name if crate.startswith("anneal_") else f"{crate}::{name}"), normalize(value["args"])
        return {key: normalize(field) for key, field in value.items()}

    inner = body(item)
    match kind(item):
        case "function":
            inputs = [parameter for _, parameter in inner["sig"]["inputs"]]
            return normalize([inputs, inner["sig"]["output"], inner["generics"], inner["header"]["is_async"]])
        case "struct_field":
            return normalize(inner)
        case "constant" | "static" | "assoc_const" | "type_alias":
            return normalize(inner["type"])
    return None
