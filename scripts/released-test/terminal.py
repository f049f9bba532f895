"""A shell on a terminal, in which a reader types commands and confirms their questions."""

import os
import pty
import re
import select
import subprocess
import time
from pathlib import Path
from typing import BinaryIO

from suite import kill_group

# Generous, because a debug build may run on a loaded machine.
COMMAND_TIMEOUT_SECONDS = 180


class Terminal:
    """One Bash process, so that `cd`, `export` and background jobs last from command to command."""

    def __init__(self, directory: Path, environment: dict[str, str], answers: dict[str, str], log: BinaryIO) -> None:
        """Start the shell. `answers` maps the pattern of a prompt to the line to type."""
        self._answers = answers
        self._log = log
        self._screen, device = pty.openpty()
        script, self._commands = os.pipe()
        self._statuses, self._status_descriptor = os.pipe()
        self._shell = subprocess.Popen(
            ["setsid", "--ctty", "bash", "-o", "pipefail", f"/dev/fd/{script}"],
            cwd=directory,
            env=environment,
            stdin=device,
            stdout=device,
            stderr=device,
            pass_fds=(script, self._status_descriptor),
        )
        # The device stays open, so that reading the screen never fails.
        self._descriptors = (self._screen, device, script, self._commands, self._statuses, self._status_descriptor)

    def run(self, command: str) -> int | None:
        """Return the exit code of a command, or None if the command hangs or ends the shell."""
        self._log.write(f"$ {command}\n".encode())
        os.write(self._commands, f"{command}\necho $? >&{self._status_descriptor}\n".encode())
        deadline, line = time.monotonic() + COMMAND_TIMEOUT_SECONDS, b""
        while time.monotonic() < deadline and self._shell.poll() is None:
            ready, _, _ = select.select([self._screen, self._statuses], [], [], 1)
            if self._screen in ready:
                output = os.read(self._screen, 4096)
                self._log.write(output)
                line = self._answer((line + output).rpartition(b"\n")[2])
            elif ready:
                code = int(os.read(self._statuses, 16))
                self._log.write(f"[exit code {code}]\n".encode())
                return code
        return None

    def _answer(self, line: bytes) -> bytes:
        """Answer the prompt on the last line, and return the part of the line that is still unanswered."""
        for pattern, answer in self._answers.items():
            if re.search(pattern.encode(), line):
                os.write(self._screen, f"{answer}\n".encode())
                return b""
        return line

    def close(self) -> None:
        kill_group(self._shell)
        for descriptor in self._descriptors:
            os.close(descriptor)
