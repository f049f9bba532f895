"""Tests of flows against a real embedded member, started as in a user's script. `ANNEAL_BINARY` is the executable."""

import contextlib
import json
import os
import pty
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import textwrap
import time
import unittest
from collections import Counter
from pathlib import Path

_TEMP_DIR = Path(tempfile.mkdtemp(prefix="anneal-test-"))
os.environ.update(WORLD=str(_TEMP_DIR / "world"), ANNEAL_FLOWS_DIR=str(_TEMP_DIR / "flows"), HOME=str(_TEMP_DIR))
(_TEMP_DIR / "world").mkdir()

import cloud
from support import TIMEOUT_SECONDS, processes_using, wait_until

import anneal
import anneal.testing


def journal() -> list[str]:
    path = cloud.WORLD / "journal"
    return path.read_text().splitlines() if path.exists() else []


def objects() -> list[str]:
    return sorted(path.read_text() for path in cloud.WORLD.iterdir() if path.name != "journal")


def wait_for_entry(entry: str) -> None:
    """Wait until the journal contains an entry."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while entry not in journal():
        assert time.monotonic() < deadline, f"{entry!r} is not in {journal()}"
        time.sleep(0.02)


def start_script(*arguments: str, seconds: int = 0) -> subprocess.Popen[str]:
    command = [sys.executable, str(Path(__file__).with_name("script.py")), *arguments]
    return subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env={**os.environ, "SECONDS": str(seconds)})


SCRIPT_PRELUDE = """
import sys, time, pathlib, anneal
here = pathlib.Path(sys.argv[0]).parent
@anneal.step(undo=lambda path: (here / path).unlink(missing_ok=True))
def write(path, text):
    (here / path).write_text(text)
@anneal.step
def slow(seconds):
    time.sleep(seconds)
    return {"text": f"slept {seconds}"}
