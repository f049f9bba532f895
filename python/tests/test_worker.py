"""Workers in long-running programs: redefined steps, shutdown and memory limits."""

import logging
import threading
from types import SimpleNamespace
from typing import Any

import pytest
from support import TIMEOUT_SECONDS, Sandbox, wait_until

import anneal
from anneal._wire import api, work
from anneal._workers._executor import Executor
from anneal._workers._failures import CREATE, DELETE, EFFECT_UNKNOWN, READ, UPDATE, _message, is_permanent
from anneal._workers._outcomes import Outcome, OutcomeCache


def call_without_stacks(method: str, _request: Any) -> Any:
    if method.endswith("/List"):
        return SimpleNamespace(stacks=[])
    return api.Resource(instance=1)


EMPTY_CLUSTER: Any = type("Cluster", (), {"namespace": "default", "call": staticmethod(call_without_stacks)})()


def cluster_with(*events: Any) -> Any:
    """Return a cluster that has recorded `events`, oldest first, for instance 1."""

    def call(method: str, request: Any) -> Any:
        if method.endswith("Events/List"):
            return api.ListEventsReply(events=reversed(events) if request.newest_first else events)
        return api.Resource(instance=1)

    return type("Cluster", (), {"namespace": "default", "call": staticmethod(call)})()


def run_cell(source: str, **variables: Any) -> Any:
    """Define the step `cell` as a notebook does."""
    scope = {"__name__": "notebook", "anneal": anneal, **variables}
    exec(source, scope)
    return scope["cell"]


def run_flow(name: str, step: Any, *arguments: Any) -> Any:
    with anneal.flow(name) as flow:
        result = step(*arguments)
    return flow.wait(TIMEOUT_SECONDS)[result]


def execute(executor: Executor, **fields: Any) -> Any:
    call = work.Call(**{"properties_json": "{}", **fields})
    return executor.execute(call, anneal.Context(call, lambda _: None))


@pytest.mark.usefixtures("anneal_member")
@pytest.mark.parametrize("options", ["", "read=lambda: None"])
def test_corrected_step_takes_effect_in_the_failed_flow(options: str) -> None:
    with pytest.raises(anneal.StepFailed, match="ZeroDivisionError"):
        run_flow("cells", run_cell(f"@anneal.step({options})\ndef cell(): return 1 / 0"))
    assert run_flow("cells", run_cell(f"@anneal.step({options})\ndef cell(): return 1")) == 1


@pytest.mark.usefixtures("anneal_member")
def test_new_parameters_take_effect_while_the_old_definition_runs() -> None:
    started, release = [], threading.Event()
    old = run_cell("@anneal.step\ndef cell(a: str): started.append(a); release.wait(); return a", started=started, release=release)
    with anneal.flow("old") as flow:
        result = old("old")
    wait_until(lambda: started)
    assert run_flow("new", run_cell("@anneal.step\ndef cell(a: int, b: int): return a + b"), 1, 2) == 3
    release.set()
    assert flow.wait(TIMEOUT_SECONDS)[result] == "old"
    assert started == ["old"]


@pytest.mark.parametrize("is_redefined", [False, True])
def test_cached_failure_applies_only_to_its_definition(*, is_redefined: bool) -> None:
    source = "@anneal.step(read=lambda: None)\ndef cell(): return 1 / divisors.pop()"
    steps = [run_cell(source, divisors=[1, 0])]
    executor = Executor(None, lambda _: steps[-1])
    assert execute(executor, action=CREATE, key="first").HasField("failure")
    assert execute(executor, action=READ, lost=CREATE, key="first").HasField("absent")
    if is_redefined:
        steps.append(run_cell(source, divisors=[1]))
    assert execute(executor, action=CREATE, key="second").HasField("made") == is_redefined


