"""Runs each test in its own process, several at a time."""

import contextlib
import os
import re
import signal
import subprocess
import time
from collections.abc import Generator
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from cargo import Test
from load import IdleCpu
from tiers import Group, Tiers

# A test that runs for this long has hung. The slowest tests take a few minutes on a busy machine.
TIMEOUT_SECONDS = 1800
# Most unit tests finish within a few of the shortest intervals. Polling long tests that often would
# take CPU time from them.
MIN_POLL_SECONDS = 0.005
MAX_POLL_SECONDS = 0.05
LOWEST_PRIORITY = ("nice", "-n", "19")

Outcome = Literal["passed", "failed", "skipped"]


@dataclass(frozen=True)
class Result:
    test: Test
    outcome: Outcome
    # The test's output, or the reason why the test was skipped.
    text: str
    seconds: float
    # Includes the child processes that the test waited for.
    cpu_seconds: float


class Process:
    def __init__(self, test: Test, group: Group | None, repetitions: str, log: Path) -> None:
        self.test, self.group, self.log = test, group, log
        self.skip_file = log.with_suffix(".skipped")
        self.started = time.monotonic()
        self.deadline = self.started + TIMEOUT_SECONDS
        self.timed_out = False
        variables = {"ANNEAL_TEST_SKIP_FILE": str(self.skip_file), "ANNEAL_TEST_REPETITIONS": repetitions}
        # A pipe would stay open for as long as any descendant of the test lives.
        with log.open("ab") as file:
            self.child = subprocess.Popen(
                (*LOWEST_PRIORITY, *test.command) if group and group.background else test.command,
                cwd=test.crate,
                env={**os.environ, **variables},
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                process_group=0,
            )

    def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.child.pid, signal.SIGKILL)

    def poll(self, foreground_is_busy: bool) -> Result | None:
        now = time.monotonic()
        # A background test may get no CPU time until the other tests have finished.
        if foreground_is_busy and self.group and self.group.background:
            self.deadline = now + TIMEOUT_SECONDS
        pid, status, usage = os.wait4(self.child.pid, os.WNOHANG)
        if pid == 0:
            if now > self.deadline:
                self.timed_out = True
                self.kill()
            return None
        self.child.returncode = os.waitstatus_to_exitcode(status)
        outcome, text = self.outcome()
        self.log.unlink()
        return Result(self.test, outcome, text, now - self.started, usage.ru_utime + usage.ru_stime)

    def outcome(self) -> tuple[Outcome, str]:
        text, code = self.log.read_text(errors="replace"), self.child.returncode
        passed = [int(count) for count in re.findall(r"^test result: \w+\. (\d+) passed", text, re.MULTILINE)]
        if self.timed_out:
            return "failed", f"{text}\nThe test did not finish within {TIMEOUT_SECONDS} s."
        if not passed:
            return "failed", f"{text}\nThe program exited with status {code} before the test finished."
        # `skip` panics once. Any other panic is a failure.
        if self.skip_file.exists() and text.count(" panicked at ") <= 1:
            return "skipped", self.skip_file.read_text()
        if code != 0:
            return "failed", text
        if any(passed):
            return "passed", text
        reason = re.search(r"\.\.\. ignored, (.+)", text)
        return "skipped", reason[1] if reason else "ignored"


def record_signals() -> list[int]:
    """Returns a list that receives the signals that end the run.

    Raising from a handler could lose a process that has just started. The handlers also keep tests
    from inheriting the ignored SIGINT and SIGQUIT of a shell's background job.
    """
    received: list[int] = []
    hangup = [] if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN else [signal.SIGHUP]
    for number in (signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, *hangup):
        signal.signal(number, lambda number, _: received.append(number))
    return received


def takes_slot(group: Group | None) -> bool:
    return not (group and group.background)


@dataclass(frozen=True)
class Slots:
    always: int
    # The limit while the running tests leave the CPUs idle.
    when_idle: int


def run(tests: list[Test], tiers: Tiers, tier: str, slots: Slots, logs: Path) -> Generator[Result, None, None]:
    """Starts the groups in the order of `tiers`, and then the other tests. Yields each result."""
    queues: dict[Group | None, list[tuple[int, Test]]] = {group: [] for group in [*tiers.groups, None]}
    for number, test in enumerate(tests):
        queues[tiers.group(test)].append((number, test))
    running: list[Process] = []

    def used_slots() -> int:
        return sum(takes_slot(process.group) for process in running)

    def start_tests(limit: int) -> None:
        for group, queue in queues.items():
            while queue and not (group and sum(other.group is group for other in running) == group.at_once):
                if takes_slot(group) and used_slots() >= limit:
                    return
                number, test = queue.pop(0)
                log = logs / f"{number}-{test.name[:200]}.log"
                running.append(Process(test, group, tiers.repetitions(tier, test), log))

    signals = record_signals()
    cpu = IdleCpu()
    try:
        start_tests(slots.always)
        while running:
            newest_age = time.monotonic() - running[-1].started
            time.sleep(min(max(newest_age / 10, MIN_POLL_SECONDS), MAX_POLL_SECONDS))
            if signals:
                raise SystemExit(128 + signals[0])
            if cpu.was_idle():
                # One more slot at a time, because the waiting tests will need the CPU again.
                start_tests(min(used_slots() + 1, slots.when_idle))
            foreground_is_busy = used_slots() > 0
            for process in running.copy():
                if result := process.poll(foreground_is_busy):
                    running.remove(process)
                    start_tests(slots.always)
                    yield result
    finally:
        for process in running:
            process.kill()
