"""Async steps: their event loop, timeouts and cancellation."""

import asyncio
import threading
from collections.abc import AsyncIterator

import pytest
from support import TIMEOUT_SECONDS, wait_until

import anneal

pytestmark = pytest.mark.usefixtures("anneal_member")
loops: list[asyncio.AbstractEventLoop] = []
keys: list[str] = []
cancelled: list[float] = []
release = threading.Event()


@pytest.fixture(autouse=True)
def _reset() -> None:
    for record in (loops, keys, cancelled, release):
        record.clear()


async def record_loop() -> None:
    await asyncio.sleep(0)
    loops.append(asyncio.get_running_loop())


@anneal.step(undo=record_loop)
async def echo(text: str) -> str:
    await record_loop()
    return text


@anneal.step
async def report(text: str) -> AsyncIterator[str]:
    await record_loop()
    yield text


async def hang_once(ctx: anneal.Context) -> str:
    keys.append(ctx.key)
    try:
        while len(keys) == 1 and not release.is_set():  # noqa: ASYNC110 - set from other threads
            await asyncio.sleep(0.01)
    except asyncio.CancelledError:
        cancelled.append(ctx.seconds_left)
        raise
    return "finished"


# The second attempt has the same limit, and must finish within that limit on a busy machine.
STEP_TIMEOUT_SECONDS = 3
hang = anneal.step(name="test::hang")(hang_once)
hang_with_timeout = anneal.step(name="test::hang_with_timeout", timeout=STEP_TIMEOUT_SECONDS)(hang_once)
hang_unrepeatable = anneal.step(
    name="test::hang_unrepeatable", timeout=STEP_TIMEOUT_SECONDS, lost="undo", undo=lambda: keys.append("undo")
)(hang_once)


@anneal.step
async def run_child_flow() -> str:
    with anneal.flow("child") as flow:
        result = echo("nested")
    return flow.wait(TIMEOUT_SECONDS)[result]


@anneal.step
async def exit_process() -> None:
    raise SystemExit(3)


async def step_started() -> None:
    await asyncio.to_thread(wait_until, lambda: keys, "the step to start")


def test_steps_generators_and_callbacks_share_one_loop() -> None:
    with anneal.flow("shared") as flow:
        report(echo(echo("a")))
    flow.wait(TIMEOUT_SECONDS)
    flow.undo(TIMEOUT_SECONDS)
    assert loops == [loops[0]] * 5


def test_steps_use_the_loop_of_each_asyncio_run() -> None:
    async def main(name: str) -> asyncio.AbstractEventLoop:
        async with anneal.flow(name) as flow:
            echo(name)
        await flow
        return asyncio.get_running_loop()

    assert [asyncio.run(main(name)) for name in ("first", "second")] == loops
    with anneal.flow("afterward") as flow:
        result = echo("sync")
    assert flow.wait(TIMEOUT_SECONDS)[result] == "sync"


@pytest.mark.parametrize("has_awaited", [False, True])
def test_blocking_wait_works_on_a_running_loop(*, has_awaited: bool) -> None:
    async def main() -> None:
        if has_awaited:
            async with anneal.flow("awaited") as flow:
                echo("a")
            await flow
        with anneal.flow("blocking") as flow:
            result = echo(echo("b"))
        assert flow.wait(TIMEOUT_SECONDS)[result] == "b"
        flow.undo(TIMEOUT_SECONDS)

    asyncio.run(main())


def test_explicit_worker_uses_the_callers_loop() -> None:
    def run_flow() -> None:
        with anneal.flow("explicit", work=False) as flow:
            echo("a")
        flow.wait(TIMEOUT_SECONDS)

    async def main() -> asyncio.AbstractEventLoop:
        async with anneal.worker([echo]):
            await asyncio.to_thread(run_flow)
        return asyncio.get_running_loop()

    assert [asyncio.run(main())] == loops


def test_async_step_can_block_on_another_flow() -> None:
    with anneal.flow("parent") as flow:
        result = run_child_flow()
    assert flow.wait(TIMEOUT_SECONDS)[result] == "nested"


def test_blocking_wait_for_a_step_on_the_same_loop_is_rejected() -> None:
    async def main() -> None:
        async with anneal.flow("mixed") as flow:
            result = hang()
        await step_started()
        with pytest.raises(anneal.AnnealError, match="await flow"):
            flow.wait(TIMEOUT_SECONDS)
        release.set()
        assert (await flow)[result] == "finished"

    asyncio.run(main())
    assert len(keys) == 1


def test_step_is_retried_with_its_key_after_its_loop_ends() -> None:
    async def main() -> anneal.Flow:
        async with anneal.flow("outlives") as flow:
            hang()
        await step_started()
        return flow

    asyncio.run(main()).wait(TIMEOUT_SECONDS)
    assert keys == [keys[0]] * 2


def test_timeout_cancels_the_task() -> None:
    with anneal.flow("timeout") as flow:
        hang_with_timeout()
    flow.wait(TIMEOUT_SECONDS)
    assert len(cancelled) == 1
    assert keys == [keys[0]] * 2


def test_timed_out_step_follows_its_lost_option() -> None:
    with anneal.flow("unrepeatable") as flow:
        hang_unrepeatable()
    flow.wait(TIMEOUT_SECONDS)
    assert [key == "undo" for key in keys] == [False, True, False]


def test_cancelling_the_flow_cancels_the_task() -> None:
    with anneal.flow("cancelled"):
        hang()
    wait_until(lambda: keys, "the step to start")
    anneal.attach("cancelled").cancel(timeout=TIMEOUT_SECONDS)
    wait_until(lambda: cancelled, "the cancellation")
    assert len(keys) == 1


def test_system_exit_fails_the_step_and_spares_the_loop() -> None:
    async def main() -> None:
        async with anneal.flow("exits") as flow:
            exit_process()
        with pytest.raises(anneal.StepFailed, match="SystemExit"):
            await flow

    asyncio.run(main())