@pytest.mark.parametrize("name", ["server", "key", "author"])
def test_undo_receives_the_default_with_which_the_step_ran(name: str) -> None:
    source, undone = f"@anneal.step(undo=lambda {name}: undone.append({name}))\ndef cell({name}=default): pass", []
    made = execute(Executor(None, lambda _: run_cell(source, default="staging")), action=CREATE).made
    executor = Executor(None, lambda _: run_cell(source, default="prod", undone=undone))
    execute(executor, action=DELETE, known={"attributes_json": made.attributes_json})
    assert undone == ["staging"]


@pytest.mark.parametrize("error", [ConnectionError(), KeyError(), anneal.Fail("no"), anneal.Pending("later"), SystemExit()], ids=repr)
def test_step_runs_but_is_not_undone_after_any_exception_from_read(error: BaseException, caplog: pytest.LogCaptureFixture) -> None:
    step = run_cell("def find(): raise error\n@anneal.step(read=find, undo=lambda: 1 / 0)\ndef cell(): pass", error=error)
    executor = Executor(EMPTY_CLUSTER, lambda _: step)
    assert execute(executor, action=CREATE).failure.pending
    attributes = execute(executor, action=CREATE).made.attributes_json
    assert f"`undo_existing=True`: {type(error).__name__}" in caplog.text
    assert execute(executor, action=DELETE, key="undo", known={"attributes_json": attributes}).HasField("absent")


@pytest.mark.parametrize("card", ['"4111222"', "4111222", '{"$anneal": "bytes", "value": "NDExMTIyMg=="}'])
def test_warnings_and_causes_quote_no_secret(card: str, caplog: pytest.LogCaptureFixture) -> None:
    source = "def fail(card): raise ValueError(f'bad {card}')\n@anneal.step(secret='card', read=fail, undo=lambda: None)\n"
    step = run_cell(source + "def cell(card): fail(card)")
    executor = Executor(EMPTY_CLUSTER, lambda _: step)
    for _ in range(2):
        execute(executor, action=CREATE, stack=card, properties_json=f'{{"card": {card}}}')
    assert "before the step" in caplog.text
    assert "4111" not in caplog.text
    assert "hidden" in str(executor.errors[card, ""])


def test_empty_search_does_not_overrule_an_exception() -> None:
    step = run_cell("@anneal.step(read=lambda: [])\ndef cell(): raise ValueError")
    executor = Executor(None, lambda _: step)
    execute(executor, action=CREATE)
    assert execute(executor, action=READ, lost=CREATE).HasField("absent")


@pytest.mark.parametrize(
    ("phase", "undo", "expected"), [("unwanted", None, "absent"), ("unwanted", lambda: None, "failure"), ("failed", None, "made")]
)
def test_rollback_does_not_repeat_a_step_that_timed_out(phase: str, undo: Any, expected: str) -> None:
    step = run_cell("@anneal.step(undo=undo, retry=anneal.RetryPolicy(attempts=1))\ndef cell(): pass", undo=undo)

    def call(method: str, request: Any) -> Any:
        if method.endswith("/List"):
            return SimpleNamespace(stacks=[api.Stack(namespace="shop")])
        # The worker's own namespace has another flow of the same name.
        return api.Resource(instance=1 if request.stack.namespace == "shop" else 2, phase=phase)

    cluster = type("Cluster", (), {"namespace": "default", "call": staticmethod(call)})()
    assert execute(Executor(cluster, lambda _: step), action=READ, lost=CREATE, instance="a-1").WhichOneof("answer") == expected


def test_lost_reply_is_recovered_like_a_crash() -> None:
    step = run_cell("@anneal.step(undo=lambda: None, lost='undo')\ndef cell(): raise TimeoutError")
    assert execute(Executor(None, lambda _: step), action=CREATE).failure.effect == EFFECT_UNKNOWN


