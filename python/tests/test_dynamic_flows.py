"""Flows whose steps depend on results: `wait()` inside the block, and `Step.map`."""

from datetime import date
from typing import Any

import pytest
from support import TIMEOUT_SECONDS, wait_until

import anneal
from anneal._stacks._stack import request_id
from anneal._wire import api

JOURNAL: list[str] = []
BROKEN: set[str] = set()


@pytest.fixture(autouse=True)
def _fresh(anneal_member: object) -> object:
    JOURNAL.clear()
    BROKEN.clear()
    return anneal_member


def effects() -> list[str]:
    """Return the effects since the last call, sorted."""
    entries = sorted(JOURNAL)
    JOURNAL.clear()
    return entries


@anneal.step
def scan(folder: str, names: str) -> list[str]:
    assert folder
    return list(names)


@anneal.step(undo=lambda name: JOURNAL.append(f"-{name}"), secret="token")
def load(name: str, mode: str = "", token: str = "") -> str:
    if name in BROKEN:
        JOURNAL.append(f"!{name}")
        raise ValueError(name)
    JOURNAL.append(f"+{name}{mode}{token}")
    return name.upper()


@anneal.step(undo=lambda group, user: JOURNAL.append(f"-{user}"))
def invite(group: str, user: str) -> str:
    JOURNAL.append(f"+{user}")
    return group


@anneal.step
def echo(value: Any) -> Any:
    return value


def run_loop(names: str, on_failure: Any = "stop", **shared: str) -> list[str]:
    with anneal.flow("job", on_failure=on_failure) as flow:
        found = scan("in", names)
        loaded = [load(name, **shared) for name in flow.wait(TIMEOUT_SECONDS)[found]]
    results = flow.wait(TIMEOUT_SECONDS)
    return [results[item] for item in loaded]


def run_map(names: str, on_failure: Any = "stop", folder: str = "in", **shared: str) -> list[str]:
    with anneal.flow("job", on_failure=on_failure) as flow:
        loaded = echo(load.map(scan(folder, names), **shared))
    return flow.wait(TIMEOUT_SECONDS)[loaded]


both_forms = pytest.mark.parametrize("run", [run_loop, run_map])


@both_forms
def test_only_added_and_removed_items_have_effects(run: Any) -> None:
    for names, expected in (("abc", ["+a", "+b", "+c"]), ("abc", []), ("dca", ["+d", "-b"]), ("", ["-a", "-c", "-d"]), ("a", ["+a"])):
        assert run(names) == list(names.upper())
        assert effects() == expected


@both_forms
def test_kept_items_keep_their_secrets(run: Any) -> None:
    run("ab", token="-first")
    run("bc", token="-first")
    assert effects() == ["+a-first", "+b-first", "+c-first", "-a"]
    run("b", token="-second")
    assert effects() == ["+b-second", "-b", "-c"]


@both_forms
def test_changed_argument_undoes_item_before_running_it_again(run: Any) -> None:
    run("a", mode="1")
    run("a", mode="2")
    assert JOURNAL == ["+a1", "-a", "+a2"]


@both_forms
def test_failed_item_is_retried_only_while_listed(run: Any) -> None:
    run("a")
    BROKEN.add("x")
    for _ in range(2):
        with pytest.raises(anneal.StepFailed, match=r"load.x.: ValueError") as raised:
            run("ax")
        assert isinstance(raised.value.__cause__, ValueError)
    run("ab")
    assert effects() == ["!x", "!x", "+a", "+b"]


def test_switching_between_loop_and_map_or_source_repeats_nothing() -> None:
    run_loop("ab")
    run_map("abc")
    run_map("abc", folder="elsewhere")
    run_loop("abc")
    assert effects() == ["+a", "+b", "+c"]


def test_exception_in_block_undoes_nothing_and_leaves_flow_incomplete() -> None:
    run_map("ab")
    with pytest.raises(KeyError), anneal.flow("job") as flow:
        load.map(scan("in", "c"))
        flow.wait(TIMEOUT_SECONDS)
        raise KeyError
    flow.start().wait(TIMEOUT_SECONDS)
    with pytest.raises(TimeoutError):
        anneal.attach("job").wait(0.3)
    assert effects() == ["+a", "+b", "+c"]
    run_map("ac")
    assert effects() == ["-b"]
    assert anneal.attach("job").wait(TIMEOUT_SECONDS)["load(c)"] == "C"


def test_rollback_covers_all_waits_and_maps_of_the_run() -> None:
    BROKEN.add("x")
    for earlier in ("", "a"):
        if earlier:
            run_map(earlier)
            effects()
        with anneal.flow("job", on_failure="undo") as flow:
            load.map(scan("in", earlier + "b"))
            flow.wait(TIMEOUT_SECONDS)
            load("c")
            flow.wait(TIMEOUT_SECONDS)
            load("x")
        for waiter in (flow, anneal.attach("job")):
            with pytest.raises(anneal.StepFailed, match=r"load\(x\)"):
                waiter.wait(TIMEOUT_SECONDS)
        assert effects() == ["!x", "+b", "+c", "-b", "-c"]


