"""`async with` and `await` for flows."""

import asyncio
import threading
from typing import Any

import pytest
from support import TIMEOUT_SECONDS

import anneal

pytestmark = pytest.mark.usefixtures("anneal_member")
UNDONE: list[int] = []


@anneal.step(undo=lambda number: UNDONE.append(number))  # noqa: PLW0108 - the parameter's name selects the argument
async def invert(number: int) -> float:
    assert threading.current_thread() is threading.main_thread()
    return 1 / number


def run(main: Any) -> Any:
    return asyncio.run(asyncio.wait_for(main(), TIMEOUT_SECONDS))


def test_no_blocking_request_runs_on_the_event_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    threads = set()
    for method in ("call", "call_server_streaming", "submit", "call_bidirectional"):
        original = getattr(anneal.Cluster, method)

        def record(*arguments: Any, send: Any = original) -> Any:
            threads.add(threading.current_thread())
            return send(*arguments)

        monkeypatch.setattr(anneal.Cluster, method, record)

    async def main() -> None:
        async with anneal.flow("job") as flow:
            half = invert(2)
            assert (await flow)[half] == 0.5
            invert.map([0])
        with pytest.raises(anneal.StepFailed, match="ZeroDivisionError"):
            await flow
        await flow.undo_async()

    run(main)
    assert UNDONE == [2]
    assert threads
    assert threading.main_thread() not in threads


def test_tasks_of_one_block_wait_concurrently() -> None:
    async def branch(flow: anneal.Flow, number: int) -> float:
        for factor in (1, 10):
            inverse = invert(number * factor)
            value = (await flow)[inverse]
        return value

    async def main() -> list[float]:
        async with anneal.flow("job") as flow:
            values = await asyncio.gather(*(branch(flow, number) for number in (1, 2, 4)))
        assert len(await flow) == 6
        return values

    assert run(main) == run(main) == [0.1, 0.05, 0.025]


def test_waiting_flows_hold_no_threads_and_survive_cancelled_tasks() -> None:
    count = 60

    async def start(number: int) -> anneal.Flow:
        async with anneal.flow(f"job{number}") as flow:
            anneal.wait_for_signal("go")
        return flow

    async def main() -> None:
        before = threading.active_count()
        flows = await asyncio.gather(*map(start, range(count)))
        tasks = [asyncio.ensure_future(flow) for flow in flows]
        with pytest.raises(TimeoutError):
            await flows[0].wait_async(0.2)
        assert threading.active_count() - before < count / 2
        # The last flow finishes while all others wait.
        await flows[-1].signal_async("go", "last")
        assert list((await tasks[-1]).values()) == ["last"]
        for task in tasks:
            task.cancel()
        await flows[0].signal_async("go", "first")
        assert list((await flows[0]).values()) == ["first"]

    run(main)