@pytest.mark.parametrize(
    ("options", "parameters", "error", "is_retried"),
    [
        ("", "", TimeoutError, False),
        ("", "", ConnectionResetError, False),
        ("", "", BrokenPipeError, False),
        ("undo=lambda ctx: None", "", TimeoutError, False),
        ("lost='ask'", "ctx", TimeoutError, False),
        ("read=lambda made: made['id']", "", TimeoutError, False),
        ("read=lambda: True", "", TimeoutError, False),
        ("read=lambda: 1 / 0", "", TimeoutError, False),
        ("", "", ConnectionRefusedError, True),
        ("", "", anneal.Retry("busy"), True),
        ("", "ctx", TimeoutError, True),
        ("read=lambda: None", "", TimeoutError, True),
        ("retry=KeyError", "", TimeoutError, True),
        ("retry=anneal.RetryPolicy()", "", TimeoutError, True),
        ("lost='again'", "", TimeoutError, True),
        ("lost='undo', undo=lambda: None", "", TimeoutError, True),
    ],
)
def test_lost_reply_is_retried_only_on_a_fact_or_a_declaration(options: str, parameters: str, error: Any, *, is_retried: bool) -> None:
    step = run_cell(f"@anneal.step({options})\ndef cell({parameters}): raise error", error=error)
    executor = Executor(EMPTY_CLUSTER, lambda _: step)
    while (failure := execute(executor, action=CREATE).failure).pending:
        pass
    assert is_permanent(failure) != is_retried
    assert ("retry=anneal.RetryPolicy()" in failure.message) != is_retried


@pytest.mark.parametrize(("option", "action"), [("update", UPDATE), ("undo", DELETE)])
@pytest.mark.parametrize("parameters", ["", "ctx"])
def test_lost_reply_of_a_callback_is_retried_only_if_it_takes_the_key(option: str, action: int, parameters: str) -> None:
    step = run_cell(f"def send({parameters}): raise TimeoutError\n@anneal.step({option}=send)\ndef cell(ctx): pass")
    assert is_permanent(execute(Executor(EMPTY_CLUSTER, lambda _: step), action=action).failure) == (not parameters)


@pytest.mark.parametrize(
    ("options", "action", "is_retried"),
    [
        ("undo=send", DELETE, False),
        ("undo=lambda: 1 / 0", DELETE, False),
        ("undo=lambda ctx: 1 / 0", DELETE, True),
        ("undo=lambda: 1 / 0, retry=KeyError", DELETE, True),
        ("undo=lambda: 1 / 0, read=lambda: True", DELETE, True),
        ("update=send, read=lambda: True", UPDATE, False),
        ("update=lambda ctx: send(), read=lambda: True", UPDATE, True),
        ("read=lambda: True", CREATE, False),
        ("read=lambda: None", CREATE, True),
    ],
)
def test_failed_call_is_retried_in_the_background_only_on_a_fact_or_a_declaration(options: str, action: int, *, is_retried: bool) -> None:
    step = run_cell(f"def send(): raise TimeoutError\n@anneal.step({options})\ndef cell(): send()")
    executor = Executor(EMPTY_CLUSTER, lambda _: step)
    while (failure := execute(executor, action=action).failure).pending:
        pass
    if failure.effect == EFFECT_UNKNOWN:
        execute(executor, action=READ, lost=action)
        failure = execute(executor, action=action).failure
    assert failure.message
    assert failure.needs_request != is_retried


@pytest.mark.parametrize(("elapsed_ms", "is_retried"), [(100, True), (60_000, False)])
def test_only_an_attempt_that_has_used_up_its_timeout_counts_as_timed_out(elapsed_ms: int, *, is_retried: bool) -> None:
    step = run_cell("@anneal.step(undo=lambda: None, timeout=60)\ndef cell(): pass")
    cluster = cluster_with(api.Event(kind="unknown", code="external", instance=1, begun_ms=5, time_ms=5 + elapsed_ms))
    assert execute(Executor(cluster, lambda _: step), action=DELETE, instance="a-1").HasField("absent") == is_retried


