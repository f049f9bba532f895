"""What a step's failure or a cancellation may cause: no false success, no blind repeat, and no harm to other steps."""

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from support import TIMEOUT_SECONDS, Sandbox, wait_until

import anneal
import anneal.testing
from anneal.testing import Member

JOURNAL: list[Any] = []
HOUR = 3600


@pytest.fixture(scope="module")
def shared_member() -> Iterator[Member]:
    with anneal.testing.member() as started:
        yield started


@pytest.fixture(autouse=True)
def member(shared_member: Member) -> Member:
    JOURNAL.clear()
    return shared_member


def run(name: str, block: Callable[[], object], **options: Any) -> None:
    with anneal.flow(name, **options) as flow:
        block()
    flow.wait(TIMEOUT_SECONDS)


@pytest.mark.parametrize(
    ("name", "options"),
    [("plain", {}), ("undone", {"undo": lambda: JOURNAL.append("undo")}), ("edit", {"undo": print, "undo_existing": True})],
)
def test_step_that_raised_fails_in_every_run_although_read_finds_an_older_object(name: str, options: dict[str, Any]) -> None:
    @anneal.step(name=f"test::{name}", read=lambda: True, **options)
    def write() -> None:
        JOURNAL.append("write")
        raise PermissionError("read-only")

    for _ in range(2):
        with pytest.raises(anneal.StepFailed, match="read-only; the object existed before the step ran"):
            run(name, write, on_failure="undo" if options else "stop")
    assert JOURNAL == ["write", "write"]


def test_step_that_raised_fails_although_read_finds_the_object_that_it_replaces() -> None:
    @anneal.step(read=lambda: bool(JOURNAL), overlaps=True)
    def release(site: str, version: int) -> None:
        if JOURNAL:
            raise PermissionError(site)
        JOURNAL.append(version)

    run("overlap", lambda: release("shop", 1))
    with pytest.raises(anneal.StepFailed, match="PermissionError"):
        run("overlap", lambda: release("shop", 2))


def test_step_whose_reply_was_lost_succeeds_if_read_finds_a_new_object() -> None:
    @anneal.step(read=lambda: bool(JOURNAL))
    def order() -> None:
        JOURNAL.append("order")
        raise TimeoutError

    run("reply", order)
    assert JOURNAL == ["order"]


def test_failed_step_is_repeated_by_the_next_run_but_not_in_the_background(member: Member) -> None:
    @anneal.step
    def pay() -> None:
        JOURNAL.append("charge")
        if len(JOURNAL) == 1:
            raise TimeoutError

    with pytest.raises(anneal.StepFailed, match="may have had an effect"):
        run("pay", pay, on_failure="continue")
    member.skip_time(HOUR)
    assert JOURNAL == ["charge"]
    run("pay", pay, on_failure="continue")


def overrun() -> None:
    JOURNAL.append("charge")
    if len(JOURNAL) == 1:
        time.sleep(3.5)
        raise TimeoutError


async def overrun_async() -> None:
    JOURNAL.append("charge")
    await asyncio.sleep(TIMEOUT_SECONDS if len(JOURNAL) == 1 else 0)


@pytest.mark.parametrize("function", [overrun, overrun_async])
def test_step_that_exceeds_its_timeout_is_repeated_only_by_the_next_run(function: Any) -> None:
    step = anneal.step(timeout=3)(function)
    with pytest.raises(anneal.StepFailed, match="may have had an effect"):
        run(function.__name__, step)
    assert JOURNAL == ["charge"]
    run(function.__name__, step)


def test_step_that_exceeds_its_timeout_is_not_repeated_by_another_worker() -> None:
    @anneal.step(name="test::stuck", timeout=1)
    def stuck() -> None:
        JOURNAL.append("charge")
        wait_until(lambda: "released" in JOURNAL)

    with anneal.testing.member():
        first = anneal.worker([stuck]).ready(TIMEOUT_SECONDS)
        with anneal.flow("stuck", work=False) as flow:
            stuck()
        wait_until(lambda: JOURNAL)
        with anneal.worker([stuck]):
            # A worker that is leaving receives no probe.
            first.close(timeout=0)
            with pytest.raises(anneal.StepFailed, match="exceeded its timeout"):
                flow.wait(TIMEOUT_SECONDS)
        JOURNAL.append("released")
    assert JOURNAL == ["charge", "released"]


