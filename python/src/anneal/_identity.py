"""The identity of the program, which selects its local state, owns its flows and qualifies the steps of `__main__`.

The strings that are derived from a path are stored, and must not change.
"""

from __future__ import annotations

import functools
import hashlib
import logging
import os
import re
import secrets
import sys
from dataclasses import dataclass
from pathlib import Path

from . import _launchers
from ._errors import AnnealError

_VARIABLE = "ANNEAL_APP"
_LEGACY = "legacy"
_NAME = re.compile(r"[A-Za-z][A-Za-z0-9_-]{0,62}")
# Chosen at import, so that forked children agree with their parent.
_SESSION = f"session-{secrets.token_hex(6)}"


@dataclass(frozen=True)
class Identity:
    """The names under which a program stores its flows."""

    setting: str
    """The argument of `identify` that selects this identity."""
    owner: str
    directory_name: str
    main_prefix: str


_explicit: Identity | None = None
_is_in_use = False


def _hashed(path: Path, digits: int) -> str:
    return f"{path.stem}-{hashlib.sha256(str(path).encode()).hexdigest()[:digits]}"


def _from_path(path: Path) -> Identity:
    return Identity(str(path), str(path), _hashed(path, 8), _hashed(path, 6))


def _from_argv() -> Identity:
    """Return the identity of a script. Earlier releases identified every program this way."""
    owner, directory, prefix = (Path(sys.argv[0] or default).resolve() for default in ("python", "interactive", "main"))
    return Identity(_LEGACY, str(owner), _hashed(directory, 8), _hashed(prefix, 6))


# A relative `sys.argv[0]` resolves differently after the script changes its working directory. To keep matching stored
# state, flows resolve the path once, through this cache, while steps resolve the path at each definition.
_script = functools.cache(_from_argv)


def _parse(setting: str, source: str) -> Identity:
    if setting == _LEGACY:
        return _from_argv()
    if "/" in setting:
        return _from_path(Path(setting).resolve())
    if not _NAME.fullmatch(setting):
        raise AnnealError(
            f"invalid application name {setting!r} in {source}: use up to 63 letters, digits, `_` and `-`, starting with a letter, "
            "or the path of a program, such as ./order.py"
        )
    return Identity(setting, f"application {setting}", f"{setting}.app", f"{setting}-main")


@functools.cache
def _detected() -> Identity | None:
    """Return the default identity, or None if `sys.argv[0]` identifies the program."""
    if _launchers.is_test_run():
        return None
    if _launchers.is_interactive():
        notebook = _launchers.notebook_path()
        return _from_path(notebook) if notebook else _parse(_SESSION, "the session")
    path = _launchers.pending_main_module() or _launchers.application_path()
    return _from_path(path) if path else None


@functools.cache
def _default() -> Identity | None:
    if setting := os.environ.get(_VARIABLE):
        return _parse(setting, _VARIABLE)
    detected = _detected()
    if detected and detected.setting == _SESSION:
        logging.getLogger("anneal").warning("To resume this session's flows in a later session, call anneal.identify(%r) there.", _SESSION)
    return detected


def _use() -> Identity | None:
    """Return the identity, or None for a script, and prevent later changes."""
    global _is_in_use  # noqa: PLW0603 - process-wide identity
    identity = _explicit or _default()
    _is_in_use = True
    return identity


def identify(name: str | os.PathLike[str]) -> None:
    """Set the identity of this program, overriding `ANNEAL_APP`. Call this function before defining steps.

    Processes with the same identity share their flows and their local state, wherever and however they were started.

    Args:
        name: An application name such as "shop"; the path of a script, notebook or application module, such as
            "./order.py", to share that program's flows; or "legacy" for the identity that `sys.argv[0]` implies.

    Raises:
        AnnealError: The name is invalid, or steps or flows already use another identity.

    """
    global _explicit  # noqa: PLW0603 - process-wide identity
    identity = _parse(name if isinstance(name, str) else str(Path(name).resolve()), "anneal.identify()")
    if not _is_in_use:
        _explicit = identity
    # Allow conflicting identities in a test run, which may import several applications and uses temporary state.
    elif identity.owner != owner() and not is_temporary():
        raise AnnealError(
            f"cannot identify this program as {identity.owner}, because it already runs as {owner()}: call anneal.identify() "
            "before defining steps or starting flows. In a notebook, restart the kernel first"
        )


def owner() -> str:
    """Return the owner that is recorded in this program's flows."""
    return (_use() or _script()).owner


def main_prefix() -> str:
    """Return the name that replaces `__main__` in step types."""
    return (_use() or _from_argv()).main_prefix


def directory_name() -> str:
    """Return the name of the directory that contains the program's local state."""
    return f"test-{_SESSION}" if is_temporary() else (_use() or _from_argv()).directory_name


def label() -> str:
    """Return a short name for display."""
    identity = _explicit or _default() or _from_argv()
    return Path(identity.owner.removeprefix("application ")).stem


@functools.cache
def is_server() -> bool:
    """Return whether a server such as uvicorn or gunicorn loaded the program."""
    return _launchers.application_path() is not None


@functools.cache
def is_temporary() -> bool:
    """Return whether local state is discarded when the program exits, so that every test run starts without flows."""
    return _launchers.is_test_run() and not os.environ.get(_VARIABLE)


def is_anonymous() -> bool:
    """Return whether the identity was generated for this interactive session."""
    identity = _use()
    return identity is not None and identity.setting == _SESSION


@functools.cache
def previous() -> tuple[Identity, ...]:
    """Return the identities under which this program may have stored flows, in an earlier release or before it had a name."""
    current = _use()
    if current is None or current.setting == _LEGACY:
        return ()
    candidates = [_detected(), _from_argv(), _AT_IMPORT, *map(_from_path, _launchers.server_paths() if is_server() else ())]
    return tuple({other.owner: other for other in candidates if other and other.owner != current.owner}.values())


# `python -m` replaces this placeholder once it has imported the parent packages.
_AT_IMPORT = _from_path(Path("-m").resolve()) if sys.argv[:1] == ["-m"] else None
