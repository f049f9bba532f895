"""Programs that are killed, or that exit, before their flow has finished."""

import re
import shlex
import signal
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from support import Sandbox

from anneal._stacks._stack import StackClient

# Passes a numbered point before and after every submission and every effect, and kills itself at the point DIE_AT.
PROGRAM = """
    import itertools, os, sys, anneal
    name, points = sys.argv[1], itertools.count(1)

    def point():
        if next(points) == int(os.environ.get("DIE_AT", 0)):
            os.kill(os.getpid(), 9)

    def submit(cluster, chunks, send=anneal.Cluster.submit):
        if chunks[0].whole.header.name != name:
            return send(cluster, chunks)
        point()
        reply = send(cluster, chunks)
        point()
        return reply
    anneal.Cluster.submit = submit

    def effect(ctx, action):
        point()
        with open(name, "a") as journal:
            journal.write(f"{action} {ctx.step} {ctx.key}\\n")
        point()

    @anneal.step(undo=lambda ctx: effect(ctx, "undo"))
    def scan(ctx):
        effect(ctx, "do")
        return ["a"]

    @anneal.step(undo=lambda ctx: effect(ctx, "undo"))
    def split(ctx, file, numbers):
        effect(ctx, "do")
        return [file + number for number in numbers]

    @anneal.step(undo=lambda ctx: effect(ctx, "undo"))
    def load(ctx, part):
        effect(ctx, "do")
        return part.upper()

    if "resume" in sys.argv:
        with anneal.worker():
            sys.exit(print(anneal.attach(name).wait()["load.map(split(a))"]))
    with anneal.flow(name) as flow:
        files = scan()
        for file in flow.wait()[files]:
            loaded = load.map(split(file, os.environ.get("PARTS", "12")))
    print(flow.wait()[loaded])
    """
STEPS = {"scan()", "split(a)", "load(a1)", "load(a2)"}
SUBMISSIONS = 3
POINTS = 2 * (len(STEPS) + SUBMISSIONS)


def test_kill_at_any_point_repeats_and_undoes_no_finished_step(sandbox: Sandbox, anneal_member: Any) -> None:
    sandbox.write("job.py", PROGRAM)

    def run(name: str, **options: Any) -> Any:
        return sandbox.run("job.py", name, ANNEAL_ENDPOINTS=anneal_member.address, ANNEAL_APP=name, **options)

    # A run that survives shows that the points below are all the points.
    run("whole", DIE_AT=str(POINTS + 1))
    finished = {}
    for point in range(1, POINTS + 1):
        name = f"job{point}"
        assert run(name, check=False, DIE_AT=str(point)).returncode == -signal.SIGKILL, name
        settled = StackClient(anneal_member.cluster, name).resources(phases=["settled"]) if point > 1 else []
        finished[name] = STEPS & {resource.name for resource in settled}
    assert finished[f"job{POINTS}"] >= {"scan()", "split(a)"}
    finished["whole"] = STEPS

    with ThreadPoolExecutor(4) as pool:
        assert {done.stdout for done in pool.map(run, finished)} == {"['A1', 'A2']\n"}
    for name, steps in finished.items():
        entries = Counter(tuple(line.split()) for line in sandbox.lines(name))
        # An interrupted step may run again, but only with the same idempotency key.
        assert sorted(entry[:2] for entry in entries) == sorted(("do", step) for step in STEPS), (name, entries)
        assert all(count == 1 for (_, step, _), count in entries.items() if step in steps), (name, entries)


# The rerun submits (points 1 and 2), replaces `split` (3 to 6), expands (7, 8), and then removes and undoes an item (9 to 12).
@pytest.mark.parametrize("point", [8, 9, 11])
def test_kill_while_map_shrinks_undoes_only_the_removed_item(sandbox: Sandbox, anneal_member: Any, point: int) -> None:
    sandbox.write("job.py", PROGRAM)
    sandbox.env["ANNEAL_ENDPOINTS"] = anneal_member.address
    sandbox.run("job.py", "job")
    assert sandbox.run("job.py", "job", check=False, PARTS="1", DIE_AT=str(point)).returncode == -signal.SIGKILL
    assert sandbox.run("job.py", "job", PARTS="1").stdout == "['A1']\n"
    effects = {line.rpartition(" ")[0] for line in sandbox.lines("job")[len(STEPS) :]}
    assert effects == {"undo split(a)", "do split(a)", "undo load(a2)"}


def test_worker_expands_map_without_the_program(sandbox: Sandbox) -> None:
    sandbox.write("job.py", PROGRAM)
    # The sixth point follows the submission at the end of the block.
    assert sandbox.run("job.py", "job", check=False, DIE_AT="6").returncode == -signal.SIGKILL
    assert not any("load" in line for line in sandbox.lines("job"))
    assert sandbox.run("job.py", "job", "resume").stdout == "['A1', 'A2']\n"


def test_script_finishes_runnable_steps_at_exit_but_leaves_long_waits(sandbox: Sandbox) -> None:
    sandbox.write(
        "job.py",
        """
        import threading, anneal

        @anneal.step
        def report(text):
            threading.main_thread().join()
            print(text)

        @anneal.step
        def poll():
            raise anneal.Pending("not yet", after=5)

        with anneal.flow("sleeping"):
            report("before")
            anneal.sleep(7 * 86400)
            report("after")
        with anneal.flow("polling"):
            poll()
        """,
    )
    done = sandbox.run("job.py")
    assert done.stdout == "before\n"
    assert "flow sleeping is waiting" in done.stderr
    assert "flow polling is waiting at poll()" in done.stderr


def test_crash_does_not_make_an_older_object_the_flows_own(sandbox: Sandbox, anneal_member: Any) -> None:
    source = """
        import os, sys, anneal

        @anneal.step(read=lambda name: os.path.exists(name), undo=lambda name: os.rmdir(name), timeout=600)
        def directory(name):
            os.makedirs(name, exist_ok=True)
            print(name, file=open("calls", "a"), flush=True)
            os.kill(os.getpid(), int(sys.argv[2]))

        with anneal.flow(sys.argv[1]) as flow:
            directory(sys.argv[1])
        flow.wait()
        flow.undo()
        """
    script = sandbox.write("claim.py", source)
    (sandbox.path / "older").mkdir()
    for name in ("older", "own"):
        for status in (-signal.SIGKILL, 0):
            assert sandbox.run(script, name, -status, check=False, ANNEAL_ENDPOINTS=anneal_member.address).returncode == status
        assert (sandbox.path / name).exists() == (name == "older")
    # An older object does not show that the interrupted step has finished.
    assert sandbox.lines("calls") == ["older", "older", "own"]


def test_read_and_update_example_in_the_guide_runs_as_printed(sandbox: Sandbox) -> None:
    guide = (Path(__file__).parents[2] / "docs/guides/python-steps.md").read_text()
    section = guide.split("\n## Checking and updating an object\n")[1].split("\n## ")[0]
    source, *transcripts = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
    sandbox.write("motd.py", source)
    commands = re.findall(r"^\$ (.+)\n([^$]*)", "".join(transcripts), re.MULTILINE)
    assert len(commands) == 4
    for command, output in commands:
        program = sandbox.run("-c", command.replace("python", shlex.quote(sys.executable)), executable="sh", check=False)
        assert program.stdout.splitlines() == output.splitlines(), program
        assert program.returncode == (1 if command.startswith("CRASH=") else 0), program
