"""The resources that the user declares, in no particular language, and random edits of them."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import StrEnum
from random import Random

from journal import Declared, Desired, Settings
from profiles import Profile, Syntax

# More resources make each step slower, and faults no more likely.
MAX_RESOURCES = 6


class Lookup(StrEnum):
    """How an `Anneal::Http` resource learns the outcome of an interrupted create."""

    SEARCH = "search"
    KEY = "key"
    NONE = "none"


@dataclass(frozen=True)
class Resource:
    key: str  # Tags the objects. Never used for another resource.
    settings: Settings
    needs: tuple[str, ...] = ()  # The keys of earlier resources that are not groups.
    count: int | None = None  # The size of a group.
    first: int = 0  # The number in the name of member 0. Raising the number shifts a `count` list.
    moved: bool = False
    protected: bool = False
    immutable: bool = False
    create_first: bool = False
    rolling: bool = False
    lookup: Lookup = Lookup.SEARCH

    @property
    def label(self) -> str:
        """The name of the resource in the source file."""
        return f"{self.key}_moved" if self.moved else self.key

    def member(self, number: object) -> Settings:
        """Returns the settings of a group member. `number` may be an expression of the source language."""
        return replace(self.settings, name=f"{self.settings.name}-{number}", place=f"{self.settings.place}-{number}")


Declaration = tuple[Resource, ...]


def owner_of(name: str) -> str:
    """Converts `r1_moved`, `r2/0` or `rehearsal_thing.r2[0]` to the tag of the resource's objects."""
    return name.rpartition(".")[2].replace("_moved", "").replace("[", "/").rstrip("]")


def expand(declaration: Declaration) -> Desired:
    desired = {}
    for resource in declaration:
        single = Declared(resource.settings, resource.needs, resource.protected, resource.immutable)
        if resource.count is None:
            desired[resource.key] = single
        for index in range(resource.count or 0):
            desired[f"{resource.key}/{index}"] = replace(single, settings=resource.member(resource.first + index))
    return desired


def unprotected(declaration: Declaration) -> Declaration:
    return tuple(replace(resource, protected=False) for resource in declaration)


def relocated(resource: Resource) -> Resource:
    """Returns an edit of `resource` that requires a replacement."""
    place = "west" if resource.settings.place == "east" else "east"
    return replace(resource, settings=replace(resource.settings, place=place))


def with_resource(declaration: Declaration, edited: Resource) -> Declaration:
    return tuple(edited if resource.key == edited.key else resource for resource in declaration)


class Editor:
    def __init__(self, profile: Profile) -> None:
        self._profile = profile
        self._keys = 0

    def initial(self, rng: Random) -> Declaration:
        declaration: Declaration = ()
        for is_group in (False, False, True, False):
            declaration = self._add(declaration, rng, is_group=is_group)
        return declaration

    def edit(self, declaration: Declaration, rng: Random, *, may_protect: bool) -> Declaration:
        """Makes up to three edits. Some edits would destroy a protected object, and must not be carried out."""
        edits: list[Callable[[Declaration, Random], Declaration]] = [self._add, self._remove, self._rename]
        edits += [self._update, self._update, self._relocate, self._relocate, self._resize]
        if may_protect:
            edits.append(self._toggle_protection)
        for _ in range(rng.randint(1, 3)):
            declaration = rng.choice(edits)(declaration, rng)
        return declaration

    def dependent_of(self, resource: Resource) -> Resource:
        key = self._new_key()
        return Resource(key, Settings(key), needs=(resource.key,))

    def _new_key(self) -> str:
        self._keys += 1
        return f"r{self._keys}"

    def _add(self, declaration: Declaration, rng: Random, *, is_group: bool | None = None) -> Declaration:
        if len(declaration) >= MAX_RESOURCES:
            return self._remove(declaration, rng)
        is_group = rng.random() < 0.2 if is_group is None else is_group
        key, is_unique = self._new_key(), self._profile.unique_names
        singles = [resource.key for resource in declaration if resource.count is None]
        resource = Resource(
            key,
            Settings(f"unique-{key}" if is_unique else key),
            needs=tuple(need for need in singles if rng.random() < 0.35),
            count=2 if is_group else None,
            protected=not is_group and rng.random() < 0.1,
            immutable=self._profile.syntax is Syntax.TEMPLATE and rng.random() < 0.2,
            create_first=not is_unique and rng.random() < 0.4,
            rolling=rng.random() < 0.3,
            lookup=rng.choice([Lookup.SEARCH, *Lookup]),
        )
        return (*declaration, resource)

    def _remove(self, declaration: Declaration, rng: Random) -> Declaration:
        if len(declaration) <= 2:
            return self._add(declaration, rng)
        key = rng.choice(declaration).key
        rest = (resource for resource in declaration if resource.key != key)
        return tuple(replace(kept, needs=tuple(need for need in kept.needs if need != key)) for kept in rest)

    def _rename(self, declaration: Declaration, rng: Random) -> Declaration:
        """Renames a resource without `moved`. The new object has the name of the old object."""
        old = rng.choice(declaration)
        new = replace(old, key=self._new_key(), moved=False)
        return tuple(
            new if other is old else replace(other, needs=tuple(new.key if n == old.key else n for n in other.needs))
            for other in declaration
        )

    def _update(self, declaration: Declaration, rng: Random) -> Declaration:
        resource = rng.choice(declaration)
        settings = replace(resource.settings, value=resource.settings.value + 1)
        return with_resource(declaration, replace(resource, settings=settings))

    def _relocate(self, declaration: Declaration, rng: Random) -> Declaration:
        resource = rng.choice(declaration)
        place = rng.choice([place for place in ("east", "west", "north") if place != resource.settings.place])
        return with_resource(declaration, replace(resource, settings=replace(resource.settings, place=place)))

    def _resize(self, declaration: Declaration, rng: Random) -> Declaration:
        groups = [resource for resource in declaration if resource.count is not None]
        if not groups:
            return self._add(declaration, rng, is_group=True)
        group = rng.choice(groups)
        if group.count and self._profile.syntax is Syntax.TERRAFORM and rng.random() < 0.4:
            return with_resource(declaration, replace(group, first=group.first + 1, count=group.count - 1))
        count = rng.choice([count for count in range(4) if count != group.count])
        return with_resource(declaration, replace(group, count=count))

    def _toggle_protection(self, declaration: Declaration, rng: Random) -> Declaration:
        resource = rng.choice(declaration)
        return with_resource(
            declaration, replace(resource, protected=resource.count is None and not resource.protected)
        )