@pytest.mark.parametrize(
    ("options", "parameters", "kinds", "is_repeated"),
    [
        ("", "", "unknown", False),
        ("", "", "unknown unchanged unknown", False),
        ("", "", "failed revised unknown", False),
        ("read=lambda made: made['id']", "", "unknown", False),
        ("", "", "unknown unchanged", True),
        ("", "", "unchanged unknown", True),
        ("", "", "unknown unknown resolved", True),
        ("", "ctx", "unknown", True),
        ("lost='again'", "", "unknown", True),
        ("retry=anneal.RetryPolicy()", "", "unknown", True),
    ],
)
def test_crashed_step_is_repeated_only_on_a_declaration_or_a_request(
    options: str, parameters: str, kinds: str, *, is_repeated: bool
) -> None:
    step = run_cell(f"@anneal.step({options})\ndef cell({parameters}): pass")
    # The first event is the request that has started the step.
    cluster = cluster_with(*(api.Event(index=index, kind=kind, code=kind) for index, kind in enumerate(["revised", *kinds.split()], 5)))
    answer = execute(Executor(cluster, lambda _: step), action=READ, lost=CREATE, instance="a-1", key="a-1-create-5")
    assert answer.WhichOneof("answer") == ("made" if is_repeated else "failure")
    assert ('lost="again"' in answer.failure.message) != is_repeated


@pytest.mark.parametrize(("oldest_index", "expected"), [(3, "made"), (6, "failure")])
def test_object_completes_a_crashed_step_only_if_no_announcement_can_have_expired(oldest_index: int, expected: str) -> None:
    step = run_cell("@anneal.step(read=lambda: 'found', undo=lambda: None)\ndef cell(): pass")
    cluster = cluster_with(api.Event(stack_id=3, index=oldest_index), api.Event(stack_id=3, index=7, kind="unknown", instance=1))
    answer = execute(Executor(cluster, lambda _: step), action=READ, lost=CREATE, instance="a-1", key="a-1-create-5")
    assert answer.WhichOneof("answer") == expected


def test_step_that_fails_when_it_is_resumed_runs_only_once_more() -> None:
    calls: list[int] = []
    step = run_cell("@anneal.step(undo=lambda: None)\ndef cell(): calls.append(1); raise TimeoutError", calls=calls)
    executor = Executor(cluster_with(api.Event(index=9, kind="unchanged")), lambda _: step)
    for _ in range(2):
        assert execute(executor, action=READ, lost=CREATE, instance="a-1", key="lost-5").HasField("absent")
    assert is_permanent(execute(executor, action=CREATE, instance="a-1", key="new").failure)
    assert calls == [1]


@pytest.mark.parametrize(("error", "expected"), [("ConnectionRefusedError", "failure"), ("ValueError", "absent")])
def test_resumed_step_keeps_its_key_until_it_succeeds_or_fails_for_good(error: str, expected: str) -> None:
    step = run_cell(f"@anneal.step(undo=lambda: None)\ndef cell(ctx): raise {error}")
    assert execute(Executor(None, lambda _: step), action=READ, lost=CREATE).WhichOneof("answer") == expected


def test_unconfirmed_update_keeps_its_result_and_its_key() -> None:
    keys: list[str] = []
    step = run_cell("@anneal.step(read=lambda name: name, update=lambda ctx: keys.append(ctx.key))\ndef cell(name): pass", keys=keys)
    known = {"attributes_json": '{"result": "mine"}', "properties_json": '{"name": "mine"}'}
    for fields in ({"action": READ, "lost": UPDATE, "key": "first"}, {"action": UPDATE, "key": "second"}):
        answer = execute(Executor(None, lambda _: step), properties_json='{"name": "theirs"}', known=known, **fields)
        known["attributes_json"] = answer.made.attributes_json
    assert (keys, known["attributes_json"]) == (["first"], '{"result": "mine"}')


