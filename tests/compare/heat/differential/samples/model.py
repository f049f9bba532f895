"""The description of sample values. `{n}` in any string expands to the number of the case."""

from dataclasses import dataclass, field
from typing import Any

from ..case import ref


class Values:
    """Two values of a property. With a single value, the property is only removed and set."""

    def __init__(
        self,
        *values: Any,
        given: dict[str, Any] | None = None,
        needs: tuple[str, ...] = (),
        removable: bool = True,
    ) -> None:
        self.values = values
        # Overrides the type's base properties. `None` removes a base property.
        self.given = given or {}
        # Library resources that the resource depends on without referring to them.
        self.needs = needs
        self.removable = removable


def either(name: str, **options: Any) -> Values:
    """Returns references to both library resources of a pair."""
    return Values(ref(f"{name}_a"), ref(f"{name}_b"), **options)


@dataclass(frozen=True)
class TypeSamples:
    """The smallest valid definition of a type, and the values that a schema cannot suggest."""

    base: dict[str, Any]
    # A string is the reason why the property cannot be exercised. A key of the form
    # `property/variant` adds another case for a property.
    properties: dict[str, Values | str] = field(default_factory=dict)
    needs: tuple[str, ...] = ()
