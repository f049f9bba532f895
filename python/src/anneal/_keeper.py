"""Runs the member of a program for as long as anybody uses it: started as a program of its own, which outlives the one that needs it.

`_keeper.py DIRECTORY COMMAND…`. Whoever uses the member holds a shared lock on `users`, which ends with its process, however that ends.
"""

import contextlib
import fcntl
import re
import subprocess
import sys
import threading
from pathlib import Path

LISTEN = "127.0.0.1:0"
# The first HOST:PORT in the line that a member prints when it is ready.
ADDRESS = re.compile(r"(?:\[[0-9a-fA-F:]+\]|[\w.-]+):\d+")


def start(command: list[str], address: str, log: Path) -> tuple["subprocess.Popen[bytes]", str]:
    """Start the member, and hear where it is; empty: it does not start."""
    with log.open("ab") as to:
        member = subprocess.Popen([*command, "--listen", address], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=to)  # noqa: S603
    said = member.stdout.readline().decode() if member.stdout else ""
    found = ADDRESS.search(said)
    return member, found[0] if found else ""


def main() -> None:
    """Keep it."""
    directory, command = Path(sys.argv[1]), sys.argv[2:]
    alive = (directory / "keeper").open("w")
    # Whoever finds it free knows that nobody is here.
    fcntl.flock(alive, fcntl.LOCK_EX)
    log = directory / "log"
    log.write_bytes(b"")
    member, address = start(command, LISTEN, log)
    (directory / "address").write_text(address)
    # Whoever has started this may have been killed since.
    with contextlib.suppress(BrokenPipeError):
        print(address, flush=True)
    if not address:
        return
    unused = threading.Event()

    def wait_for_users() -> None:
        with (directory / "users").open("w") as users:
            fcntl.flock(users, fcntl.LOCK_EX)
            unused.set()
            # Whoever comes now waits until it has ended, and starts another.
            member.terminate()
            member.wait()
            alive.close()

    users = threading.Thread(target=wait_for_users)
    users.start()
    while True:
        member.wait()
        if unused.wait(0.2):
            break
        member, again = start(command, address, log)
        if unused.is_set():
            member.terminate()
        if not again:
            break
    users.join(30 if unused.is_set() else 0)


if __name__ == "__main__":
    main()
