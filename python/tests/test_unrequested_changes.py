"""Edits and races in which a dynamic flow could undo or repeat a step that the program still declares."""

import dataclasses
from collections.abc import Callable
from typing import Any

import pytest
from support import TIMEOUT_SECONDS, wait_until

import anneal
from anneal._stacks._stack import StackClient

JOURNAL: list[str] = []


@pytest.fixture(autouse=True)
def _fresh(anneal_member: object) -> object:
    JOURNAL.clear()
    return anneal_member


@anneal.step(undo=lambda user: JOURNAL.append(f"-{user}"))
def enrol(group: str, user: str) -> str:
    JOURNAL.append(f"+{user}")
    return group + user


@anneal.step(undo=lambda user: JOURNAL.append(f"-{user}"), previous_names=enrol.type)
def register(group: str, user: str) -> str:
    return enrol.function(group, user)


@anneal.step(update=lambda: JOURNAL.append("update"))
def prepare() -> None:
    JOURNAL.append("prepare")


@anneal.step(secret="token")
def sign(pages: str, token: str) -> list[str]:
    return [f"{page}?{token}" for page in pages]


def wait() -> None:
    anneal.Flow.present().wait(TIMEOUT_SECONDS)


def run(block: Callable[[], object]) -> list[str]:
    """Run a block to completion, and return its effects in order."""
    JOURNAL.clear()
    with anneal.flow("job") as flow:
        block()
    flow.wait(TIMEOUT_SECONDS)
    return list(JOURNAL)


@pytest.mark.parametrize("call", [lambda user: enrol("club", user), lambda user: enrol.map(["club"], user=user)])
def test_inner_wait_does_not_replace_call_that_may_follow(call: Any) -> None:
    run(lambda: (prepare(), wait(), call("ann")))
    with pytest.raises(anneal.AnnealError, match="may still follow"):
        run(lambda: (prepare(), call("bob"), wait(), call("ann")))
    assert JOURNAL == []
    assert run(lambda: (prepare(), enrol.named("bob")("club", "bob"), wait(), call("ann"))) == ["+bob"]


def test_call_that_was_stored_without_a_wait_number_can_change_before_a_wait() -> None:
    run(lambda: enrol("club", "ann"))
    assert run(lambda: (enrol("club", "bob"), wait())) == ["-ann", "+bob"]


def test_edited_call_before_the_same_wait_is_replaced_in_order() -> None:
    def block(user: str) -> None:
        first = enrol("club", user)
        wait()
        enrol(first, "guest")

    run(lambda: block("ann"))
    assert run(lambda: block("bob")) == ["-guest", "-ann", "+bob", "+guest"]


def test_item_that_becomes_a_call_beside_its_map_is_kept() -> None:
    run(lambda: enrol.map(["ann", "bob"], group="club"))
    assert run(lambda: (enrol.map(["bob"], group="club"), enrol("club", "ann"))) == []


@anneal.step(undo=lambda name: JOURNAL.append(f"-{name}"), update=lambda name, size: JOURNAL.append(f"{name}={size}"))
def disk(name: str, size: int) -> int:
    JOURNAL.append(f"+{name}")
    return size


def test_item_that_moves_with_another_argument_is_updated() -> None:
    run(lambda: (disk.map(["a", "b"], size=1), disk.map(["c"], size=2)))
    assert run(lambda: (disk.map(["a"], size=1), disk.map(["b", "c"], size=2))) == ["b=2"]
    assert run(lambda: (disk.map(["a", "c"], size=1), disk.map(["b"], size=2))) == ["c=1"]
    assert run(lambda: (disk.map(["a"], size=1), disk.map(["b"], size=2), disk("c", 3))) == ["c=3"]
    assert run(lambda: (disk.map(["a"], size=1), disk.map(["a", "b"], size=2), disk("c", 3))) == ["+a"]


