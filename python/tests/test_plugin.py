"""Tests of the pytest plugin and `anneal.testing`. test_wheel.py covers the plugin's entry point."""

import asyncio
import gc
import os
import re
import threading
from datetime import timedelta
from pathlib import Path

import pytest
from support import TIMEOUT_SECONDS, Sandbox, free_port, processes_using, wait_until

import anneal
from anneal import testing

PYTEST = ("-m", "pytest", "-p", "pytest_anneal", "-W", "error")
SHOP = """
    import threading, anneal

    charged = []
    stalled = threading.Event()

    @anneal.step
    def charge(cents):
        charged.append(cents)

    @anneal.step
    def stall():
        stalled.set()
        threading.Event().wait()
    """


def test_suite_passes_twice_and_leaves_nothing(sandbox: Sandbox) -> None:
    sandbox.write("shop.py", SHOP)
    suite = """
        import anneal, pytest, shop

        def test_unfinished_flow(anneal_member):
            with anneal.flow("order"):
                shop.stall()
            assert shop.stalled.wait(60)

        @pytest.mark.parametrize("repetition", range(2))
        def test_charge(anneal_member, repetition):
            shop.charged.clear()
            with anneal.flow("order") as flow:
                shop.charge(5)
            flow.wait()
            assert shop.charged == [5]
        """
    sandbox.write("test_shop.py", suite)
    temporary = sandbox.path / "tmp"
    temporary.mkdir()
    for _ in range(2):
        assert "3 passed" in sandbox.run(*PYTEST, TMPDIR=str(temporary)).stdout
        assert not processes_using(temporary)
    assert not list(temporary.iterdir())
    assert not sandbox.flows.exists()


def test_examples_in_the_guide_pass(sandbox: Sandbox) -> None:
    guide = (Path(__file__).parents[2] / "docs/guides/python-testing.md").read_text()
    sandbox.write("test_guide.py", "\n".join(re.findall(r"```python\n(.*?)```", guide, re.DOTALL)))
    assert "2 passed" in sandbox.run(*PYTEST).stdout


def test_unrelated_suite_does_not_import_anneal(sandbox: Sandbox) -> None:
    suite = """
        import sys, threading

        def test_modules():
            assert {"pytest_anneal", "anneal", "grpc"} & sys.modules.keys() == {"pytest_anneal"}
            assert threading.active_count() == 1
        """
    sandbox.write("test_other.py", suite)
    sandbox.run(*PYTEST)


def test_failure_report_includes_member_log(sandbox: Sandbox) -> None:
    sandbox.write("test_failure.py", "def test_failure(anneal_member): assert False")
    assert re.search(r"Anneal member log -+\n[^=\n]", sandbox.run(*PYTEST, check=False).stdout)


def test_member_stops_when_pytest_is_killed(sandbox: Sandbox) -> None:
    sandbox.write("test_hang.py", "import signal\ndef test_hang(anneal_member): print('hanging'); signal.pause()")
    suite = sandbox.start(*PYTEST, "-s", TMPDIR=str(sandbox.path))
    suite.wait_for_output("hanging")
    assert processes_using(sandbox.path)
    suite.kill()
    wait_until(lambda: not processes_using(sandbox.path), "the member to stop")


@pytest.mark.usefixtures("anneal_member")
@pytest.mark.parametrize("number", [1, 2])
def test_repeated_test_can_define_a_step_in_its_body(number: int) -> None:
    @anneal.step
    def local() -> int:
        return number

    with anneal.flow("local") as flow:
        result = local()
    assert flow.wait(60)[result] == number


@anneal.step
def echo(text: str) -> str:
    return text


def run_flow() -> None:
    with anneal.flow("greeting") as flow:
        result = echo("hello")
    assert flow.wait(TIMEOUT_SECONDS)[result] == "hello"


def test_member_overrides_configured_cluster_also_in_subprocesses(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("ANNEAL_ENDPOINTS", f"127.0.0.1:{free_port()}")
    monkeypatch.setenv("ANNEAL_NAMESPACE", "production")
    monkeypatch.setenv("ANNEAL_TLS_CA", str(tmp_path / "missing.pem"))
    before = dict(os.environ)
    with testing.member():
        run_flow()
        assert "hello" in Sandbox(tmp_path).run("-c", "import anneal; print(anneal.attach('greeting').wait())").stdout
    assert dict(os.environ) == before


def test_members_leak_no_threads_or_files() -> None:
    def usage() -> int:
        gc.collect()
        return threading.active_count() + len(list(Path("/proc/self/fd").iterdir()))

    before = usage()
    for _ in range(2):
        with testing.member():
            run_flow()
    wait_until(lambda: usage() <= before, "threads and files to be released")


def test_async_steps_run_on_callers_loop_while_time_is_skipped(anneal_member: testing.Member) -> None:
    loops = []

    @anneal.step
    async def wake() -> None:
        loops.append(asyncio.get_running_loop())

    async def main() -> None:
        async with anneal.flow("nap"):
            anneal.sleep(timedelta(days=1))
            wake()
        await anneal_member.skip_time_async(timedelta(days=1))
        assert loops == [asyncio.get_running_loop()]

    asyncio.run(main())


def test_skip_time_rejects_invalid_duration_and_stopped_member() -> None:
    with testing.member() as member:
        for duration in (-1, timedelta(days=-1), float("nan"), float("inf")):
            with pytest.raises(ValueError, match="cannot skip"):
                member.skip_time(duration)
    with pytest.raises(anneal.AnnealError, match="has stopped"):
        member.skip_time(1)