def test_undo_that_may_have_had_an_effect_is_repeated_only_on_request(member: Member) -> None:
    def refund() -> None:
        JOURNAL.append("refund")
        if len(JOURNAL) < 3:
            raise TimeoutError

    @anneal.step(undo=refund)
    def deposit() -> None:
        pass

    with pytest.raises(anneal.StepFailed, match="failed to undo deposit"):
        run("refund", lambda: ship(deposit(), 1 / 3), on_failure="undo")
    member.skip_time(HOUR)
    assert JOURNAL == ["refund"]
    with pytest.raises(anneal.StepFailed, match="may have had an effect"):
        anneal.flow("refund").undo(TIMEOUT_SECONDS)
    member.skip_time(HOUR)
    assert JOURNAL == ["refund"] * 2
    anneal.flow("refund").undo(TIMEOUT_SECONDS)


def test_step_that_edits_an_older_object_is_not_repeated_in_the_background(member: Member) -> None:
    @anneal.step(read=lambda: True)
    def top_up() -> None:
        JOURNAL.append("charge")
        if len(JOURNAL) == 1:
            raise TimeoutError

    with pytest.raises(anneal.StepFailed, match="may have had an effect"):
        run("top-up", top_up, on_failure="continue")
    member.skip_time(HOUR)
    assert JOURNAL == ["charge"]
    run("top-up", top_up, on_failure="continue")


CHARGE = """
    import os, sys, anneal

    @anneal.step(name="test::charge")
    def charge():
        with open("journal", "a") as journal:
            journal.write("charge\\n")
        if sys.argv[1] == "crash":
            os._exit(1)

    if sys.argv[1] == "attach":
        anneal.attach(sys.argv[2]).wait()
    with anneal.flow(sys.argv[2]) as flow:
        charge()
    flow.wait()
    """


@pytest.mark.parametrize("has_other_worker", [False, True])
def test_crashed_step_is_repeated_by_the_next_run_but_not_by_another_worker(sandbox: Sandbox, *, has_other_worker: bool) -> None:
    script = sandbox.write("charge.py", CHARGE)
    name = f"charge-{has_other_worker}"
    sandbox.run(script, "crash", name, check=False)
    if has_other_worker:
        assert "was interrupted and may have had an effect" in sandbox.run(script, "attach", name, check=False).stderr
    assert sandbox.lines("journal") == ["charge"]
    sandbox.run(script, "run", name)
    assert sandbox.lines("journal") == ["charge", "charge"]


@anneal.step(undo=lambda: JOURNAL.append("refund"), secret="card")
def buy(card: str | None = None) -> dict[Any, Any]:
    JOURNAL.append("buy")
    return {"receipt": card or "r-1", "note": None, "pair": (1, 2), 1: "number", "1": "text"}


@anneal.step
def ship(receipt: object, weight: float = 1) -> None:
    if weight < 1:
        raise ValueError(weight)
    JOURNAL.append(receipt)


def test_missing_item_fails_only_the_step_that_uses_it() -> None:
    mistakes: dict[str, Callable[[], object]] = {
        "'1': use the whole result": lambda: ship(buy()[1]),
        "it uses 'reciept', but the result has only the keys": lambda: ship({"id": buy()["reciept"]}),
        r"the missing item \['pair'\]\[2\]": lambda: ship(buy()["pair"][2]),
        "it uses 'listed'": lambda: ship.map([buy()["listed"]]),
        "it uses 'delayed'": lambda: ship(anneal.sleep(0, after=buy()["delayed"])),
    }
    for message, block in mistakes.items():
        with pytest.raises(anneal.StepFailed, match=message) as raised:
            run("typo", block)
        assert raised.value.step.startswith("ship")
    run("typo", lambda: ship(buy()["note"]))
    assert JOURNAL == ["buy", None]


def test_separate_worker_reports_a_missing_item_without_quoting_a_secret() -> None:
    with anneal.worker([buy, ship]), pytest.raises(anneal.StepFailed, match=r"the missing item \['receipt'\]\['id'\]$"):
        run("secret", lambda: ship(buy("swordfish")["receipt"]["id"]), work=False)
    assert JOURNAL == ["buy"]


def test_step_that_did_not_start_owns_no_object() -> None:
    @anneal.step(read=lambda: True, undo=lambda: JOURNAL.append("delete"))
    def label(text: object) -> None:
        JOURNAL.append(text)

    with pytest.raises(anneal.StepFailed, match="did not start"):
        run("label", lambda: label.named("label")(buy()["reciept"]))
    run("label", lambda: label.named("label")(buy()["receipt"]))
    anneal.flow("label").undo(TIMEOUT_SECONDS)
    assert JOURNAL == ["buy", "r-1", "refund"]


