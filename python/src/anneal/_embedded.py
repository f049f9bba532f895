"""Starts embedded members, which run on this machine while a program uses them."""

from __future__ import annotations

import contextlib
import fcntl
import functools
import os
import shutil
import subprocess
import sys
import threading
from pathlib import Path
from typing import TYPE_CHECKING

from . import _identity
from ._errors import ClusterError

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

_MAX_LOG_CHARACTERS = 2000
_ADDRESSES: dict[Path, str] = {}
_LOCK = threading.Lock()
# A child that is forked while a member starts would inherit the start-up lock and pipes, and never release them.
os.register_at_fork(before=_LOCK.acquire, after_in_parent=_LOCK.release, after_in_child=_LOCK.release)


def find_binary() -> str:
    """Return the `anneal` executable: `ANNEAL_BINARY`, the executable that was installed with this package, or one in `PATH`."""
    if override := os.environ.get("ANNEAL_BINARY"):
        if executable := shutil.which(override):
            return executable
        raise ClusterError(f"executable {override} not found (set by ANNEAL_BINARY)")
    for candidate in (str(Path(__file__).parent / "bin" / "anneal"), "anneal"):
        if executable := shutil.which(candidate):
            return executable
    raise ClusterError("`anneal` not found in PATH: install it, or set ANNEAL_ENDPOINTS to use an existing cluster")


def state_directory(name: str) -> Path:
    """Return the path of the state directory with this name."""
    if override := os.environ.get("ANNEAL_FLOWS_DIR"):
        return Path(override, name).absolute()
    return Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state", "anneal", "flows", name)


def has_state(name: str | None = None) -> bool:
    """Return whether a member has run in the state directory with this name, by default the directory of this program."""
    return (state_directory(name or _identity.directory_name()) / "member").is_dir()


def is_embedded(address: str) -> bool:
    """Return whether `address` belongs to an embedded member that this process keeps running."""
    return address in _ADDRESSES.values()


@functools.cache
def default_address() -> str:
    """Return the address of this program's embedded member, starting the member if needed."""
    return shared_member(state_directory(_identity.directory_name()), is_temporary=_identity.is_temporary())


def shared_member(directory: Path, *, is_temporary: bool = False) -> str:
    """Return the address of the member in `directory`, and keep the member running until this process and its forks have exited."""
    with _LOCK:
        if directory not in _ADDRESSES:
            with contextlib.ExitStack() as stack:
                directory.mkdir(parents=True, exist_ok=True, mode=0o700)
                users = stack.enter_context((directory / "users").open("w"))
                fcntl.flock(stack.enter_context((directory / "starting").open("w")), fcntl.LOCK_EX)
                fcntl.flock(users, fcntl.LOCK_SH)
                if _is_supervised(directory):
                    _ADDRESSES[directory] = (directory / "address").read_text()
                else:
                    supervisor, _ADDRESSES[directory] = _start(directory, (), {}, is_temporary=is_temporary)
                    # The supervisor is detached and exits by itself, so `Popen` must not track it as a running child.
                    supervisor.returncode = 0
                # Leak a duplicate file descriptor, which holds the lock until the process exits.
                os.dup(users.fileno())
        return _ADDRESSES[directory]


@contextlib.contextmanager
def private_member(directory: Path, arguments: Sequence[str] = (), environment: Mapping[str, str] | None = None) -> Iterator[str]:
    """Run a member in `directory` until the block ends or this process dies, and yield the member's address.

    `arguments` and `environment` are passed to `anneal serve`.
    """
    directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    pid = os.getpid()
    with (directory / "users").open("w") as users:
        fcntl.flock(users, fcntl.LOCK_SH)
        with _LOCK:
            if _is_supervised(directory):
                raise ClusterError(f"a member is already running in {directory}: choose another directory")
            supervisor, _ADDRESSES[directory] = _start(directory, arguments, environment or {}, is_temporary=False)
        try:
            yield _ADDRESSES[directory]
        finally:
            del _ADDRESSES[directory]
            if os.getpid() == pid:
                # Closing the file would not release the lock while a forked child is alive.
                fcntl.flock(users, fcntl.LOCK_UN)
                supervisor.wait()


def _start(
    directory: Path, arguments: Sequence[str], environment: Mapping[str, str], *, is_temporary: bool
) -> tuple[subprocess.Popen[bytes], str]:
    """Start a supervisor, and return its process and the address of its member."""
    command = [find_binary(), "serve", "--data-dir", str(directory / "member"), "--capacity", "8", *arguments]
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("ANNEAL_")}
    # The plugins outlive the member, so the program's exit need not stop them or wait for long.
    shutdown = {"ANNEAL_DRAIN_TIMEOUT": "10s", "ANNEAL_PLUGINS_SURVIVE": "true"}
    supervisor = subprocess.Popen(  # noqa: S603 - runs the installed `anneal` executable
        [sys.executable, str(Path(__file__).with_name("_supervisor.py")), str(directory), "remove" if is_temporary else "keep", *command],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
        env={**inherited, **shutdown, "ANNEAL_HOST_DIR": str(directory / "host"), **environment},
    )
    assert supervisor.stdout  # noqa: S101 - requested above
    with supervisor.stdout:
        address = supervisor.stdout.readline().decode().strip()
    if not address:
        supervisor.wait()
        raise ClusterError(f"failed to start the embedded member: {(directory / 'log').read_text()[-_MAX_LOG_CHARACTERS:].strip()}")
    return supervisor, address


def _is_supervised(directory: Path) -> bool:
    """Return whether a supervisor is running for `directory`."""
    with (directory / "keeper").open("w") as supervisor:
        try:
            fcntl.flock(supervisor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False
