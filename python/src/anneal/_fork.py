"""Resets the package's state in the child of a `fork()`, which inherits locks and connections but no threads."""

from __future__ import annotations

import contextlib
import os
import sys
import traceback
from typing import TYPE_CHECKING, NoReturn, TypeVar

if TYPE_CHECKING:
    from collections.abc import Callable

_IMPORTING_PID = os.getpid()
T = TypeVar("T")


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


def call_in_this_process(function: Callable[[], T]) -> T:
    """Call a step's code. A child that the code forks exits when it leaves the code, instead of continuing as a worker."""
    pid = os.getpid()
    try:
        result = function()
    except BaseException as error:
        if os.getpid() != pid:
            _exit_child(error)
        raise
    if os.getpid() != pid:
        _exit_child(SystemExit())
    return result


def _exit_child(error: BaseException) -> NoReturn:
    status = 1
    with contextlib.suppress(Exception):
        if isinstance(error, SystemExit) and isinstance(error.code, int | None):
            status = error.code or 0
        else:
            traceback.print_exception(error)
        sys.stdout.flush()
        sys.stderr.flush()
    os._exit(status)
