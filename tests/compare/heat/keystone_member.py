"""Starts a temporary member that serves Heat's API to the Keystone users of a cloud."""

import contextlib
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping
from typing import Any

START_TIMEOUT_SECONDS = 60


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


@contextlib.contextmanager
def keystone_member(
    binary: str, cloud: Any, variables: Mapping[str, str] = os.environ
) -> Iterator[str]:
    """Yield the member's orchestration endpoint. The user of `cloud` is also the trustee."""
    address = f"127.0.0.1:{free_port()}"
    with tempfile.TemporaryDirectory() as directory, tempfile.TemporaryFile("w+") as log:
        options = ["--data-dir", directory, "--listen", address, "--keystone", cloud.config.name]
        command = [binary, "serve", *options]
        member = subprocess.Popen(command, env=variables, stdout=log, stderr=log)
        try:
            deadline = time.monotonic() + START_TIMEOUT_SECONDS
            ready = [binary, "stack", "list", "--endpoints", address]
            while subprocess.run(ready, capture_output=True, check=False).returncode != 0:
                if member.poll() is not None or time.monotonic() > deadline:
                    log.seek(0)
                    raise RuntimeError(f"the member did not start:\n{log.read()}")
                time.sleep(0.2)
            yield f"http://{address}/v1/{cloud.current_project_id}"
        finally:
            member.terminate()
            member.wait()
