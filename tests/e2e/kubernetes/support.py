"""Runs commands, and waits for conditions."""

import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

REPOSITORY = Path(__file__).resolve().parents[3]
# Detects hangs only, so the value allows for an overloaded machine.
TIMEOUT_SECONDS = 240

T = TypeVar("T")


class CommandError(Exception):
    """A command exited with an error."""


def run(*command: str | Path, stdin: str = "") -> str:
    """Returns the command's standard output."""
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
    if done.returncode != 0:
        raise CommandError(f"{' '.join(map(str, command))}\n{done.stdout}{done.stderr}")
    return done.stdout


def refused(reason: str, *command: str | Path, stdin: str = "") -> None:
    """Asserts that the command fails, and mentions `reason`."""
    try:
        run(*command, stdin=stdin)
    except CommandError as error:
        output = str(error).split("\n", 1)[1]
        assert reason in output, error
    else:
        raise AssertionError(f"{command} succeeded")


def eventually(condition: str, check: Callable[[], T]) -> T:
    """Returns the first true result of `check`, which may fail in the meantime."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    last: object = None
    while time.monotonic() < deadline:
        try:
            if result := check():
                return result
        except (CommandError, OSError) as error:
            last = error
        time.sleep(0.5)
    raise AssertionError(f"timed out waiting until {condition}; last error: {last}")
