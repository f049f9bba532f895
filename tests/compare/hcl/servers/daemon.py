"""Runs a server for the length of a scenario."""

import contextlib
import signal
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

from wrappers.lab import WAIT_SECONDS, CheckFailed, wait_until


@contextlib.contextmanager
def daemon(
    command: Sequence[str | Path],
    directory: Path,
    is_ready: Callable[[], bool],
    env: Mapping[str, str] | None = None,
) -> Iterator[None]:
    """Enters the block once the server is ready. The server logs to `server.log` in `directory`."""
    log = directory / "server.log"
    with log.open("w") as output:
        process = subprocess.Popen(
            command, cwd=directory, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=output
        )
    try:
        wait_until(lambda: process.poll() is not None or is_ready(), f"the server in {directory} to start")
        if process.poll() is not None:
            raise CheckFailed(f"the server in {directory} did not start:\n{log.read_text()}")
        yield
    finally:
        # After SIGTERM, PostgreSQL would wait for its clients to disconnect.
        process.send_signal(signal.SIGINT)
        try:
            process.wait(WAIT_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
