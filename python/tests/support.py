"""Helpers for tests that run programs in separate processes."""

import contextlib
import os
import signal
import socket
import subprocess
import sys
import textwrap
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

# Generous, because the tests also run on loaded machines with a debug build.
TIMEOUT_SECONDS = 90
T = TypeVar("T")


def wait_until(condition: Callable[[], T], description: str = "the condition", timeout: float = TIMEOUT_SECONDS) -> T:
    """Poll `condition` and return its first true value."""
    deadline = time.monotonic() + timeout
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out after {timeout} s waiting for {description}"
        time.sleep(0.02)
    return value


def free_port() -> int:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return listener.getsockname()[1]


def processes_using(directory: Path) -> list[int]:
    """Return the processes with a path under `directory` among their arguments."""
    found = []
    for arguments in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if os.fsencode(f"{directory}/") in arguments.read_bytes():
                found.append(int(arguments.parent.name))
    return found


class Program:
    """A running program in its own process group. Output goes to files, so a full pipe never blocks the program."""

    def __init__(self, command: list[str], directory: Path, environment: dict[str, str], log: Path) -> None:
        self._stdout, self._stderr = log.with_suffix(".out"), log.with_suffix(".err")
        with self._stdout.open("w") as stdout, self._stderr.open("w") as stderr:
            self.process = subprocess.Popen(
                command, cwd=directory, env=environment, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, start_new_session=True
            )

    @property
    def stdout(self) -> str:
        return self._stdout.read_text(errors="replace")

    @property
    def stderr(self) -> str:
        return self._stderr.read_text(errors="replace")

    @property
    def returncode(self) -> int | None:
        return self.process.poll()

    def wait(self, *, check: bool = True, timeout: float = TIMEOUT_SECONDS) -> "Program":
        status = self.process.wait(timeout)
        assert status == 0 or not check, f"exit status {status}: {self}"
        return self

    def wait_for_output(self, text: str) -> None:
        wait_until(lambda: self.returncode is not None or text in self.stdout + self.stderr, f"the output {text!r}")
        assert text in self.stdout + self.stderr, f"exited without printing {text!r}: {self}"

    def kill(self) -> None:
        """Kill the program and its children. An embedded member is in another process group, and stops by itself."""
        if self.process.returncode is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()

    def __str__(self) -> str:
        return f"{self.process.args}\n{self.stdout}{self.stderr}"


class Sandbox:
    """A working directory with its own flow state."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.flows = path / "flows"
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
        self.env.update(ANNEAL_FLOWS_DIR=str(self.flows), HOME=str(path), PYTHONUNBUFFERED="1")
        self._programs: list[Program] = []

    def write(self, name: str, source: str) -> Path:
        path = self.path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(textwrap.dedent(source))
        return path

    def lines(self, name: str) -> list[str]:
        """Return the lines of a file, or no lines if the file does not exist yet."""
        path = self.path / name
        return path.read_text().splitlines() if path.exists() else []

    def start(self, *arguments: object, executable: str | Path = sys.executable, **environment: str) -> Program:
        command = [str(argument) for argument in (executable, *arguments)]
        program = Program(command, self.path, {**self.env, **environment}, self.path / f".program-{len(self._programs)}")
        self._programs.append(program)
        return program

    def run(self, *arguments: object, check: bool = True, executable: str | Path = sys.executable, **environment: str) -> Program:
        return self.start(*arguments, executable=executable, **environment).wait(check=check)

    def close(self) -> None:
        for program in self._programs:
            program.kill()
            # pytest shows this output only if the test failed.
            print(program)
        wait_until(lambda: not processes_using(self.flows), "the embedded members to stop")
