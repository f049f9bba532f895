"""Recognizes a stored record after its class has gained a field with a default."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any

from ._encode import encode
from ._format import RECORD, canonical, plain, tag_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable


def upgrade(data: Any, decode: Callable[[Any], Any]) -> Any:
    """Return stored data as the current classes would encode it, or `data` itself if they cannot."""
    if _has_record(data):
        # Decoding runs the validation code of the user's classes.
        with contextlib.suppress(Exception):
            return encode(decode(data))
    return data


def stored_forms(items: list[Any], stored: Iterable[Any], decode: Callable[[Any], Any]) -> list[Any]:
    """Replace each item that equals a `stored` item only after an upgrade with that stored item."""
    exact = {canonical(plain(old)): old for old in stored if _has_record(old)}
    upgraded = {canonical(plain(upgrade(old, decode))): old for old in exact.values()}
    forms = {key: old for key, old in upgraded.items() if key not in exact}
    return [forms.get(canonical(plain(item)), item) for item in items] if forms else items


def _has_record(data: Any) -> bool:
    if isinstance(data, dict):
        return tag_of(data) == RECORD or any(map(_has_record, data.values()))
    return isinstance(data, list) and any(map(_has_record, data))