def test_calls_with_same_first_argument_keep_names_across_waits() -> None:
    for users, expected in (("abb", ["+a", "+b", "+b"]), ("abb", []), ("cbab", ["+c"]), ("bc", ["-a", "-b"])):
        with anneal.flow("job") as flow:
            for user in users:
                invite("club", user)
                flow.wait(TIMEOUT_SECONDS)
        flow.wait(TIMEOUT_SECONDS)
        assert effects() == expected


def test_earlier_wait_for_signal_does_not_block_inner_wait() -> None:
    for names in ("a", "ab"):
        with anneal.flow("job") as flow:
            load.map(scan("in", names))
            flow.wait(TIMEOUT_SECONDS)
            anneal.wait_for_signal("go")
            load.map(["a"])
    assert effects() == ["+a", "+b"]
    flow.signal("go")
    flow.wait(TIMEOUT_SECONDS)
    assert effects() == ["+a"]


def test_end_of_block_does_not_restart_cancelled_flow() -> None:
    with pytest.raises(anneal.FlowCancelled), anneal.flow("job") as flow:
        load("a")
        flow.wait(TIMEOUT_SECONDS)
        anneal.attach("job").cancel()
        load("b")
    assert effects() == ["+a", "-a"]


def test_chained_maps_run_duplicates_once_and_undo_in_reverse_order() -> None:
    for names in ("aba", "a"):
        with anneal.flow("job") as flow:
            loaded = load.map(load.map(scan("in", names)))
        assert flow.wait(TIMEOUT_SECONDS)[loaded] == list(names.upper())
    assert flow.preview() == []
    flow.undo(TIMEOUT_SECONDS)
    assert sorted(JOURNAL[:4]) == ["+A", "+B", "+a", "+b"]
    assert JOURNAL[4:] == ["-B", "-b", "-A", "-a"]


def test_item_that_moves_between_maps_is_kept() -> None:
    for left, right in (("ab", "c"), ("c", "ab")):
        with anneal.flow("job") as flow:
            invite.map(scan("left", left), group="club")
            invite.map(echo(scan("right", right)), group="club")
        flow.wait(TIMEOUT_SECONDS)
    assert effects() == ["+a", "+b", "+c"]


def test_map_preserves_values() -> None:
    values = (1, "1", True, None, "a/b", "x" * 300, {"get_attr": "x"}, {"z": 1, "a": 2}, (1, 2), date(2030, 1, 2), "2030-01-02", 2**70)
    with anneal.flow("job") as flow:
        mapped = echo.map(echo(values))
        second = echo(mapped[1])
        from_set = load.map(echo({"a"}))
    results = flow.wait(TIMEOUT_SECONDS)
    assert repr(results[mapped]) == repr(list(values))
    assert (results[second], results[from_set]) == ("1", ["A"])


def test_invalid_map_is_rejected() -> None:
    with anneal.flow("job") as flow:
        with pytest.raises(TypeError, match="needs a list"):
            load.map("abc")
        with pytest.raises(TypeError, match="secret parameter 'token'"):
            load.map(["a"], name="a", mode="")
        with pytest.raises(TypeError, match="user"):
            invite.map(["a"])
        load.map(echo(3))
    with pytest.raises(anneal.StepFailed, match=r"^load.map\(echo\(3\)\): .*received int"):
        flow.wait(TIMEOUT_SECONDS)


def test_drift_adds_items_but_only_a_run_removes_them(anneal_member: Any) -> None:
    inbox = ["a"]

    @anneal.step(read=lambda listed: listed == inbox, stateful=False)
    def watch_inbox() -> list[str]:
        return list(inbox)

    def run() -> None:
        with anneal.flow("job") as flow:
            load.map(watch_inbox())
        flow.wait(TIMEOUT_SECONDS)

    run()
    inbox[0] = "b"
    anneal_member.cluster.call("/anneal.v1.Stacks/Check", api.StackVerbRequest(request_id=request_id(), name="job"))
    wait_until(lambda: "+b" in JOURNAL, "the new item")
    anneal.attach("job").wait(TIMEOUT_SECONDS)
    assert effects() == ["+a", "+b"]
    run()
    assert effects() == ["-a"]


def test_held_sleep_keeps_its_deadline(anneal_member: Any) -> None:
    for names in ("a", "b"):
        with anneal.flow("job") as flow:
            scan("in", names)
            flow.wait(TIMEOUT_SECONDS)
            anneal.sleep(3_000)
            load("x")
        assert effects() == []
        anneal_member.skip_time(2_000)
    flow.wait(TIMEOUT_SECONDS)
    assert effects() == ["+x"]
