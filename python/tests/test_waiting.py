"""Sleeps, signals, polling and attached handles."""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
import time
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from typing import TYPE_CHECKING, Any

import pytest
from support import TIMEOUT_SECONDS, Sandbox, wait_until

import anneal
import anneal.testing

if TYPE_CHECKING:
    from collections.abc import Iterator

    from anneal.testing import Member

HOUR, DAY = 3600, 86_400
journal: list[Any] = []


@dataclass
class Approval:
    limit: Decimal


@anneal.step(undo=lambda value: journal.append(f"undo {value}"))
def record(value: Any) -> Any:
    journal.append(value)
    return value


@anneal.step
def poll(times: int) -> None:
    journal.append("poll")
    if len(journal) < times:
        raise anneal.Pending("not yet", after=DAY) if len(journal) % 2 else ConnectionRefusedError()


@pytest.fixture(scope="module")
def shared_member() -> Iterator[Member]:
    with anneal.testing.member() as started:
        yield started


@pytest.fixture(autouse=True)
def member(shared_member: Member) -> Member:
    journal.clear()
    return shared_member


def waiting(name: str) -> anneal.FlowHandle:
    handle = anneal.attach(name)
    wait_until(lambda: handle.status() == "waiting", f"{name} to wait")
    return handle


def test_sleeps_separate_steps_and_are_not_repeated(member: Member) -> None:
    def run(days: int) -> anneal.Flow:
        with anneal.flow("trial") as flow:
            record("welcome")
            anneal.sleep(timedelta(days=days))
            record("remind")
            anneal.sleep(DAY)
            record("charge")
        return flow

    run(30)
    member.skip_time(29 * DAY)
    assert journal == ["welcome"]
    run(30)
    member.skip_time(2 * DAY)
    assert journal == ["welcome", "remind", "charge"]
    run(60).wait(TIMEOUT_SECONDS)
    assert journal == ["welcome", "remind", "charge"]


def test_sleep_with_after_delays_one_branch(member: Member) -> None:
    with anneal.flow("branch") as flow:
        tomorrow = datetime.now(timezone.utc) + timedelta(days=1)
        late = record(anneal.sleep(tomorrow, after=record("slow")))
        record("fast")
    member.skip_time(HOUR)
    assert sorted(journal) == ["fast", "slow"]
    member.skip_time(DAY)
    assert flow.wait(TIMEOUT_SECONDS)[late] == "slow"


def test_signals_sent_before_their_waits_are_declared_arrive_in_order() -> None:
    for is_first_run in (True, False):
        with anneal.flow("votes") as flow:
            record("open")
            flow.wait(TIMEOUT_SECONDS)
            if is_first_run:
                flow.signal("other", "ignored")
                for limit in range(12):
                    flow.signal("vote", Approval(Decimal(limit)))
            votes = [anneal.wait_for_signal("vote", Approval) for _ in range(12)]
        results = flow.wait(TIMEOUT_SECONDS)
        assert [results[vote] for vote in votes] == [Approval(Decimal(limit)) for limit in range(12)]


def test_signal_after_a_timeout_goes_to_the_next_wait(member: Member) -> None:
    with anneal.flow("reminder") as flow:
        first = anneal.wait_for_signal("reply", Approval, timeout=DAY, default=None)
        second = anneal.wait_for_signal("reply", Approval, timeout=DAY, default="silence")
        third = anneal.wait_for_signal("reply", Approval)
    member.skip_time(2 * DAY)
    command = [os.environ["ANNEAL_BINARY"], "stack", "signal", "reminder", "reply", "--data", '{"limit": "1.5"}']
    subprocess.run(command, check=True)
    results = flow.wait(TIMEOUT_SECONDS)
    assert [results[first], results[second], results[third]] == [None, "silence", Approval(Decimal("1.5"))]


@pytest.mark.parametrize("policy", ["undo", "continue"])
def test_timeout_fails_the_flow_despite_a_late_signal(member: Member, policy: Any) -> None:
    def run() -> anneal.Flow:
        with anneal.flow(f"late-{policy}", on_failure=policy) as flow:
            record("reserve")
            anneal.wait_for_signal("approved", timeout=DAY)
            record("ship")
        return flow

    flow = run()
    member.skip_time(DAY)
    flow.signal("approved")
    member.skip_time(120)
    with pytest.raises(anneal.StepFailed, match='timed out waiting for signal "approved"'):
        anneal.attach(flow.name).wait(TIMEOUT_SECONDS)
    assert journal == (["reserve", "undo reserve"] if policy == "undo" else ["reserve"])
    run().wait(TIMEOUT_SECONDS)
    assert journal[-1] == "ship"


def test_changed_subject_needs_a_new_signal(member: Member) -> None:
    for amount in (10, 1000):
        with anneal.flow("quote") as flow:
            answer = anneal.wait_for_signal("approved", after=record(amount))
        member.skip_time(1)
        waiting("quote").signal("approved", amount)
        assert flow.wait(TIMEOUT_SECONDS)[answer] == amount
        flow.signal("approved", amount)


def test_signal_survives_a_rollback_only_for_the_same_subject() -> None:
    for amount, is_new in ((10, True), (10, False), (1000, True), (1000, False)):
        with contextlib.suppress(InterruptedError), anneal.flow("offer") as flow:
            answer = anneal.wait_for_signal("approved", after=record(amount))
            if is_new:
                flow.start().signal("approved", amount)
            assert flow.wait(TIMEOUT_SECONDS)[answer] == amount
            raise InterruptedError
        assert anneal.attach("offer").cancel(timeout=TIMEOUT_SECONDS)