"""


def write_script(name: str, body: str) -> Path:
    """Write a standalone script and return its path."""
    directory = _TEMP_DIR / name
    directory.mkdir(exist_ok=True)
    path = directory / f"{name}.py"
    path.write_text(SCRIPT_PRELUDE + textwrap.dedent(body))
    return path


def run(path: Path, *arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(path), *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, env={**os.environ, **environment})


def identity(size: int) -> int:
    return size


class Scripts(unittest.TestCase):
    def test_file_exists_after_its_content_changes(self) -> None:
        path = write_script("conf", 'with anneal.flow("conf") as f: write("app.conf", sys.argv[1])')
        for text in ("debug=0", "debug=1", "debug=1"):
            outcome = run(path, text)
            assert outcome.returncode == 0, outcome.stderr
            assert (path.parent / "app.conf").read_text() == text

    def test_unawaited_flow_finishes_and_reports_failure(self) -> None:
        path = write_script("now", 'with anneal.flow("now") as f: write(sys.argv[1], slow(0.2)["text"])')
        assert run(path, "made").returncode == 0
        assert (path.parent / "made").read_text() == "slept 0.2"
        outcome = run(path, "no/such/place")
        assert outcome.returncode != 0
        assert "FileNotFoundError" in outcome.stderr

    def test_terminal_shows_progress_of_running_steps(self) -> None:
        body = """
            @anneal.step
            def count(ctx, name):
                for number in (1, 2):
                    yield f"{number} of 2"
                    input()  # until the terminal has shown the message
            with anneal.flow("report") as f: count("a")
            f.wait()
            """
        path = write_script("report", body)
        terminal, child_end = pty.openpty()
        with subprocess.Popen([sys.executable, str(path)], stdin=subprocess.PIPE, stderr=child_end, bufsize=0) as running:
            os.close(child_end)
            output = b""
            # The read fails once the child has closed its end of the terminal.
            with contextlib.suppress(OSError):
                while part := os.read(terminal, 4096):
                    output += part
                    running.stdin.write(b"\n" * part.count(b"\n"))
        os.close(terminal)
        assert running.returncode == 0, output
        assert output.decode().splitlines() == ["count(a)  1 of 2", "count(a)  2 of 2", "count(a)  done"]

    def test_concurrent_runs_share_member_and_last_stops_it(self) -> None:
        body = """
            @anneal.step
            def gated():
                (here / "begun").touch()
                while not (here / "go").exists(): time.sleep(0.02)
            with anneal.flow(sys.argv[1]) as f: gated() if sys.argv[1] == "long" else slow(0)
            f.wait()
            """
        path = write_script("two", body)
        flows = path.with_name("flows")
        long = subprocess.Popen([sys.executable, str(path), "long"], env={**os.environ, "ANNEAL_FLOWS_DIR": str(flows)})
        self.addCleanup(long.kill)
        wait_until(path.with_name("begun").exists, "the first program's step")
        assert run(path, "short", ANNEAL_FLOWS_DIR=str(flows)).returncode == 0
        assert processes_using(flows)
        path.with_name("go").touch()
        assert long.wait(TIMEOUT_SECONDS) == 0
        wait_until(lambda: not processes_using(flows), "the member to stop")

    def test_obsolete_pending_step_is_not_started(self) -> None:
        body = """
            @anneal.step
            def gated():
                (here / "begun").touch()
                while not (here / "go").exists(): time.sleep(0.02)
                return "text"
            with anneal.flow("release") as f: write(sys.argv[1], gated())
            f.wait()
            """
        path = write_script("release", body)
        first = subprocess.Popen([sys.executable, str(path), "prod"])
        while not path.with_name("begun").exists():
            assert first.poll() is None, "the program exited before its first step"
            time.sleep(0.02)
        first.kill()
        first.wait()
        path.with_name("go").touch()
        outcome = run(path, "staging")
        assert outcome.returncode == 0, outcome.stderr
        assert not (path.parent / "prod").exists()
        assert (path.parent / "staging").exists()

    def test_flow_uses_connected_cluster_when_one_member_is_down(self) -> None:
        body = """
            anneal.connect(sys.argv[1])
            with anneal.flow("connected") as f: slow(0)
            f.wait()
            """
        # Reserve a port without listening on it, to simulate a member that is down.
        with socket.socket() as down:
            down.bind(("127.0.0.1", 0))
            outcome = run(write_script("connected", body), f"127.0.0.1:{down.getsockname()[1]},{anneal.connect().endpoints[0]}")
        assert outcome.returncode == 0, outcome.stderr
        assert anneal.flow("connected").results() == {"slow(0)": {"text": "slept 0"}}

    def test_flows_on_configured_cluster_share_one_worker(self) -> None:
        body = """
            import threading
            for number in range(3):
                with anneal.flow(f"shared-{number}") as f: slow(0)
                f.wait()
            print(sum(thread.name == "anneal-worker" for thread in threading.enumerate()))
            """
        outcome = run(write_script("shared", body), ANNEAL_ENDPOINTS=anneal.connect().endpoints[0])
        assert outcome.stdout == "1\n", outcome

    def test_corrected_step_runs_again_if_its_result_is_needed(self) -> None:
        body = """
            @anneal.step(read=lambda name: (here / name).exists(), undo=lambda name: (here / name).unlink())
            def make(name):
                (here / name).touch()
                return {"name": globals()[sys.argv[1]]}
            with anneal.flow("typo") as f: write("report", make("box")["name"])
            f.wait()
            """
        path = write_script("typo", body)
        assert "KeyError: 'nmae'" in run(path, "nmae").stderr.splitlines()[-1]
        outcome = run(path, "__name__")
        assert outcome.returncode == 0, outcome.stderr
        assert path.with_name("report").read_text() == "__main__"

    def test_traceback_quotes_no_secret_argument(self) -> None:
        body = """
            @anneal.step(secret="password")
            def log_in(password):
                try:
                    raise ValueError("refused " + password)
                except ValueError as error:
                    raise RuntimeError("cannot log in") from error
            with anneal.flow("login") as f: log_in(sys.argv[1])
            f.wait()
            """
        errors = run(write_script("login", body), "hunter2-secret").stderr
        assert "hunter2" not in errors
        assert "in log_in" in errors
        assert "RuntimeError: cannot log in" in errors

    def test_traceback_quotes_no_secret_of_an_earlier_step_or_run(self) -> None:
        body = """
            @anneal.step(secret="password")
            def log_in(password): return "db://ann:" + password
            @anneal.step
            def query(address):
                try:
                    raise OSError("cannot open " + address)
                except OSError as error:
                    raise RuntimeError("query failed") from error
            with anneal.flow("query") as f: query(log_in(sys.argv[1]))
            f.wait()
            """
        path = write_script("query", body)
        for _ in range(2):
            errors = run(path, "hunter2-secret").stderr
            assert "hunter2" not in errors
            assert "RuntimeError: query failed" in errors

    def test_lost_result_is_never_passed_to_dependents_as_none(self) -> None:
        body = """
            import os
            def dies_once(name):
                if not (here / name).exists():
                    (here / name).touch()
                    os.kill(os.getpid(), 9)
                return {"name": name}
            @anneal.step(read=lambda thing: (here / thing["name"]).exists())
            def by_result(name): return dies_once(name)
            @anneal.step(read=lambda name: (here / name).exists() and ({"name": name} if sys.argv[2:] else True))
            def by_name(name): return dies_once(name)
            with anneal.flow(sys.argv[1]) as f: write("report", globals()[sys.argv[1]](sys.argv[1])["name"])
            f.wait()
            """
        path = write_script("lost", body)
        assert run(path, "by_result").returncode == -signal.SIGKILL
        assert run(path, "by_result").returncode == 0
        assert path.with_name("report").read_text() == "by_result"
        assert run(path, "by_name").returncode == -signal.SIGKILL
        assert "return the result from `read` instead of True" in run(path, "by_name").stderr
        assert run(path, "by_name", "fixed").returncode == 0
        assert path.with_name("report").read_text() == "by_name"

    def test_missing_executable_is_named_in_error(self) -> None:
        outcome = run(write_script("without", 'with anneal.flow("without"): slow(0)'), ANNEAL_BINARY=str(_TEMP_DIR / "nowhere"))
        assert "nowhere not found (set by ANNEAL_BINARY)" in outcome.stderr

    def test_stdout_is_flushed_when_flow_fails_at_exit(self) -> None:
        body = """
            import threading
            @anneal.step
            def last():
                threading.main_thread().join()
                print("printed")
                raise ValueError
            with anneal.flow("loud"): last()
            """
        outcome = run(write_script("loud", body), PYTHONUNBUFFERED="")
        assert (outcome.returncode, outcome.stdout) == (1, "printed\n"), outcome

    def test_unresolvable_type_hint_is_ignored(self) -> None:
        body = """
            @anneal.step
            def hinted(box: "cloud.Box", size: "int") -> "Unknown": return size
            with anneal.flow("hinted") as f: size = hinted({}, "2")
            print(repr(f.wait()[size]))
            """
        outcome = run(write_script("hinted", body))
        assert outcome.stdout == "2\n", outcome.stderr


class Flows(unittest.TestCase):
    def setUp(self) -> None:
        shutil.rmtree(cloud.WORLD)
        cloud.WORLD.mkdir()

    def test_unchanged_steps_are_kept_and_removed_steps_undone_in_order(self) -> None:
        with anneal.flow("changing") as flow:
            cloud.make_lid(cloud.make_box(1))
            cloud.make_box(2)
        assert len(flow.wait(TIMEOUT_SECONDS)) == 3
        assert objects() == ["box 1", "box 2", "lid"]
        with anneal.flow("changing", start=False) as flow:
            cloud.make_box(2)
            cloud.make_box(3)
        assert {(change.action, change.step.split("(")[0]) for change in flow.preview()} == {
            ("create", "make_box"),
            ("delete", "make_box"),
            ("delete", "make_lid"),
        }
        flow.start().wait(TIMEOUT_SECONDS)
        wait_for_entry("removed box 1")
        assert objects() == ["box 2", "box 3"]
        assert journal().index("removed lid") < journal().index("removed box 1")
        assert journal().count("made box 2") == 1
        flow.undo(TIMEOUT_SECONDS)
        assert objects() == []

    def test_call_keeps_identity_among_calls_with_same_first_argument(self) -> None:
        for guests, expected in (
            ({"ann": 1}, ["ann sits in row 1", "served ann"]),
            ({"bob": 1, "ann": 1}, ["bob sits in row 1", "served bob"]),
            ({"ann": 1, "bob": 2}, ["cleared for bob", "bob left hall", "bob sits in row 2", "served bob"]),
            ({"bob": 2}, ["cleared for ann", "ann left hall"]),
        ):
            with anneal.flow("guests") as flow:
                for guest, row in guests.items():
                    cloud.serve(cloud.seat("hall", guest, row))
            flow.wait(TIMEOUT_SECONDS)
            wait_for_entry(expected[-1])
            assert journal() == expected, journal()
            assert flow.preview() == []
            (cloud.WORLD / "journal").unlink()

    def test_call_added_again_before_its_undo_keeps_its_name(self) -> None:
        def members(*names: str) -> anneal.Flow:
            with anneal.flow("members", on_failure="continue") as flow:
                for name in names:
                    cloud.join("club", name)
            return flow

        members("ann").wait(TIMEOUT_SECONDS)
        (cloud.WORLD / "locked").touch()
        with self.assertRaises(anneal.AnnealError):
            members("bob", "cy").wait(TIMEOUT_SECONDS)
        (cloud.WORLD / "locked").unlink()
        flow = members("bob", "cy", "ann")
        flow.wait(TIMEOUT_SECONDS)
        assert [entry for entry in journal() if "ann" in entry][-1] == "ann joined club", journal()
        assert "join(club)" in flow.template["resources"], flow.template

    def test_new_call_does_not_take_name_of_deeper_call(self) -> None:
        for size, has_bob in ((1, False), (2, False), (1, True)):
            with anneal.flow("clubs") as flow:
                if has_bob:
                    cloud.join(cloud.found.named("other")(1, "club"), "bob")
                cloud.join(cloud.found.named("first")(2 if has_bob else size, "club"), "ann")
            flow.wait(TIMEOUT_SECONDS)
            if not has_bob:
                (cloud.WORLD / "journal").unlink()
        assert journal() == ["bob joined club"], journal()
        flow.undo(TIMEOUT_SECONDS)
        assert "ann left club, force=False" in journal(), journal()

    def test_calls_that_differ_only_in_secrets_need_names(self) -> None:
        with self.assertRaisesRegex(anneal.AnnealError, r"pay\.named"), anneal.flow("cards"):
            cloud.pay("1111")
            cloud.pay("2222")

    def test_arguments_are_copied_at_call_time(self) -> None:
        settings, results = {"numbers": []}, []
        with anneal.flow("loop") as flow:
            for number in (1, 2):
                settings["numbers"].append(number)
                results.append(cloud.echo(settings)["was"]["numbers"])
        outcome = flow.wait(TIMEOUT_SECONDS)
        assert [outcome[result] for result in results] == [[1], [1, 2]]

    def test_long_chain_of_steps_builds_template(self) -> None:
        last: object = None
        with anneal.flow("long", start=False) as flow:
            for _ in range(2_000):
                last = cloud.echo(last)
        assert len(flow.template["resources"]) == 2_000

    def test_undo_receives_result_and_defaults_after_update_returns_none(self) -> None:
        for size in (1, 2):
            with anneal.flow("shelves") as flow:
                cloud.make_shelf("top", size)
            flow.wait(TIMEOUT_SECONDS)
        flow.undo(TIMEOUT_SECONDS)
        assert journal() == ["resized to 2", "closed top in cellar, force=False"]

    def test_step_with_read_fails_with_its_own_error(self) -> None:
        for step, message in ((cloud.find_nothing, "ValueError: no such thing"), (cloud.find_anyway, "owned by another user")):
            with anneal.flow(step.function.__name__) as flow:
                step()
            with self.assertRaisesRegex(anneal.StepFailed, message):
                flow.wait(TIMEOUT_SECONDS)
        assert journal() == ["tried"]
        with anneal.flow("find_nothing") as flow:
            cloud.find_nothing()
        with self.assertRaises(anneal.StepFailed):
            flow.wait(TIMEOUT_SECONDS)
        assert journal() == ["tried", "tried"]

    def test_step_retries_with_same_key_if_read_needs_result(self) -> None:
        with anneal.flow("unread") as flow:
            cloud.find_by_result()
        flow.wait(TIMEOUT_SECONDS)
        assert objects() == ["thing"]
        # Otherwise a drift check could repeat the step after the next test has emptied the world.
        flow.undo(TIMEOUT_SECONDS)

    def test_context_exposes_deadline(self) -> None:
        start_time = time.time()
        with anneal.flow("deadline") as flow:
            deadline = cloud.deadline()
        assert start_time < flow.wait(TIMEOUT_SECONDS)[deadline] <= time.time() + 600

    def test_failure_is_reported_when_partial_result_is_not_json(self) -> None:
        with anneal.flow("odd") as flow:
            cloud.record_non_json_partial()
        with self.assertRaisesRegex(anneal.StepFailed, "half-way; the partial result cannot be stored"):
            flow.wait(TIMEOUT_SECONDS)

    def test_replacement_undoes_and_reruns_dependents_in_order(self) -> None:
        for step, dependent, expected in (
            (cloud.make_case, cloud.make_lid, ["removed lid", "removed it 1", "made it 2", "made lid"]),
            (cloud.make_tray, cloud.make_lid, ["made it 2", "removed lid", "made lid", "removed it 1"]),
            (cloud.make_case, cloud.make_label, ["removed it 1", "made it 2", "changed label"]),
            # The dependent has no undo, and the replacement returns the same result.
            (cloud.book, cloud.announce, ["unbooked it 1", "booked it 2"]),
        ):
            for size in (1, 2):
                with anneal.flow("replaced") as flow:
                    dependent(step("it", size))
                flow.wait(TIMEOUT_SECONDS)
            for entry in expected:
                wait_for_entry(entry)
            entries = journal()[2:]
            if step is cloud.make_tray:
                # The old tray may be removed once its lid is removed, before or after the new lid is created.
                assert entries.index("removed lid") < entries.index("removed it 1"), entries
                entries.sort(key=expected.index)
            assert entries == expected, entries
            flow.undo(TIMEOUT_SECONDS)
            (cloud.WORLD / "journal").unlink()

    def test_interrupted_replacement_resumes_or_reverts_in_order(self) -> None:
        path = write_script(
            "changed",
            """
            def opened(box):
                (here / "opening").touch()
                time.sleep(0.5)
                assert (here / "box").exists(), "the lid is on no box"
                (here / "lid").unlink(missing_ok=True)
            def emptied(name):
                assert not (here / "lid").exists(), "the box has its lid"
                (here / name).unlink(missing_ok=True)
            @anneal.step(undo=emptied)
            def box(name, size):
                (here / name).write_text(size)
                return {"size": size}
            @anneal.step(undo=opened)
            def lid(box):
                (here / "lid").write_text((here / "box").read_text())
            with anneal.flow("changed") as f: lid(box("box", sys.argv[1]))
            f.wait()
            """,
        )
        assert run(path, "1").returncode == 0
        opening = path.with_name("opening")
        for other, last in (("2", "2"), ("3", "2"), ("4", "5")):
            opening.unlink(missing_ok=True)
            first = subprocess.Popen([sys.executable, str(path), other])
            while not opening.exists():
                assert first.poll() is None, "the script exited early"
                time.sleep(0.02)
            first.kill()
            first.wait()
            outcome = run(path, last)
            assert outcome.returncode == 0, outcome.stderr
            assert path.with_name("box").read_text() == path.with_name("lid").read_text() == last

    def test_failure_rolls_back_and_raises_original_error(self) -> None:
        with anneal.flow("failing", on_failure="undo") as flow:
            box = cloud.make_box(1)
            cloud.make_lid(box)
            cloud.fail_on_box(box)
        with self.assertRaises(anneal.StepFailed) as raised:
            flow.wait(TIMEOUT_SECONDS)
        assert "no room for box 1" in str(raised.exception)
        assert isinstance(raised.exception.__cause__, ZeroDivisionError)
        wait_for_entry("removed box 1")
        assert objects() == []

    def test_flow_of_another_program_cannot_be_changed_or_undone(self) -> None:
        path = write_script(
            "first",
            """
            @anneal.step(undo=lambda: (here / "made").unlink())
            def make(): (here / "made").touch()
            flow = anneal.flow("shared", start=False)
            if len(sys.argv) > 1: sys.exit(flow.undo())
            with flow: make()
            flow.start().wait()
            """,
        )
        shared = {"ANNEAL_ENDPOINTS": anneal.connect().endpoints[0]}
        assert run(path, **shared).returncode == 0
        other = path.with_name("second.py")
        other.write_text(path.read_text())
        for rejected in (run(other, **shared), run(other, "undo", **shared)):
            assert f"belongs to {path}" in rejected.stderr, rejected.stderr
        assert path.with_name("made").exists()

    def test_values_round_trip_unchanged(self) -> None:
        values = [
            {"get_attr": ["x", "y"]},
            {"if": 1},
            {"a": None},
            {"Ref": {"get_file": "/etc/passwd"}},
            {},
            [],
            "ü\n{{x}}",
            1.5,
            True,
            "$x",
            None,
        ]
        with anneal.flow("values") as flow:
            results = [(value, cloud.echo(value)) for value in values]
            nested = cloud.echo({"one": results[0][1]["was"]})
        outcome = flow.wait(TIMEOUT_SECONDS)
        for value, result in results:
            assert outcome[result] == {"was": value}, value
        assert outcome[nested["was"]] == {"one": values[0]}
        flow.undo(TIMEOUT_SECONDS)

    def test_killed_script_resumes_on_next_run(self) -> None:
        first = start_script("1", "2", seconds=60)
        # Wait for both steps: a step killed before it records its object would be missing from the journal.
        wait_for_entry("began box 1")
        wait_for_entry("began box 2")
        first.send_signal(signal.SIGKILL)
        first.wait()
        again = start_script("1", "2")
        stdout, _ = again.communicate(timeout=TIMEOUT_SECONDS)
        assert again.returncode == 0
        assert stdout.count("make_lid") == 2
        assert objects() == ["box 1", "box 2", "lid", "lid"]
        made = Counter(line for line in journal() if line.startswith("made"))
        assert made == {"made box 1": 1, "made box 2": 1, "made lid": 2}, journal()
        assert start_script().wait(TIMEOUT_SECONDS) == 0
        wait_for_entry("removed box 2")
        assert objects() == []

    def test_interrupted_undo_resumes_in_order(self) -> None:
        path = write_script(
            "row",
            """
            import os
            def back(made):
                with open(here / "journal", "a") as journal: print(made, file=journal)
                if made == os.environ.get("DIE_AT"): os.kill(os.getpid(), 9)
            @anneal.step(undo=back)
            def put(name, after): return name
            flow = anneal.flow("row", start=False)
            if len(sys.argv) > 1: sys.exit(flow.undo())
            last = None
            with flow:
                for number in range(6): last = put(f"{number}", last)
            flow.start().wait()
            """,
        )
        assert run(path).returncode == 0
        undo_journal = path.parent / "journal"
        assert run(path, "undo", DIE_AT="4").returncode == -signal.SIGKILL
        assert undo_journal.read_text().split() == ["5", "4"]
        assert run(path, "undo").returncode == 0
        order = undo_journal.read_text().split()
        assert set(order) == set("012345"), order
        assert sorted(set(order), reverse=True) == list(dict.fromkeys(order)), order

    def test_read_and_undo_receive_creation_key(self) -> None:
        with anneal.flow("keys") as flow:
            cloud.mark("a")
        flow.wait(TIMEOUT_SECONDS)
        assert len(objects()) == 1
        flow.undo(TIMEOUT_SECONDS)
        assert objects() == []

    def test_failed_undo_is_reported(self) -> None:
        with anneal.flow("kept") as flow:
            cloud.keep(1)
        flow.wait(TIMEOUT_SECONDS)
        with self.assertRaisesRegex(anneal.StepFailed, "it is in use"):
            flow.undo(TIMEOUT_SECONDS)

    def test_secret_is_not_in_template(self) -> None:
        with anneal.flow("secrets") as flow:
            paid = cloud.pay("4711-0815")
        assert flow.wait(TIMEOUT_SECONDS)[paid] == 9
        assert "4711-0815" not in json.dumps(flow.template)
        with anneal.flow("secrets", start=False) as flow:
            cloud.pay(("4711-0815", "123"))
        assert "4711-0815" not in json.dumps(flow.template)

    def test_invalid_option_is_rejected_at_definition(self) -> None:
        for options, message in (
            ({"undoo": print}, "did you mean 'undo'"),
            ({"secret": "sise"}, "the step has no parameter 'sise'"),
            ({"lost": "never"}, "again, undo, ask"),
            ({"timeout": -1}, "not a non-negative number"),
            ({"retry": 3}, "not an exception class"),
        ):
            with self.assertRaisesRegex(TypeError, message):
                anneal.step(**options)(identity)  # type: ignore[call-overload]

    def test_worker_finishes_running_step_on_sigterm(self) -> None:
        path = write_script("leaving", "")
        module = path.with_name("slowly.py")
        module.write_text(
            "import pathlib, time, anneal\n@anneal.step(name='slowly::done')\ndef done(path):\n"
            "    pathlib.Path(path + '.begun').touch(); time.sleep(1); pathlib.Path(path).touch()\n"
        )
        endpoints = ",".join(anneal.connect().endpoints)
        command = [sys.executable, "-m", "anneal", "worker", "slowly", "--endpoints", endpoints]
        worker = subprocess.Popen(command, cwd=module.parent)
        sys.path.insert(0, str(module.parent))
        import slowly

        done = module.with_suffix(".done")
        deadline = time.monotonic() + TIMEOUT_SECONDS
        flow = anneal.flow("slowly", work=False, start=False)
        with flow:
            slowly.done(str(done))
        while True:
            try:
                flow.start()
                break
            except anneal.AnnealError:
                assert time.monotonic() < deadline, "no worker registered the step"
                time.sleep(0.1)
        while not Path(f"{done}.begun").exists():
            assert time.monotonic() < deadline, "the step did not start"
            time.sleep(0.02)
        worker.terminate()
        assert worker.wait(TIMEOUT_SECONDS) == 0
        assert done.exists(), "the step was abandoned"

    def test_invalid_step_and_flow_usage_is_rejected(self) -> None:
        with self.assertRaisesRegex(anneal.AnnealError, "within `with anneal.flow"):
            cloud.make_box(1)
        with self.assertRaisesRegex(TypeError, "sise"), anneal.flow("wrong"):
            cloud.make_box(1, sise=1)
        with self.assertRaisesRegex(TypeError, "not known yet"), anneal.flow("wrong"):
            cloud.make_lid(f"{cloud.make_box(1)['id']}")
        with self.assertRaisesRegex(TypeError, "not known yet"), anneal.flow("wrong"):
            cloud.make_lid(cloud.make_box(1)["kind"] == "box")
        with self.assertRaisesRegex(TypeError, r"echo\(value=…\): nan cannot be represented in JSON"), anneal.flow("wrong"):
            cloud.echo(float("nan"))
        with self.assertRaisesRegex(TypeError, "did you mean size instead of sise"):
            anneal.step(undo=lambda sise, box: None)(identity)
        with self.assertRaisesRegex(anneal.AnnealError, "no steps"), anneal.flow("wrong"):
            pass
        with self.assertRaisesRegex(TypeError, "continue, stop, undo, not 'rollback'"):
            anneal.flow("wrong", on_failure="rollback")

    def test_partial_result_is_undone(self) -> None:
        with anneal.flow("partial", on_failure="undo") as flow:
            cloud.fail_after_partial()
        with self.assertRaisesRegex(anneal.StepFailed, "half-way"):
            flow.wait(TIMEOUT_SECONDS)
        wait_for_entry("removed part")

    def test_flow_of_unregistered_steps_says_how_to_start_a_worker(self) -> None:
        unserved = anneal.step(name="unserved::step")(identity)
        # The local worker of this process would register the step with the shared member.
        with (
            anneal.testing.member(),
            self.assertRaisesRegex(anneal.ClusterError, "run `python -m anneal worker MODULE`"),
            anneal.flow("unserved", work=False),
        ):
            unserved(1)


class Options(unittest.TestCase):
    def test_failure_policy_is_submitted(self) -> None:
        policies = []
        for policy in ("continue", "stop", "undo"):
            header, _ = anneal.flow("policy", on_failure=policy)._submission(1)  # noqa: SLF001
            policies.append(header.options.on_failure)
        assert policies == [1, 2, 3]

    def test_step_is_stateful_unless_declared_otherwise(self) -> None:
        assert not anneal.step(name="state::kept")(identity).declaration().stateless
        assert anneal.step(name="state::none", stateful=False)(identity).declaration().stateless

    def test_step_keeps_its_concurrency_and_previous_names(self) -> None:
        step = anneal.step(name="options::step", concurrency=2, previous_names="old::name")(identity)
        assert step.concurrency == step.declaration().calls_at_a_time == 2
        assert step.previous_names == ("old::name",)


class LostMember(unittest.TestCase):
    """A fake member whose connection seems to break during the first submission."""

    def submit(self, inquiry_error: str | None) -> tuple[object, list[str]]:
        from concurrent.futures import ThreadPoolExecutor

        import grpc

        from anneal._cluster import Cluster
        from anneal._wire import api

        received: list[str] = []

        def submit(request: bytes, context: grpc.ServicerContext) -> bytes:
            received.append(api.SubmitChunk.FromString(request).whole.texts[0].name)
            if len(received) == 1:
                context.abort(grpc.StatusCode.UNAVAILABLE, "Socket closed")
            if received[-1] == "inquiry" and inquiry_error:
                context.set_trailing_metadata([("grpc-status-details-bin", api.ErrorDetail(reason=inquiry_error).SerializeToString())])
                context.abort(grpc.StatusCode.ABORTED, inquiry_error)
            return api.SubmitReply(revision=1).SerializeToString()

        server = grpc.server(ThreadPoolExecutor(2))
        for service, method, handler in [("Stacks", "Submit", submit), ("Cluster", "Status", lambda request, context: b"")]:
            handlers = {method: grpc.unary_unary_rpc_method_handler(handler)}
            server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(f"anneal.v1.{service}", handlers)])
        cluster = Cluster([f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"])
        server.start()
        self.addCleanup(server.stop, None)
        try:
            return cluster.submit([api.SubmitChunk(whole=api.SubmitWhole(texts=[api.TextPart(name="flow")]))]).revision, received
        except anneal.ClusterError as error:
            return str(error), received

    def test_uncommitted_submission_is_not_sent_again(self) -> None:
        result, received = self.submit("base_moved")
        assert "was not sent to another" in str(result)
        assert received == ["flow", "inquiry"]

    def test_committed_submission_succeeds(self) -> None:
        assert self.submit(None) == (1, ["flow", "inquiry"])

    def test_submission_that_had_compiled_is_sent_again(self) -> None:
        assert self.submit("stage_incomplete") == (1, ["flow", "inquiry", "flow"])


def tearDownModule() -> None:
    """Remove the temporary directory at exit, after the flows have finished."""
    import atexit

    atexit.register(shutil.rmtree, _TEMP_DIR, ignore_errors=True)


if __name__ == "__main__":
    unittest.main()