FILM = """
    import sys, time, anneal
    from pathlib import Path
    mode = sys.argv[1]

    def release(name):
        time.sleep(0.3)
        Path(name).unlink()

    @anneal.step(undo=release)
    def reserve(name, after=None):
        Path(name).touch()

    def await_file(name):
        Path("started").touch()
        while not Path(name).exists():
            time.sleep(0.02)

    @anneal.step
    def render(ctx, after):
        if mode == "deleted":
            return await_file("stopped")
        Path("started").touch()
        ctx.wait(90)
        if mode != "returns":
            raise RuntimeError("cancelled")

    with anneal.flow(mode) as flow:
        slots = reserve("second", reserve("first"))
        if mode == "open":
            flow.wait()
            await_file("stopped")
        render(slots)
    if mode != "unawaited":
        flow.wait()
    """


@pytest.mark.parametrize("mode", ["raises", "returns", "unawaited", "open", "deleted"])
def test_script_undoes_its_cancelled_flow_before_it_exits(sandbox: Sandbox, member: Member, mode: str) -> None:
    script = sandbox.start(sandbox.write("film.py", FILM), mode, ANNEAL_ENDPOINTS=member.address)
    wait_until((sandbox.path / "started").exists)
    if mode in ("open", "deleted"):
        # The script must notice the request before the undo has finished, so do not wait for the undo.
        with contextlib.suppress(TimeoutError):
            if mode == "open":
                anneal.attach(mode, work=False).cancel(timeout=0)
            else:
                anneal.flow(mode, work=False, take_over=True).undo(timeout=0)
        (sandbox.path / "stopped").touch()
    else:
        assert anneal.attach(mode, work=False).cancel(timeout=TIMEOUT_SECONDS)
    script.wait(check=False)
    assert not (sandbox.path / "first").exists(), script
    assert ("FlowCancelled" in script.stderr) == (mode != "unawaited"), script


def test_script_exits_without_an_undo_if_its_flow_is_only_paused(sandbox: Sandbox, member: Member) -> None:
    script = sandbox.start(sandbox.write("film.py", FILM), "paused", ANNEAL_ENDPOINTS=member.address)
    wait_until((sandbox.path / "started").exists)
    assert anneal.attach("paused", work=False).cancel(undo=False)
    assert script.wait(check=False).returncode == 1
    assert (sandbox.path / "second").exists()


@pytest.mark.parametrize(("request_name", "is_cancelled"), [("Signals/Send", False), ("Stacks/Cancel", False), ("Stacks/Rollback", True)])
def test_cancel_agrees_with_a_last_step_that_ends_meanwhile(
    request_name: str, monkeypatch: pytest.MonkeyPatch, *, is_cancelled: bool
) -> None:
    name = request_name.replace("/", "-")

    @anneal.step(name=f"test::{name}", undo=lambda: JOURNAL.append("undo"))
    def last() -> None:
        JOURNAL.append("started")
        wait_until(lambda: "released" in JOURNAL)

    with anneal.flow(name) as flow:
        last()
    wait_until(lambda: JOURNAL)
    handle, send = anneal.attach(name), anneal.Cluster.call

    def finish_and_send(cluster: anneal.Cluster, method: str, request: Any) -> Any:
        if method.endswith(request_name) and "released" not in JOURNAL:
            JOURNAL.append("released")
            wait_until(lambda: handle.status() == "completed")
        return send(cluster, method, request)

    monkeypatch.setattr(anneal.Cluster, "call", finish_and_send)
    assert handle.cancel(timeout=TIMEOUT_SECONDS) == is_cancelled
    assert ("undo" in JOURNAL) == is_cancelled
    with pytest.raises(anneal.FlowCancelled) if is_cancelled else contextlib.nullcontext():
        flow.wait(TIMEOUT_SECONDS)


def test_cancel_undoes_a_first_run_that_was_resumed() -> None:
    for _ in range(2):
        with anneal.flow("resumed"):
            anneal.sleep(HOUR, after=buy())
        wait_until(lambda: anneal.attach("resumed").status() == "waiting")
    assert anneal.attach("resumed").cancel(timeout=TIMEOUT_SECONDS)
    assert JOURNAL == ["buy", "refund"]