def test_restarted_wait_does_not_receive_the_signal_of_another_wait() -> None:
    def run(subjects: str, *payloads: str) -> list[str]:
        with anneal.flow("subjects") as flow:
            answers = [anneal.wait_for_signal("ok", after=subject) for subject in subjects]
        for payload in payloads:
            flow.signal("ok", payload)
        results = flow.wait(TIMEOUT_SECONDS)
        return [results[answer] for answer in answers]

    assert run("ab", "a", "b", "duplicate") == ["a", "b"]
    assert run("cb", "c") == ["c", "b"]
    assert run("cbd", "d") == ["c", "b", "d"]


def test_step_is_named_after_the_signal_that_it_receives() -> None:
    with anneal.flow("labels", start=False) as flow:
        record(anneal.wait_for_signal("go"))
    assert list(flow.template["resources"]) == ["signal(go)", "record(signal(go))"]


def test_polling_uses_no_attempts(member: Member) -> None:
    with anneal.flow("polling") as flow:
        poll(21)
    member.skip_time(DAY - HOUR)
    assert journal == ["poll"]
    member.skip_time(10 * DAY)
    flow.wait(TIMEOUT_SECONDS)
    assert journal == ["poll"] * 21


def test_waits_leave_capacity_for_other_flows(member: Member) -> None:
    with anneal.flow("crowd") as crowd:
        sleeps = [anneal.sleep(DAY, after=number) for number in range(500)]
    member.skip_time(HOUR)
    assert anneal.attach("crowd").status() == "waiting"
    with anneal.flow("quick") as quick:
        anneal.sleep(0.01)
    quick.wait(TIMEOUT_SECONDS)
    member.skip_time(DAY)
    results = crowd.wait(TIMEOUT_SECONDS)
    assert [results[sleep] for sleep in sleeps] == list(range(500))


def test_cancel_undoes_only_the_unfinished_run() -> None:
    with anneal.flow("order") as flow:
        record("account")
    flow.wait(TIMEOUT_SECONDS)
    assert not anneal.attach("order").cancel()
    with anneal.flow("order") as flow:
        record("account")
        record("reserve")
        anneal.sleep(DAY)
    handle = waiting("order")
    assert handle.cancel(undo=False)
    assert handle.status() == "paused"
    assert handle.cancel(timeout=TIMEOUT_SECONDS)
    assert (handle.status(), journal) == ("undone", ["account", "reserve", "undo reserve"])
    with pytest.raises(anneal.FlowCancelled):
        flow.wait(TIMEOUT_SECONDS)


def test_handles_work_with_asyncio() -> None:
    for name in ("accepted", "withdrawn"):
        with anneal.flow(name):
            anneal.wait_for_signal("go")

    async def main() -> None:
        handle = anneal.attach("accepted")
        with pytest.raises(TimeoutError):
            await handle.wait_async(0.1)
        await handle.signal_async("go", (1, 2))
        assert (await handle)["signal(go)"] == (1, 2)
        assert await handle.status_async() == "completed"
        assert await anneal.attach("withdrawn").cancel_async()

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_SECONDS))


def test_invalid_requests_are_rejected() -> None:
    handle = anneal.attach("missing")
    for request in (handle.status, handle.wait, handle.cancel, lambda: handle.signal("go")):
        with pytest.raises(anneal.ClusterError, match="missing"):
            request()
    with anneal.flow("invalid", start=False):
        for duration in (float("nan"), time.time(), datetime.fromisoformat("2030-01-01")):
            with pytest.raises(ValueError, match="sleep duration"):
                anneal.sleep(duration)
        with pytest.raises(TypeError, match="pass a timeout"):
            anneal.wait_for_signal("go", default=1)
        with pytest.raises(ValueError, match="invalid signal name"):
            anneal.wait_for_signal("")


def test_another_program_signals_and_waits(sandbox: Sandbox) -> None:
    sandbox.env.pop("ANNEAL_ENDPOINTS", None)
    sandbox.write(
        "order.py",
        """
        import anneal
        @anneal.step
        def ship(to): return f"shipped to {to}"
        with anneal.flow("order") as flow:
            ship.named("ship")(anneal.wait_for_signal("address"))
        print("started", flush=True)
        flow.wait()
        """,
    )
    sandbox.write("reply.py", "import anneal; order = anneal.attach('order'); order.signal('address', 'Oslo'); print(order.wait()['ship'])")
    sandbox.start("order.py", ANNEAL_APP="shop").wait_for_output("started")
    assert sandbox.run("reply.py", ANNEAL_APP="shop").stdout == "shipped to Oslo\n"


def test_deadline_counts_the_time_while_the_member_is_down(sandbox: Sandbox) -> None:
    sandbox.env.pop("ANNEAL_ENDPOINTS", None)
    sandbox.write(
        "nap.py",
        """
        import os, sys, anneal
        seconds = int(sys.argv[2])
        with anneal.flow(f"nap{seconds}") as flow:
            anneal.sleep(seconds)
        while sys.argv[1] == "start":
            if anneal.attach(flow.name).status() != "running":
                os._exit(0)
        flow.wait(seconds / 2)
        """,
    )

    def ends_soon_after_an_outage(seconds: int) -> bool:
        sandbox.run("nap.py", "start", seconds)
        # The embedded member stops with the script. Real time must pass, because only the wall clock covers an outage.
        time.sleep(seconds)
        return sandbox.run("nap.py", "finish", seconds, check=False).returncode == 0

    # On a busy machine, the restarted member may need more than half of the short sleep.
    assert ends_soon_after_an_outage(4) or ends_soon_after_an_outage(40)
