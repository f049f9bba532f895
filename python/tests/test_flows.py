"""Flows on a real member, which each test program starts by itself as its users do. `ANNEAL_BINARY` names the program."""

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

_PLACE = Path(tempfile.mkdtemp(prefix="anneal-test-"))
os.environ.update(WORLD=str(_PLACE / "world"), ANNEAL_FLOWS_DIR=str(_PLACE / "flows"), HOME=str(_PLACE))
(_PLACE / "world").mkdir()

import cloud

import anneal

PATIENCE = 90


def journal() -> list[str]:
    path = cloud.WORLD / "journal"
    return path.read_text().splitlines() if path.exists() else []


def things() -> list[str]:
    return sorted(path.read_text() for path in cloud.WORLD.iterdir() if path.name != "journal")


def until(what: str) -> None:
    """Wait until something stands in the journal."""
    deadline = time.monotonic() + PATIENCE
    while what not in journal():
        assert time.monotonic() < deadline, f"{what!r} is not in {journal()}"
        time.sleep(0.02)


def script(*arguments: str, seconds: int = 0) -> subprocess.Popen[str]:
    command = [sys.executable, str(Path(__file__).with_name("script.py")), *arguments]
    return subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env={**os.environ, "SECONDS": str(seconds)})


WRITTEN = """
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


def program(name: str, body: str) -> Path:
    """Write a program of its own."""
    directory = _PLACE / name
    directory.mkdir(exist_ok=True)
    path = directory / f"{name}.py"
    path.write_text(WRITTEN + textwrap.dedent(body))
    return path


def run(path: Path, *arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(path), *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, env={**os.environ, **environment})


def lambda_free(size: int) -> int:
    return size


class Programs(unittest.TestCase):
    def test_a_file_whose_text_is_another_is_there_afterwards(self) -> None:
        path = program("conf", 'with anneal.flow("conf") as f: write("app.conf", sys.argv[1])')
        for text in ("debug=0", "debug=1", "debug=1"):
            ended = run(path, text)
            assert ended.returncode == 0, ended.stderr
            assert (path.parent / "app.conf").read_text() == text

    def test_what_nobody_waits_for_is_done_and_what_fails_is_said(self) -> None:
        path = program("now", 'with anneal.flow("now") as f: write(sys.argv[1], slow(0.2)["text"])')
        assert run(path, "made").returncode == 0
        assert (path.parent / "made").read_text() == "slept 0.2"
        ended = run(path, "no/such/place")
        assert ended.returncode != 0
        assert "FileNotFoundError" in ended.stderr

    def test_a_terminal_shows_what_steps_say_while_they_run(self) -> None:
        body = """
            @anneal.step
            def count(ctx, name):
                for number in (1, 2):
                    yield f"{number} of 2"
            with anneal.flow("told") as f: count("a")
            f.wait()
            """
        path = program("told", body)
        terminal, other_end = pty.openpty()
        with subprocess.Popen([sys.executable, str(path)], stderr=other_end) as running:
            os.close(other_end)
            shown = b""
            # Reading ends with an error once nobody has the other end.
            with contextlib.suppress(OSError):
                while part := os.read(terminal, 4096):
                    shown += part
        os.close(terminal)
        assert running.returncode == 0, shown
        assert shown.decode().splitlines() == ["count(a)  1 of 2", "count(a)  2 of 2", "count(a)  done"]

    def test_two_runs_share_a_member_and_the_last_one_ends_it(self) -> None:
        path = program("two", "with anneal.flow(sys.argv[1]) as f: slow(float(sys.argv[2]))\nf.wait()")
        long = subprocess.Popen([sys.executable, str(path), "long", "3"])
        assert run(path, "short", "0").returncode == 0
        assert long.wait(PATIENCE) == 0
        deadline = time.monotonic() + PATIENCE
        while subprocess.run(["pgrep", "-f", "flows/two-"], stdout=subprocess.DEVNULL).returncode == 0:
            assert time.monotonic() < deadline, "a member is left"
            time.sleep(0.1)

    def test_what_was_not_begun_is_not_begun_after_a_change(self) -> None:
        body = """
            @anneal.step
            def gated():
                (here / "begun").touch()
                while not (here / "go").exists(): time.sleep(0.02)
                time.sleep(1)
                return "text"
            with anneal.flow("release") as f: write(sys.argv[1], gated())
            f.wait()
            """
        path = program("release", body)
        first = subprocess.Popen([sys.executable, str(path), "prod"])
        while not path.with_name("begun").exists():
            assert first.poll() is None, "the program exited before its first step"
            time.sleep(0.02)
        first.kill()
        first.wait()
        path.with_name("go").touch()
        ended = run(path, "staging")
        assert ended.returncode == 0, ended.stderr
        assert not (path.parent / "prod").exists()
        assert (path.parent / "staging").exists()

    def test_flows_are_where_the_program_has_connected_also_if_a_member_is_down(self) -> None:
        body = """
            anneal.connect(sys.argv[1])
            with anneal.flow("connected") as f: slow(0)
            f.wait()
            """
        # Ours, and nobody listens there.
        with socket.socket() as down:
            down.bind(("127.0.0.1", 0))
            ended = run(program("connected", body), f"127.0.0.1:{down.getsockname()[1]},{anneal.connect().endpoints[0]}")
        assert ended.returncode == 0, ended.stderr
        assert anneal.flow("connected").results() == {"slow(0)": {"text": "slept 0"}}

    def test_flows_on_a_named_cluster_share_one_worker(self) -> None:
        body = """
            import threading
            for number in range(3):
                with anneal.flow(f"shared-{number}") as f: slow(0)
                f.wait()
            print(sum(thread.name == "anneal-worker" for thread in threading.enumerate()))
            """
        ended = run(program("shared", body), ANNEAL_ENDPOINTS=anneal.connect().endpoints[0])
        assert ended.stdout == "1\n", ended

    def test_a_read_that_can_not_give_a_lost_result_leaves_nobody_without_it(self) -> None:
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
            with anneal.flow(sys.argv[1]) as f: write("told", globals()[sys.argv[1]](sys.argv[1])["name"])
            f.wait()
            """
        path = program("lost", body)
        assert run(path, "by_result").returncode == -signal.SIGKILL
        assert run(path, "by_result").returncode == 0
        assert path.with_name("told").read_text() == "by_result"
        assert run(path, "by_name").returncode == -signal.SIGKILL
        assert "have `read` give it in place of True" in run(path, "by_name").stderr
        assert run(path, "by_name", "mended").returncode == 0
        assert path.with_name("told").read_text() == "by_name"

    def test_a_program_that_is_not_there_is_named(self) -> None:
        ended = run(program("without", 'with anneal.flow("without"): slow(0)'), ANNEAL_BINARY=str(_PLACE / "nowhere"))
        assert "nowhere, which ANNEAL_BINARY names" in ended.stderr

    def test_what_was_printed_is_not_lost_with_a_failure_at_the_end(self) -> None:
        body = """
            import threading
            @anneal.step
            def last():
                threading.main_thread().join()
                print("said")
                raise ValueError
            with anneal.flow("loud"): last()
            """
        ended = run(program("loud", body), PYTHONUNBUFFERED="")
        assert (ended.returncode, ended.stdout) == (1, "said\n"), ended

    def test_a_hint_that_only_a_type_checker_knows_is_no_obstacle(self) -> None:
        body = """
            @anneal.step
            def hinted(box: "cloud.Box", size: "int") -> "Unknown": return size
            with anneal.flow("hinted") as f: size = hinted({}, "2")
            print(repr(f.wait()[size]))
            """
        ended = run(program("hinted", body))
        assert ended.stdout == "2\n", ended.stderr


