"""A mapping of limited size, for per-flow data in a process that runs flows indefinitely."""

from __future__ import annotations

import contextlib
from collections import OrderedDict
from typing import TypeVar

K = TypeVar("K")
V = TypeVar("V")


class BoundedDict(OrderedDict[K, V]):
    """A dictionary that evicts the least recently written entry. It has no lock, so it stays usable after `fork()`."""

    def __init__(self, max_entries: int) -> None:
        """Create an empty dictionary."""
        super().__init__()
        self._max_entries = max_entries

    def __setitem__(self, key: K, value: V) -> None:
        """Store an entry, and evict the oldest if the dictionary is full."""
        super().__setitem__(key, value)
        # Another thread may remove entries at the same time.
        with contextlib.suppress(KeyError):
            self.move_to_end(key)
            while len(self) > self._max_entries:
                self.popitem(last=False)

    def copy(self) -> dict[K, V]:  # type: ignore[override]
        """Return the entries as a plain dictionary."""
        return dict(self)
