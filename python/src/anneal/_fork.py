"""Resets the package's state in the child of a `fork()`, which inherits locks and connections but no threads."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

_IMPORTING_PID = os.getpid()


def after_fork(reset: Callable[[], None]) -> Callable[[], None]:
    """Register a module-level function to run in every forked child, in import order. Use as a decorator.

    The function must replace locks instead of acquiring them. It must not start threads or contact a member, because most
    children never use Anneal.
    """
    os.register_at_fork(after_in_child=reset)
    return reset


def is_forked() -> bool:
    """Return whether this process inherited the package from its parent."""
    return os.getpid() != _IMPORTING_PID