class Flows(unittest.TestCase):
    def setUp(self) -> None:
        shutil.rmtree(cloud.WORLD)
        cloud.WORLD.mkdir()

    def test_what_is_the_same_is_kept_and_what_is_gone_is_undone_in_order(self) -> None:
        with anneal.flow("changing") as flow:
            cloud.make_lid(cloud.make_box(1))
            cloud.make_box(2)
        assert len(flow.wait(PATIENCE)) == 3
        assert things() == ["box 1", "box 2", "lid"]
        with anneal.flow("changing", start=False) as flow:
            cloud.make_box(2)
            cloud.make_box(3)
        assert {(it.action, it.step.split("(")[0]) for it in flow.preview()} == {
            ("create", "make_box"),
            ("delete", "make_box"),
            ("delete", "make_lid"),
        }
        flow.start().wait(PATIENCE)
        until("removed box 1")
        assert things() == ["box 2", "box 3"]
        assert journal().index("removed lid") < journal().index("removed box 1")
        assert journal().count("made box 2") == 1
        flow.undo(PATIENCE)
        assert things() == []

    def test_a_call_is_kept_when_others_with_the_same_first_argument_come_and_go(self) -> None:
        for guests, then in (
            ({"ann": 1}, ["ann sits in row 1", "served ann"]),
            ({"bob": 1, "ann": 1}, ["bob sits in row 1", "served bob"]),
            ({"ann": 1, "bob": 2}, ["cleared for bob", "bob left hall", "bob sits in row 2", "served bob"]),
            ({"bob": 2}, ["cleared for ann", "ann left hall"]),
        ):
            with anneal.flow("guests") as flow:
                for guest, row in guests.items():
                    cloud.serve(cloud.seat("hall", guest, row))
            flow.wait(PATIENCE)
            until(then[-1])
            assert journal() == then, journal()
            assert flow.preview() == []
            (cloud.WORLD / "journal").unlink()

    def test_a_call_that_returns_before_it_was_undone_is_the_same_one(self) -> None:
        def members(*names: str) -> anneal.Flow:
            with anneal.flow("members", on_failure="go_on") as flow:
                for name in names:
                    cloud.join("club", name)
            return flow

        members("ann").wait(PATIENCE)
        (cloud.WORLD / "locked").touch()
        with self.assertRaises(anneal.AnnealError):
            members("bob", "cy").wait(PATIENCE)
        (cloud.WORLD / "locked").unlink()
        flow = members("bob", "cy", "ann")
        flow.wait(PATIENCE)
        assert [said for said in journal() if "ann" in said][-1] == "ann joined club", journal()
        assert "join(club)" in flow.template["resources"], flow.template

    def test_a_new_call_does_not_take_the_name_of_one_further_down(self) -> None:
        for size, is_bob_there in ((1, False), (2, False), (1, True)):
            with anneal.flow("clubs") as flow:
                if is_bob_there:
                    cloud.join(cloud.found.named("other")(1, "club"), "bob")
                cloud.join(cloud.found.named("first")(2 if is_bob_there else size, "club"), "ann")
            flow.wait(PATIENCE)
            if not is_bob_there:
                (cloud.WORLD / "journal").unlink()
        assert journal() == ["bob joined club"], journal()
        flow.undo(PATIENCE)
        assert "ann left club, force=False" in journal(), journal()

    def test_calls_that_differ_only_in_secrets_need_names(self) -> None:
        with self.assertRaisesRegex(anneal.AnnealError, r"pay\.named"), anneal.flow("cards"):
            cloud.pay("1111")
            cloud.pay("2222")

    def test_an_argument_is_what_it_was_at_the_call(self) -> None:
        settings, results = {"numbers": []}, []
        with anneal.flow("loop") as flow:
            for number in (1, 2):
                settings["numbers"].append(number)
                results.append(cloud.same(settings)["was"]["numbers"])
        ended = flow.wait(PATIENCE)
        assert [ended[result] for result in results] == [[1], [1, 2]]

    def test_a_long_row_of_steps_can_be_written(self) -> None:
        last: object = None
        with anneal.flow("long", start=False) as flow:
            for _ in range(2_000):
                last = cloud.same(last)
        assert len(flow.template["resources"]) == 2_000

    def test_an_undo_has_the_result_after_an_update_that_gave_nothing_and_all_defaults(self) -> None:
        for size in (1, 2):
            with anneal.flow("shelves") as flow:
                cloud.make_shelf("top", size)
            flow.wait(PATIENCE)
        flow.undo(PATIENCE)
        assert journal() == ["resized to 2", "closed top in cellar, force=False"]

    def test_a_step_with_a_read_fails_with_its_own_error(self) -> None:
        for step, why in ((cloud.find_nothing, "ValueError: no such thing"), (cloud.find_anyway, "it is somebody else's")):
            with anneal.flow(step.function.__name__) as flow:
                step()
            with self.assertRaisesRegex(anneal.StepFailed, why):
                flow.wait(PATIENCE)
        assert journal() == ["tried"]
        with anneal.flow("find_nothing") as flow:
            cloud.find_nothing()
        with self.assertRaises(anneal.StepFailed):
            flow.wait(PATIENCE)
        assert journal() == ["tried", "tried"]

    def test_a_step_whose_read_needs_its_result_is_tried_again_by_the_same_key(self) -> None:
        with anneal.flow("unread") as flow:
            cloud.find_by_result()
        flow.wait(PATIENCE)
        assert things() == ["thing"]

    def test_a_step_knows_its_deadline(self) -> None:
        began = time.time()
        with anneal.flow("deadline") as flow:
            deadline = cloud.deadline()
        assert began < flow.wait(PATIENCE)[deadline] <= time.time() + 600

    def test_a_failure_is_told_also_if_what_was_made_is_no_json(self) -> None:
        with anneal.flow("odd") as flow:
            cloud.leave_a_set()
        with self.assertRaisesRegex(anneal.StepFailed, "half-way; what it gave to ctx.made can't be kept"):
            flow.wait(PATIENCE)

    def test_what_uses_a_step_is_undone_before_that_and_done_again_after(self) -> None:
        for step, above, then in (
            (cloud.make_case, cloud.make_lid, ["removed lid", "removed it 1", "made it 2", "made lid"]),
            (cloud.make_tray, cloud.make_lid, ["made it 2", "removed lid", "made lid", "removed it 1"]),
            (cloud.make_case, cloud.make_label, ["removed it 1", "made it 2", "changed label"]),
            # Nothing is there to be undone, and the new one gives the same name.
            (cloud.book, cloud.announce, ["unbooked it 1", "booked it 2"]),
        ):
            for size in (1, 2):
                with anneal.flow("replaced") as flow:
                    above(step("it", size))
                flow.wait(PATIENCE)
            for what in then:
                until(what)
            said = journal()[2:]
            if step is cloud.make_tray:
                # The old one may go as soon as nothing is on it, whether the new lid is made by then or not.
                assert said.index("removed lid") < said.index("removed it 1"), said
                said.sort(key=then.index)
            assert said == then, said
            flow.undo(PATIENCE)
            (cloud.WORLD / "journal").unlink()

    def test_a_change_that_is_interrupted_goes_on_in_its_order_or_is_taken_back(self) -> None:
        path = program(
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
                assert first.poll() is None, "it has ended"
                time.sleep(0.02)
            first.kill()
            first.wait()
            ended = run(path, last)
            assert ended.returncode == 0, ended.stderr
            assert path.with_name("box").read_text() == path.with_name("lid").read_text() == last

    def test_a_failure_takes_everything_back_and_raises_the_steps_own_error(self) -> None:
        with anneal.flow("failing", on_failure="undo") as flow:
            box = cloud.make_box(1)
            cloud.make_lid(box)
            cloud.refuse(box)
        with self.assertRaises(anneal.StepFailed) as raised:
            flow.wait(PATIENCE)
        assert "no room for box 1" in str(raised.exception)
        assert isinstance(raised.exception.__cause__, ZeroDivisionError)
        until("removed box 1")
        assert things() == []

    def test_the_flow_of_another_program_is_neither_changed_nor_undone(self) -> None:
        path = program(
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
        for refused in (run(other, **shared), run(other, "undo", **shared)):
            assert f"is that of {path}" in refused.stderr, refused.stderr
        assert path.with_name("made").exists()

    def test_values_arrive_as_they_are(self) -> None:
        odd = [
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
            results = [(value, cloud.same(value)) for value in odd]
            nested = cloud.same({"one": results[0][1]["was"]})
        ended = flow.wait(PATIENCE)
        for value, result in results:
            assert ended[result] == {"was": value}, value
        assert ended[nested["was"]] == {"one": odd[0]}
        flow.undo(PATIENCE)

    def test_a_script_that_is_killed_goes_on_when_it_is_run_again(self) -> None:
        first = script("1", "2", seconds=60)
        # Both: one that is killed before it has noted what it made would not be in the journal.
        until("began box 1")
        until("began box 2")
        first.send_signal(signal.SIGKILL)
        first.wait()
        again = script("1", "2")
        said, _ = again.communicate(timeout=PATIENCE)
        assert again.returncode == 0
        assert said.count("make_lid") == 2
        assert things() == ["box 1", "box 2", "lid", "lid"]
        made = Counter(line for line in journal() if line.startswith("made"))
        assert made == {"made box 1": 1, "made box 2": 1, "made lid": 2}, journal()
        assert script().wait(PATIENCE) == 0
        until("removed box 2")
        assert things() == []

    def test_an_undo_that_was_interrupted_goes_on_in_its_order(self) -> None:
        path = program(
            "row",
            """
            def back(made):
                with open(here / "journal", "a") as journal: print(made, file=journal)
                time.sleep(0.3)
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
        taken_back = path.parent / "journal"
        first = subprocess.Popen([sys.executable, str(path), "undo"])
        while not taken_back.exists() or "4" not in taken_back.read_text():
            time.sleep(0.02)
        first.kill()
        first.wait()
        assert run(path, "undo").returncode == 0
        order = taken_back.read_text().split()
        assert sorted(set(order), reverse=True) == list(dict.fromkeys(order)), order

    def test_whoever_reads_and_undoes_has_the_key_that_it_was_made_with(self) -> None:
        with anneal.flow("keys") as flow:
            cloud.mark("a")
        flow.wait(PATIENCE)
        assert len(things()) == 1
        flow.undo(PATIENCE)
        assert things() == []

    def test_an_undo_that_fails_is_told(self) -> None:
        with anneal.flow("kept") as flow:
            cloud.keep(1)
        flow.wait(PATIENCE)
        with self.assertRaisesRegex(anneal.StepFailed, "it is in use"):
            flow.undo(PATIENCE)

    def test_a_secret_is_not_in_the_template(self) -> None:
        with anneal.flow("secrets") as flow:
            paid = cloud.pay("4711-0815")
        assert flow.wait(PATIENCE)[paid] == 9
        assert "4711-0815" not in json.dumps(flow.template)
        with anneal.flow("secrets", start=False) as flow:
            cloud.pay(("4711-0815", "123"))
        assert "4711-0815" not in json.dumps(flow.template)

    def test_a_misspelt_option_is_refused_at_once(self) -> None:
        for wrong, why in (
            ({"undoo": print}, "did you mean 'undo'"),
            ({"secret": "sise"}, "there is no argument 'sise'"),
            ({"lost": "never"}, "again, undo, ask"),
            ({"timeout": -1}, "no number from 0 on"),
            ({"retry": 3}, "no class of exceptions"),
        ):
            with self.assertRaisesRegex(TypeError, why):
                anneal.step(**wrong)(lambda_free)  # type: ignore[call-overload]

    def test_a_worker_that_is_told_to_end_finishes_its_step(self) -> None:
        path = program("leaving", "")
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
        deadline = time.monotonic() + PATIENCE
        flow = anneal.flow("slowly", work=False, start=False)
        with flow:
            slowly.done(str(done))
        while True:
            try:
                flow.start()
                break
            except anneal.AnnealError:
                assert time.monotonic() < deadline, "no worker has the step"
                time.sleep(0.1)
        while not Path(f"{done}.begun").exists():
            assert time.monotonic() < deadline, "the step does not begin"
            time.sleep(0.02)
        worker.terminate()
        assert worker.wait(PATIENCE) == 0
        assert done.exists(), "it was given up"

    def test_a_step_is_called_in_a_flow_only_and_with_its_arguments(self) -> None:
        with self.assertRaisesRegex(anneal.AnnealError, "within `with anneal.flow"):
            cloud.make_box(1)
        with self.assertRaisesRegex(TypeError, "sise"), anneal.flow("wrong"):
            cloud.make_box(1, sise=1)
        with self.assertRaisesRegex(TypeError, "not known yet"), anneal.flow("wrong"):
            cloud.make_lid(f"{cloud.make_box(1)['id']}")
        with self.assertRaisesRegex(TypeError, "not known yet"), anneal.flow("wrong"):
            cloud.make_lid(cloud.make_box(1)["kind"] == "box")
        with self.assertRaisesRegex(TypeError, r"same\(value=…\): JSON has no word for nan"), anneal.flow("wrong"):
            cloud.same(float("nan"))
        with self.assertRaisesRegex(TypeError, "did you mean size by sise"):
            anneal.step(undo=lambda sise, box: None)(lambda_free)
        with self.assertRaisesRegex(anneal.AnnealError, "no steps"), anneal.flow("wrong"):
            pass
        with self.assertRaisesRegex(TypeError, "go_on, stop, undo, and not 'rollback'"):
            anneal.flow("wrong", on_failure="rollback")

    def test_a_part_that_is_not_there_is_a_failure_of_who_gives_it(self) -> None:
        with anneal.flow("parts", on_failure="undo") as flow:
            cloud.same(cloud.make_box(1)["idd"])
        with self.assertRaisesRegex(anneal.StepFailed, "another step takes 'idd' of it, and it has id, kind"):
            flow.wait(PATIENCE)
        assert things() == []
        with anneal.flow("parts", on_failure="undo") as flow:
            cloud.same(cloud.make_box(1)["id"])
        flow.wait(PATIENCE)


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
    """Leave nothing behind, once the member of this program has ended."""
    import atexit

    atexit.register(shutil.rmtree, _PLACE, ignore_errors=True)


if __name__ == "__main__":
    unittest.main()