@pytest.mark.parametrize("end", [tuple, wait])
def test_item_that_moves_between_computed_maps_is_updated(end: Any) -> None:
    def block(small: str, large: str, extra: Callable[[], object] = tuple) -> list[str]:
        return sorted(run(lambda: (disk.map(roster("s", small), size=1), disk.map(roster("l", large), size=2), extra(), end())))

    block("a b", "c")
    assert block("a c", "b") == ["b=2", "c=1"]
    assert block("a c", "a b") == ["+a"]
    with pytest.raises(anneal.AnnealError, match="same object"):
        block("a", "a b", lambda: disk("c", 3))
    assert block("a", "a b", lambda: disk.named("disk(c)")("c", 3)) == ["c=3"]


@pytest.mark.parametrize("pause", [wait, lambda: anneal.sleep(0)])
def test_item_that_moves_across_a_wait_keeps_its_object(pause: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    def block(small: str, large: str) -> list[str]:
        return sorted(run(lambda: (disk.map(roster("s", small), size=1), pause(), disk.map(roster("l", large), size=2))))

    block("a", "b c d")
    assert block("b", "a c d") == ["+b", "a=2"]
    assert block("", "a c d") == ["-b"]
    monkeypatch.setattr(disk, "undo", lambda name, result: JOURNAL.append(f"-{name}{result}"))
    assert block("c", "a d") == ["+c", "-c2"]
    monkeypatch.setattr(disk, "undo", lambda ctx, name: JOURNAL.append(f"-{name}{ctx.key}"))
    with pytest.raises(anneal.StepFailed, match="could delete the object"):
        block("c d", "a")


@anneal.step
def abort(name: object) -> None:
    raise anneal.Fail(str(name))


@pytest.mark.parametrize("is_old_step_removed", [False, True])
def test_rollback_of_a_hidden_move_keeps_the_object(anneal_member: Any, *, is_old_step_removed: bool) -> None:
    def block(small: str, large: str, pause: Callable[[], object]) -> None:
        disk.map(roster("s", small), size=1)
        anneal.sleep(0)
        pause()
        disk.map(roster("l", large), size=2)

    run(lambda: block("a", "b c", tuple))
    with anneal.flow("job"):
        block("a b d", "c", tuple if is_old_step_removed else lambda: anneal.wait_for_signal("never"))
        anneal.wait_for_signal("never")
    stack = StackClient(anneal_member.cluster, "job")
    wait_until(lambda: stack.resource("signal(never)").awaits_signal and stack.has_object("disk(b)") != is_old_step_removed)
    assert anneal.attach("job").cancel(timeout=TIMEOUT_SECONDS)
    assert [entry for entry in JOURNAL if entry.startswith("-")] == ["-d"]


@pytest.mark.parametrize("read", [None, lambda name: f"+{name}" in JOURNAL])
def test_object_that_outlives_the_last_map_is_undone_with_its_last_step(read: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk, "read", read)
    run(lambda: disk.map(["a", "b"], size=1))
    assert run(lambda: (JOURNAL.append("+a"), disk("a", 2), wait())) == ["+a", "+a", "-b"]
    assert run(lambda: roster("none", "")) == ["-a"]


def test_item_that_moves_to_another_first_argument_is_a_new_step() -> None:
    run(lambda: (disk.map([1, 2], name="a"), disk.map([3], name="b")))
    assert sorted(run(lambda: (disk.map([1], name="a"), disk.map([2, 3], name="b")))) == ["+b", "-a"]


def database(name: str, size: int = 1) -> str:
    return name * size


def renamed_database(title: str, size: int = 1) -> str:
    return title * size


def test_call_that_is_only_written_differently_is_not_undone() -> None:
    define = anneal.step(name="shop::Database", undo=lambda result: JOURNAL.append(f"-{result}"))
    old = define(database)
    run(lambda: (old.named("main")("a"), old.map(["b"])))
    with pytest.raises(anneal.AnnealError, match="same values"):
        run(lambda: (old.named("main")("a", size=1), old.map(["b"])))
    with pytest.raises(anneal.AnnealError, match="same values"):
        run(lambda: old.map(["b", "c"], size=1))
    assert run(lambda: (old.named("main")("a", size=2), old.map(["b"]))) == ["-a"]
    new = define(renamed_database)
    for block in (lambda: new.named("main")("a", size=2), lambda: new.map(["b"])):
        with pytest.raises(anneal.AnnealError, match="same values"):
            run(block)
        assert JOURNAL == []


def pay(order: Any) -> None:
    JOURNAL.append(f"+{order.total}")


def orders(totals: list[int]) -> Any:
    return list(map(pay.__annotations__["order"], totals))


def test_new_field_with_a_default_repeats_no_step() -> None:
    def release(fields: list[Any], totals: list[int]) -> list[str]:
        order = pay.__annotations__["order"] = dataclasses.make_dataclass("Order", ["total", *fields])
        step, source = anneal.step(pay), anneal.step(orders)
        return run(lambda: (step(order(1)), step.map([order(2)]), step.map(source.named("orders")(totals))))

    release([], [3])
    assert release([("currency", str, "EUR")], [4, 3]) == ["+4"]


def test_naming_a_call_repeats_and_undoes_no_step() -> None:
    run(lambda: (enrol("party", enrol("club", "ann")), wait()))
    with pytest.raises(anneal.AnnealError, match="repeats the step"):
        run(lambda: (enrol.named("ann")("club", "ann"), wait()))
    assert run(lambda: enrol("party", enrol.named("ann")("club", "ann"))) == []


def test_rollback_keeps_an_object_that_the_step_refused_to_create() -> None:
    @anneal.step(read=lambda name: name, undo=lambda name: JOURNAL.append(f"-{name}"))
    def claim(name: str) -> str:
        raise FileExistsError(name)

    with anneal.flow("job", on_failure="undo") as flow:
        abort(claim("production"))
    with pytest.raises(anneal.AnnealError):
        flow.wait(TIMEOUT_SECONDS)
    assert JOURNAL == []


def test_undo_removes_only_the_object_that_a_failed_step_created() -> None:
    objects = {"removed", "kept"}

    @anneal.step(read=lambda name: name in objects, undo=lambda name: objects.difference_update({name}), update=lambda size: size + 1)
    def claim(name: str, size: int) -> int:
        if name not in objects:
            objects.add(name)
            raise anneal.Pending("not ready", after=0.01)
        if name == "own":
            raise ValueError(size)
        return size

    run(lambda: [claim(name, 1) for name in ("removed", "kept", "own")])
    run(lambda: [claim(name, 2) for name in ("kept", "own")])
    anneal.flow("job").undo(TIMEOUT_SECONDS)
    assert objects == {"removed", "kept"}


def roll_back(block: Callable[[], object]) -> str:
    """Run a block and then a step that fails, and return the flow's error."""
    with anneal.flow("job", on_failure="undo") as flow:
        abort.named("check")(block())
    with pytest.raises(anneal.StepFailed) as raised:
        flow.wait(TIMEOUT_SECONDS)
    assert raised.value.step == "check"
    return str(raised.value)


@pytest.mark.parametrize("undo_existing", [False, True])
def test_step_whose_read_raised_is_run_but_undone_only_if_it_declares_so(*, undo_existing: bool) -> None:
    def ping() -> bool:
        if not JOURNAL:
            raise ConnectionRefusedError
        return True

    @anneal.step(read=ping, undo=lambda: JOURNAL.append("-"), undo_existing=undo_existing)
    def service() -> None:
        JOURNAL.append("+")

    assert ("did not undo service()" in roll_back(service)) != undo_existing
    assert "".join(JOURNAL) == ("+-" if undo_existing else "+")


@pytest.mark.parametrize("read", [lambda name, made: made["id"] == name, lambda made: {"a": True}[made and made["id"]]])
def test_step_whose_read_needs_its_result_is_undone(read: Any) -> None:
    @anneal.step(read=read, undo=lambda made: JOURNAL.append(f"-{made['id']}"))
    def server(name: str) -> dict[str, str]:
        return {"id": name}

    roll_back(lambda: server("a"))
    assert JOURNAL == ["-a"]


@anneal.step(read=lambda name: name != "new", undo=lambda name: JOURNAL.append(f"-{name}"))
def configure(name: str, text: str = "") -> None:
    if text == "invalid":
        raise FileExistsError
    JOURNAL.append(f"+{name}{text}")


def test_error_of_a_rollback_names_the_spared_steps() -> None:
    message = roll_back(lambda: [configure(name) for name in ("edited", "new", "taken")])
    assert sorted(JOURNAL) == ["+edited", "+new", "+taken", "-new"]
    assert "did not undo configure(edited), configure(taken), because" in message
    assert "`undo_existing=True`" in message
    with pytest.raises(anneal.StepFailed) as attached:
        anneal.attach("job").wait(TIMEOUT_SECONDS)
    assert str(attached.value) == message
    assert "undo_existing" not in roll_back(lambda: configure("new"))


def test_step_whose_read_also_raises_fails_with_its_own_error_and_is_rolled_back() -> None:
    def ping() -> bool:
        raise PermissionError("read denied")

    @anneal.step(read=ping, undo=lambda: JOURNAL.append("-service"))
    def service(owner: str) -> None:
        JOURNAL.append(f"+{owner}")
        raise PermissionError("create denied")

    with anneal.flow("job", on_failure="undo") as flow:
        service(enrol("club", "ann"))
    with pytest.raises(anneal.StepFailed, match="create denied"):
        flow.wait(TIMEOUT_SECONDS)
    assert JOURNAL == ["+ann", "+clubann", "-ann"]


def test_failed_undo_of_a_rollback_is_reported_and_finished_by_the_next_run() -> None:
    errors = [OSError("half undone")]

    def release() -> None:
        JOURNAL.append("-seat")
        if errors:
            raise errors[0]

    @anneal.step(undo=release)
    def reserve() -> None:
        JOURNAL.append("+seat")

    @anneal.step
    def charge(_seat: None) -> None:
        if errors:
            raise ValueError("declined")

    with anneal.flow("job", on_failure="undo") as flow:
        charge(reserve())
    with pytest.raises(anneal.StepFailed, match=r"declined; the rollback failed to undo reserve\(\): OSError: half undone"):
        flow.wait(TIMEOUT_SECONDS)
    errors.clear()
    assert run(lambda: charge(reserve())) == ["-seat", "+seat"]


def test_error_of_a_cancelled_flow_names_the_spared_steps() -> None:
    with anneal.flow("job") as flow:
        configure("edited")
        anneal.wait_for_signal("never")
    wait_until(lambda: anneal.attach("job").status() == "waiting")
    assert anneal.attach("job").cancel(timeout=TIMEOUT_SECONDS)
    with pytest.raises(anneal.FlowCancelled, match=r"did not undo configure\(edited\).*undo_existing=True"):
        flow.wait(TIMEOUT_SECONDS)


def test_undo_existing_reverts_an_edit_of_an_older_object() -> None:
    files = {"app.conf": "old"}

    @anneal.step(read=lambda name: name in files, undo=lambda name, saved: files.update({name: saved}), undo_existing=True)
    def edit(name: str, text: str) -> str:
        saved, files[name] = files[name], text
        return saved

    assert "undo_existing" not in roll_back(lambda: edit("app.conf", "new"))
    assert files == {"app.conf": "old"}
    for text in ("first", "second"):
        run(lambda text=text: edit("app.conf", text))
        assert files == {"app.conf": text}
    anneal.flow("job").undo(TIMEOUT_SECONDS)
    assert files == {"app.conf": "old"}


def test_undo_existing_applies_to_a_step_that_has_already_run(monkeypatch: pytest.MonkeyPatch) -> None:
    run(lambda: configure("edited"))
    monkeypatch.setattr(configure, "undo_existing", True)
    anneal.flow("job").undo(TIMEOUT_SECONDS)
    assert JOURNAL == ["+edited", "-edited"]


def test_corrected_argument_is_applied_to_an_older_object() -> None:
    with pytest.raises(anneal.StepFailed, match="FileExistsError"):
        run(lambda: configure("app.conf", "invalid"))
    assert run(lambda: configure("app.conf", "=1")) == ["+app.conf=1"]


def test_step_does_not_start_if_cancelled_during_its_read() -> None:
    def find(ctx: anneal.Context) -> bool:
        JOURNAL.append("read")
        wait_until(lambda: ctx.cancelled)
        raise KeyError

    @anneal.step(read=find, undo=lambda: JOURNAL.append("-"))
    def topic() -> None:
        JOURNAL.append("+")

    with anneal.flow("job"):
        topic()
    wait_until(lambda: JOURNAL)
    assert anneal.attach("job").cancel(timeout=TIMEOUT_SECONDS)
    assert JOURNAL == ["read"]


def test_object_of_a_failed_run_belongs_to_the_flow() -> None:
    objects: set[str] = set()

    @anneal.step(read=lambda name: name in objects, undo=lambda name: objects.difference_update({name}))
    def server(name: str) -> None:
        if name not in objects:
            objects.add(name)
            raise anneal.Fail("unhealthy")

    with pytest.raises(anneal.StepFailed):
        run(lambda: server("a"))
    run(lambda: server("a"))
    anneal.flow("job").undo(TIMEOUT_SECONDS)
    assert not objects


def test_map_that_expands_after_a_failure_is_rolled_back_with_its_run(anneal_member: Any) -> None:
    def failed() -> bool:
        return bool(StackClient(anneal_member.cluster, "job").show().counts.failed)

    @anneal.step
    def late() -> list[str]:
        wait_until(failed)
        return ["b"]

    with anneal.flow("job", on_failure="continue") as flow:
        abort(disk("a", 1))
        disk.map(late(), size=1)
    with pytest.raises(anneal.StepFailed):
        flow.wait(TIMEOUT_SECONDS)
    assert anneal.attach("job").cancel(timeout=TIMEOUT_SECONDS)
    assert sorted(JOURNAL) == ["+a", "+b", "-a", "-b"]


def test_older_object_is_neither_undone_nor_reported_as_replaced() -> None:
    @anneal.step(read=lambda name: name != "new", undo=lambda name: JOURNAL.append(f"-{name}"))
    def volume(name: str, size: int) -> None:
        if name == "foreign" or (name, size) == ("taken", 2):
            raise FileExistsError(name) if name == "taken" else anneal.Fail(name)
        JOURNAL.append(f"{name}={size}")

    def block(name: str, size: int) -> list[str]:
        return run(lambda: volume.named("main")(name, size))

    block("taken", 1)
    with pytest.raises(anneal.StepFailed, match="existed before the step"):
        block("taken", 2)
    assert block("taken", 1) == ["taken=1"]
    assert block("new", 1) == ["new=1"]
    assert block("idempotent", 1) == ["-new", "idempotent=1"]
    assert block("idempotent", 2) == ["idempotent=2"]
    for _ in range(2):
        with pytest.raises(anneal.StepFailed, match="foreign"):
            block("foreign", 1)
    anneal.flow("job").undo(TIMEOUT_SECONDS)
    assert JOURNAL == []


def test_step_that_is_declared_again_after_a_refused_undo_is_kept() -> None:
    refusals, objects = [PermissionError("protected")], set()

    def drop(name: str) -> None:
        if refusals:
            raise refusals[0]
        JOURNAL.append(f"-{name}")

    @anneal.step(read=lambda name: name in objects, undo=drop)
    def vault(name: str) -> str:
        objects.add(name)
        return name

    run(lambda: (prepare(), vault("a")))
    with pytest.raises(anneal.StepFailed):
        run(prepare)
    refusals.clear()
    assert run(lambda: (prepare(), vault("a"))) == []


def test_renamed_step_keeps_its_objects(monkeypatch: pytest.MonkeyPatch) -> None:
    run(lambda: (enrol.map(["ann"], group="club"), enrol("team", "cy")))
    assert run(lambda: (register.map(["ann", "bob"], group="club"), register("team", "cy"))) == ["+bob"]
    monkeypatch.setattr(register, "previous_names", ())
    with pytest.raises(anneal.AnnealError, match="previous_names"):
        run(lambda: register("team", "cy"))


def test_edited_settings_and_a_rotated_secret_replace_an_object_in_order() -> None:
    @anneal.step(undo=lambda: JOURNAL.append("-"), secret="token")
    def bucket(settings: dict[str, Any], token: str) -> None:
        assert token
        JOURNAL.append(f"+{settings['size']}")

    run(lambda: bucket({"title": "a", "size": 1}, "first"))
    names = list(anneal.attach("job").results())
    assert run(lambda: bucket({"title": "a", "size": 2}, "first")) == ["-", "+2"]
    # Only the shared name guarantees this order.
    assert list(anneal.attach("job").results()) == names
    assert run(lambda: bucket({"title": "a", "size": 2}, "second")) == ["-", "+2"]


@pytest.mark.parametrize("stop", [lambda: anneal.attach("job").cancel(), lambda: anneal.flow("job").undo()])
def test_resumed_block_does_not_restart_cancelled_flow(stop: Any) -> None:
    with pytest.raises(KeyError):
        run(lambda: (enrol("club", "ann"), wait(), {}["crash"]))
    with pytest.raises(anneal.FlowCancelled):
        run(lambda: (enrol("club", "ann"), wait(), stop()))
    assert JOURNAL == ["-ann"]


def test_items_that_contain_a_secret_stay_out_of_the_template(anneal_member: Any) -> None:
    def block(pages: str) -> None:
        enrol.map(sign(pages, "swordfish"), group="club")

    assert sorted(run(lambda: block("ab"))) == ["+a?swordfish", "+b?swordfish"]
    assert "swordfish" not in repr(StackClient(anneal_member.cluster, "job").load(with_secrets=True).resources)
    assert run(lambda: block("ab")) == []
    assert sorted(run(lambda: block("bc"))) == ["+c?swordfish", "-a?swordfish"]
    assert run(lambda: [enrol("club", f"{page}?swordfish") for page in "bc"]) == []


def test_secret_from_an_inner_wait_stays_out_of_the_template(anneal_member: Any) -> None:
    def block() -> None:
        signed = sign("abc", 'sword"fish')
        first, second, third = anneal.Flow.present().wait(TIMEOUT_SECONDS)[signed]
        enrol(enrol(first, f"<{first}>"), "ann")
        enrol.map([second], group=third)

    assert sorted(run(block)) == ['+<a?sword"fish>', "+ann", '+b?sword"fish']
    assert "sword" not in repr(StackClient(anneal_member.cluster, "job").load(with_secrets=True).document())
    assert run(block) == []
    assert sorted(run(lambda: enrol('a?sword"fish', '<a?sword"fish>'))) == ["-ann", '-b?sword"fish']


def test_copies_of_a_secret_argument_stay_out_of_the_template(anneal_member: Any) -> None:
    def block() -> None:
        enrol(enrol("swordfish", "db://swordfish@host"), "ann")
        enrol.map(["x-swordfish"], group="swordfish")
        disk("pin", 4111111111111111)
        sign.named("text")("", "swordfish")
        sign.named("number")("", "4111111111111111")

    assert sorted(run(block)) == ["+ann", "+db://swordfish@host", "+pin", "+x-swordfish"]
    document = repr(StackClient(anneal_member.cluster, "job").load())
    assert "swordfish" not in document
    assert "4111111111111111" not in document
    assert anneal.attach("job").results()["disk(pin)"] == 4111111111111111
    assert run(block) == []


@pytest.mark.parametrize("roles", [{"swordfish": 1}, {"zoe": 1, "key swordfish": {"swordfish": 2, "ann": 3}}])
def test_secret_dictionary_keys_stay_out_of_the_template(anneal_member: Any, roles: dict[str, Any]) -> None:
    @anneal.step
    def grant(roles: dict[str, Any], site: str) -> None:
        JOURNAL.append(f"{site} {roles}")

    def block() -> None:
        sign("", "swordfish")
        grant(roles, "call")
        grant.map([roles], site="item")
        grant.map(["shared"], roles=roles)

    assert sorted(run(block)) == [f"{site} {roles}" for site in ("call", "item", "shared")]
    assert "swordfish" not in repr(StackClient(anneal_member.cluster, "job").load())
    assert run(block) == []


def test_secret_key_of_a_result_stays_hidden(anneal_member: Any) -> None:
    @anneal.step(secret="token")
    def owners(token: str) -> dict[str, str]:
        return {token: "ann"}

    def block() -> None:
        enrol(owners("swordfish")["swordfish"], "bob")

    assert run(block) == ["+bob"]
    stack = StackClient(anneal_member.cluster, "job")
    assert "swordfish" not in repr((stack.load(), stack.resource("owners()")))
    assert stack.attributes("owners()")["swordfish"] == "ann"
    assert run(block) == []


def test_short_secret_that_is_no_key_leaves_a_result_readable(anneal_member: Any) -> None:
    @anneal.step(secret="token")
    def owners(token: str) -> dict[str, str]:
        return {"role": "administrator" if token else ""}

    def block() -> None:
        enrol(owners("admin")["role"], "bob")

    assert run(block) == ["+bob"]
    assert "administrator" in repr(StackClient(anneal_member.cluster, "job").resource("owners()"))


def test_caught_failure_does_not_repeat_rolled_back_run() -> None:
    @anneal.step
    def decline(member: str) -> None:
        raise ValueError(member)

    with anneal.flow("job", on_failure="undo") as flow:
        decline(enrol("club", "ann"))
        with pytest.raises(anneal.StepFailed):
            wait()
    with pytest.raises(anneal.StepFailed):
        flow.wait(TIMEOUT_SECONDS)
    assert JOURNAL == ["+ann", "-ann"]


@anneal.step
def roster(group: str, users: str) -> list[str]:
    assert group
    return users.split()


def test_edited_lookup_with_the_same_result_keeps_the_object() -> None:
    run(lambda: enrol(roster("main", "club")[0], "ann"))
    assert run(lambda: enrol(roster("primary", "club")[0], "ann")) == []
    assert run(lambda: enrol(roster("other", "team")[0], "ann")) == ["+ann", "-ann"]
    assert run(lambda: enrol(roster("other", "team")[0], "ann")) == []


def enrol_literal(users: str) -> None:
    enrol.map(users.split(), group="club")


def enrol_computed(users: str) -> None:
    enrol.map(roster("club", users), group="club")


both_lists = pytest.mark.parametrize("enrol_all", [enrol_literal, enrol_computed])


@both_lists
@pytest.mark.parametrize("pause", [lambda: anneal.sleep(0), lambda: anneal.wait_for_signal("go", timeout=0, default=None)])
def test_item_that_becomes_a_call_before_the_next_wait_is_kept(enrol_all: Any, pause: Any) -> None:
    run(lambda: (enrol_all("ann bob cy"), pause()))
    for _ in range(2):
        assert run(lambda: (enrol("club", "ann"), enrol_all("bob"), enrol("club", "cy"), pause())) == []


@pytest.mark.parametrize(("enrol_all", "call"), [(enrol_literal, enrol), (enrol_computed, enrol.named("enrol(ann)"))])
def test_item_that_becomes_a_call_after_a_sleep_is_kept(enrol_all: Any, call: Any) -> None:
    run(lambda: (enrol_all("ann bob"), anneal.sleep(0)))
    for _ in range(2):
        assert run(lambda: (enrol_all("bob"), anneal.sleep(0), call("club", "ann"))) == []


@both_lists
def test_call_after_a_sleep_does_not_take_an_item_that_is_still_listed(enrol_all: Any) -> None:
    run(lambda: (enrol_all("ann"), anneal.sleep(0)))
    assert run(lambda: (enrol_all("ann"), anneal.sleep(0), enrol("club", "ann"))) == ["+ann"]
    assert "enrol(club)" in anneal.attach("job").results()


def test_named_calls_survive_a_growing_loop_that_waits() -> None:
    run(lambda: (enrol.named("ann")("club", "ann"), wait()))
    assert run(lambda: [(enrol.named(user)("club", user), wait()) for user in ("bob", "ann")]) == ["+bob"]


def test_inner_wait_does_not_replace_another_step_with_the_same_function_name() -> None:
    other = anneal.step(name="other::enrol")(enrol.function)
    run(lambda: (prepare(), wait(), enrol("club", "ann")))
    with pytest.raises(anneal.AnnealError, match="may still follow"):
        run(lambda: (prepare(), other("club", "ann"), wait(), enrol("club", "ann")))
    assert JOURNAL == []