def test_lost_call_that_is_pending_is_not_reported_as_absent() -> None:
    step = run_cell("@anneal.step(undo=lambda: None)\ndef cell(ctx): raise anneal.Pending('not yet')")
    assert execute(Executor(None, lambda _: step), action=READ, lost=CREATE, key="lost").failure.pending


def test_flows_leave_no_loggers_and_a_bounded_number_of_errors(caplog: pytest.LogCaptureFixture) -> None:
    step = run_cell("@anneal.step\ndef cell(ctx): ctx.log('working'); raise ValueError")
    executor = Executor(None, lambda _: step)
    with caplog.at_level(logging.INFO, "anneal"):
        loggers = len(logging.root.manager.loggerDict)
        for number in range(1_100):
            execute(executor, action=CREATE, key=str(number), stack=f"flow-{number}", resource="cell()")
    assert caplog.record_tuples[-1] == ("anneal.flow-1099", logging.INFO, "cell(): working")
    assert len(logging.root.manager.loggerDict) == loggers
    assert len(executor.errors) == 1_000
    assert ("flow-1099", "cell()") in executor.errors


def test_outcome_cache_is_limited_in_bytes() -> None:
    cache, outcome = OutcomeCache(), Outcome(work.Answer(made=work.Made(attributes_json="x" * (8 << 20))), None)
    for number in range(10):
        cache.run_once(str(number), lambda: outcome)
    assert cache.get("0") is None
    assert cache.run_once("9", lambda: pytest.fail("the call ran twice")) is outcome


@pytest.mark.usefixtures("anneal_member")
def test_closed_worker_leaves_no_threads() -> None:
    step = run_cell("@anneal.step\ndef cell(): return 1")
    existing = set(threading.enumerate())
    worker = anneal.resume()
    run_flow("before", step)
    worker.shutdown()
    wait_until(lambda: not any(thread.name in ("anneal-step", "anneal-worker") for thread in set(threading.enumerate()) - existing))
    assert run_flow("after", step) == 1


def test_server_exits_although_a_step_ignores_cancellation(sandbox: Sandbox) -> None:
    source = """
        import threading, anneal
        started = threading.Event()
        @anneal.step
        def hang():
            started.set()
            threading.Event().wait()
        anneal.resume(grace=0)
        with anneal.flow("hangs"): hang()
        started.wait()
        """
    assert sandbox.run(sandbox.write("server.py", source)).stderr == ""


def test_resume_without_steps_is_rejected(sandbox: Sandbox) -> None:
    assert "import the modules that define the steps" in sandbox.run("-c", "import anneal; anneal.resume()", check=False).stderr


@pytest.mark.usefixtures("anneal_member")
@pytest.mark.parametrize(("value", "found"), [(b"data", "bytes"), ("\udcff", "a string that is not valid Unicode")])
def test_str_parameter_reports_the_type_that_it_received(value: object, found: str) -> None:
    with pytest.raises((TypeError, anneal.AnnealError), match=f"expected str, found {found}"):
        run_flow("text", run_cell("@anneal.step\ndef cell(text: str): pass"), value)


@pytest.mark.usefixtures("anneal_member")
def test_close_returns_at_its_timeout_while_a_step_runs() -> None:
    started, release = threading.Event(), threading.Event()
    source = "@anneal.step\ndef cell(): started.set(); return release.wait(seconds)"
    step = run_cell(source, started=started, release=release, seconds=TIMEOUT_SECONDS)
    with anneal.worker([step]).ready(TIMEOUT_SECONDS) as worker:
        with anneal.flow("slow", work=False) as flow:
            result = step()
        assert started.wait(TIMEOUT_SECONDS)
        worker.close(timeout=0)
        release.set()
        assert flow.wait(TIMEOUT_SECONDS)[result], "`close` waited for the step"


def test_truncated_failure_message_ends_with_an_ellipsis() -> None:
    assert _message(anneal.Fail("x" * 4000)) == "x" * 4000
    assert _message(anneal.Fail("x" * 4001)) == "x" * 3999 + "…"
