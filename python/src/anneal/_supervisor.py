"""Supervisor for the embedded member: `_supervisor.py DIRECTORY keep|remove COMMAND…`.

Runs as a separate process that outlives the script that started it, and keeps the member running while any process uses
it. Each of those processes holds a shared lock on the `users` file, which the OS releases however the process exits.
With `remove`, the directory is deleted after its last user has exited.
"""

import contextlib
import fcntl
import re
import shutil
import subprocess
import sys
import threading
from pathlib import Path

LISTEN = "127.0.0.1:0"
# The first HOST:PORT in the line that a member prints when it is ready.
ADDRESS = re.compile(r"(?:\[[0-9a-fA-F:]+\]|[\w.-]+):\d+")


def start(command: list[str], address: str, log: Path) -> tuple["subprocess.Popen[bytes]", str]:
    """Start the member and return its process and listen address. The address is empty if startup failed."""
    with log.open("ab") as log_file:
        member = subprocess.Popen([*command, "--listen", address], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log_file)  # noqa: S603
    ready_line = member.stdout.readline().decode() if member.stdout else ""
    match = ADDRESS.search(ready_line)
    return member, match[0] if match else ""


def remove_state(directory: Path) -> None:
    """Delete the directory, unless a new client is already waiting to start a member in it."""
    with contextlib.suppress(OSError), (directory / "starting").open("w") as starting:
        fcntl.flock(starting, fcntl.LOCK_EX | fcntl.LOCK_NB)
        shutil.rmtree(directory)


def main() -> None:
    """Run the member, restart it if it exits, and stop it when its last user has exited."""
    directory, is_temporary, command = Path(sys.argv[1]), sys.argv[2] == "remove", sys.argv[3:]
    supervisor_lock = (directory / "keeper").open("w")
    # Clients test this lock to detect a running supervisor. Programs with different releases of this package can share a
    # member, so the file name must not change.
    fcntl.flock(supervisor_lock, fcntl.LOCK_EX)
    log = directory / "log"
    log.write_bytes(b"")
    member, address = start(command, LISTEN, log)
    (directory / "address").write_text(address)
    # The parent process may have been killed in the meantime.
    with contextlib.suppress(BrokenPipeError):
        print(address, flush=True)
    if not address:
        return
    unused = threading.Event()

    def wait_for_users() -> None:
        with (directory / "users").open("w") as users:
            fcntl.flock(users, fcntl.LOCK_EX)
            unused.set()
            # A new client blocks on `users` until this member has exited, then starts a new one.
            member.terminate()
            member.wait()
            if is_temporary:
                remove_state(directory)
            supervisor_lock.close()

    users = threading.Thread(target=wait_for_users)
    users.start()
    while True:
        member.wait()
        if unused.wait(0.2):
            break
        member, new_address = start(command, address, log)
        if unused.is_set():
            member.terminate()
        if not new_address:
            break
    users.join(30 if unused.is_set() else 0)


if __name__ == "__main__":
    main()
