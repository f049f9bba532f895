"""Values survive a real member unchanged, on every path that they can take."""

from __future__ import annotations

import enum
import json
import math
import random
import socket
import struct
import sys
from collections import OrderedDict, deque
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Generic, Literal, NamedTuple, NewType, NoReturn, TypedDict, TypeVar
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic
import pytest
from support import TIMEOUT_SECONDS

import anneal
import anneal.testing
from anneal._stacks._stack import StackClient
from anneal._values import decode, encode

T = TypeVar("T")
received: dict[str, Any] = {}
returned: dict[str, Any] = {}


@pytest.fixture(scope="module", autouse=True)
def member() -> Iterator[None]:
    with anneal.testing.member():
        yield


# Defined before `Server`, which makes the annotation a forward reference.
@anneal.step(
    undo=lambda server, since: received.update(undo=(server, since)),
    update=lambda server, price: received.update(update=(server, price)),
)
def create(name: str, price: Decimal, since: date = date(2030, 1, 2)) -> Server:
    return Server(name, price, Point(1, since), Level.HIGH)


class Color(enum.Enum):
    RED = "red"
    MIXED = (1, 2)


class Level(enum.IntEnum):
    HIGH = 2


class Point(NamedTuple):
    x: Any
    y: Any


@dataclass(frozen=True)
class Server:
    name: str
    price: Decimal
    place: Point
    level: Level


@dataclass
class Box(Generic[T]):
    item: T


@dataclass
class Doubling:
    number: int
    copies: list[int] = field(init=False)

    def __post_init__(self) -> None:
        self.number *= 2
        self.copies = [self.number]


@dataclass
class Connection:
    peer: socket.socket


class Row(TypedDict):
    day: date


class Account(pydantic.BaseModel):
    user_id: Annotated[int, pydantic.AfterValidator(lambda number: number + 1)] = pydantic.Field(alias="userId")
    home: pydantic.HttpUrl
    password: pydantic.SecretStr
    note: str = ""


class Money:
    def __init__(self, amount: Decimal) -> None:
        self.amount = amount

    def __repr__(self) -> str:
        return f"Money({self.amount!r})"


anneal.register_type(Money, encode=lambda money: money.amount, decode=Money)


@anneal.step
def give(key: str) -> Any:
    return returned[key]


@anneal.step(secret="hidden")
def take(key: str, value: Any, hidden: Any = None) -> None:
    received[key] = value if hidden is None else hidden


@anneal.step
def add(left: int, right: float) -> tuple[int, float]:
    return left + 1, right


@anneal.step(undo=lambda result: received.update(partial=result))
def fail_halfway(ctx: anneal.Context) -> Server:
    ctx.record_partial(Box(UUID(int=1)))
    raise ValueError


@anneal.step(read=lambda day: received.get("day") and Box(item=day))
def found_by_read(day: date) -> Box[date]:
    received["day"] = day
    raise TimeoutError(day)


def random_scalar(rng: random.Random) -> Any:
    zone = rng.choice([None, timezone.utc, timezone(timedelta(minutes=-210)), ZoneInfo("Europe/Berlin")])
    choices = [
        rng.choice([None, True, False, 0, 1, 1.0, -0.0, math.inf, math.nan, 2**63, 2**64, -(2**63) - 1]),
        rng.choice(["", "1", "true", "$anneal", "$anneal$", "$class", "tuple", "get_attr", "result", "key-0", "\0é😀", "\udc80"]),
        rng.getrandbits(rng.choice([8, 64, 130, 2100])) * rng.choice([1, -1]),
        struct.unpack("d", rng.randbytes(8))[0],
        rng.randbytes(rng.randrange(5)),
        datetime(2030, 10, 27, 2, 30, 0, rng.randrange(10**6), zone, fold=rng.randrange(2)),
        rng.choice([date.min, time(1, 2, tzinfo=zone), timedelta.max, timedelta(microseconds=-rng.getrandbits(50))]),
        rng.choice([Decimal("1.10"), UUID(int=rng.getrandbits(128)), Path("a/b"), *Color]),
    ]
    return rng.choice(choices + choices[:2] * 2)


def random_value(rng: random.Random, depth: int = 3) -> Any:
    if depth == 0 or rng.random() < 0.2:
        return random_scalar(rng)
    items = [random_value(rng, depth - 1) for _ in range(rng.randrange(5))]
    keyed = {random_scalar(rng): item for item in items}
    rare = [Point(items, 1), Box(keyed), deque(items, 9), {random_scalar(rng)}, {(1, "a"): items}, Money(Decimal(1)), Doubling(1)]
    return rng.choice([items, tuple(items), keyed, keyed, rng.choice(rare)])


@pytest.mark.parametrize("seed", range(2))
def test_random_values_are_unchanged_as_arguments_secrets_and_results(seed: int) -> None:
    rng = random.Random(seed)
    values = returned["random"] = [random_value(rng) for _ in range(150)]
    for is_rerun in (False, True):
        received.clear()
        with anneal.flow(f"random-{seed}") as flow:
            result = give("random")
            take("literal", values)
            take("secret", None, values)
            take("reference", result)
            take("items", [result[index] for index in range(len(values))])
        outputs = flow.wait(TIMEOUT_SECONDS)
        assert len(received) == (0 if is_rerun else 4)
        for found in (outputs[result], *received.values()):
            assert list(map(repr, found)) == list(map(repr, values))


def test_items_are_selected_by_any_key_and_from_the_end() -> None:
    returned["items"] = {7: (1, ("a", "b"), [3, 4]), UUID(int=1): b"x", "$anneal": 5}
    with anneal.flow("items") as flow:
        result = give("items")
        parts = [result[7][-1][-1], result[7][-2][-2], result[7][1], result[UUID(int=1)], result["$anneal"]]
        take("parts", parts)
    outputs = flow.wait(TIMEOUT_SECONDS)
    assert received["parts"] == [outputs[part] for part in parts] == [4, "a", ("a", "b"), b"x", 5]


def test_fields_are_passed_to_other_steps() -> None:
    with anneal.flow("fields") as flow:
        server = create("web", Decimal("1.50"))
        take("fields", [server.ref.name, server.price, server.place.y, Box(server["price"])])
        with pytest.raises(TypeError, match=r"write `result\.ref\.name`"):
            take("mistake", server.name)
        with pytest.raises(AttributeError, match="no field 'prize': its fields are name, price"):
            take("mistake", server.prize)
    assert flow.wait(TIMEOUT_SECONDS)[server.level] is Level.HIGH
    assert received["fields"] == ["web", Decimal("1.50"), date(2030, 1, 2), Box(Decimal("1.50"))]


def test_update_and_undo_receive_typed_arguments_defaults_and_results() -> None:
    for price in (1, 2):
        with anneal.flow("callbacks") as flow:
            create("web", Decimal(price))
        flow.wait(TIMEOUT_SECONDS)
    flow.undo(TIMEOUT_SECONDS)
    server = create.function("web", Decimal(1))
    assert repr((received["update"], received["undo"])) == repr(((server, Decimal(2)), (server, date(2030, 1, 2))))


def test_result_of_read_is_typed() -> None:
    with anneal.flow("read") as flow:
        box = found_by_read(date.max)
    assert flow.wait(TIMEOUT_SECONDS)[box] == Box(date.max)


def test_partial_result_keeps_a_type_other_than_the_annotated_one() -> None:
    with anneal.flow("partial", on_failure="undo") as flow:
        fail_halfway()
    with pytest.raises(anneal.StepFailed):
        flow.wait(TIMEOUT_SECONDS)
    assert received["partial"] == Box(UUID(int=1))


def test_number_parameters_accept_large_integers_and_nan() -> None:
    with anneal.flow("numbers") as flow:
        total = add(add(2**70, 1.0)[0], math.nan)
        mapped = add.map([2**70, 1], right=1.0)
        with pytest.raises(TypeError, match=r"add\(left=…\): expected an integer, found str"):
            add("many", 1.0)
    outputs = flow.wait(TIMEOUT_SECONDS)
    assert repr((outputs[total], outputs[mapped])) == repr(((2**70 + 2, math.nan), [(2**70 + 1, 1.0), (2, 1.0)]))


def test_model_is_not_validated_twice_and_keeps_its_secret() -> None:
    account = Account(userId=1, home="https://example.com/a", password="hunter2")
    with anneal.flow("model") as flow:
        take("model", None, account)
        with pytest.raises(TypeError, match="SecretStr would be visible"):
            take("exposed", account)
    flow.wait(TIMEOUT_SECONDS)
    assert (received["model"], received["model"].model_fields_set) == (account, account.model_fields_set)
    assert "hunter2" not in json.dumps(flow.template)


def test_result_with_a_secret_is_masked() -> None:
    returned["account"] = Account(userId=1, home="https://example.com/a", password="hunter2")
    with anneal.flow("secret-result") as flow:
        account = give("account")
        take("passed", account)
    assert flow.wait(TIMEOUT_SECONDS)[account].password.get_secret_value() == "hunter2"
    assert received["passed"].password.get_secret_value() == "hunter2"
    attributes = StackClient(flow.cluster, flow.name).resource("give(account)").attributes
    assert {item.name: item.sensitive for item in attributes if "hunter2" in item.json} == {"password": True, "result": True}


def test_signal_payloads_are_typed() -> None:
    with anneal.flow("signals") as flow:
        payloads = [anneal.wait_for_signal("go", Box[date]) for _ in range(2)]
    flow.signal("go", Box(date.min))
    flow.signal("go", {"item": "2030-01-02"})
    outputs = flow.wait(TIMEOUT_SECONDS)
    assert [outputs[payload] for payload in payloads] == [Box(date.min), Box(date(2030, 1, 2))]


def test_only_a_changed_value_repeats_a_step() -> None:
    for value, runs in (({"z": 1, "a": 2}, True), ({"a": 2, "z": 1}, False), (1, True), (1.0, True), (2**70, True), (2**70 + 1, True)):
        received.clear()
        with anneal.flow("changes") as flow:
            take("changes", value)
        flow.wait(TIMEOUT_SECONDS)
        assert repr(received) == repr({"changes": value} if runs else {})


@pytest.mark.parametrize(
    ("hint", "data", "value"),
    [
        (dict[int, set[Color]], {"1": ["red"]}, {1: {Color.RED}}),
        (tuple[bytes, timedelta], ["eA==", 1.5], (b"x", timedelta(seconds=1.5))),
        (datetime | None, "2030-01-02T00:00:00Z", datetime(2030, 1, 2, tzinfo=timezone.utc)),
        (list[Path] | list[str], ["a"], ["a"]),
        (Server | Box[Row], {"item": {"day": "0001-01-01"}}, Box({"day": date.min})),
        (OrderedDict[str, Literal[Level.HIGH]], {"a": 2}, OrderedDict(a=Level.HIGH)),
        (NewType("Id", UUID), str(UUID(int=1)), UUID(int=1)),
        (dict[str, str], {"wrong annotation": 1}, {"wrong annotation": 1}),
    ],
)
def test_plain_json_is_converted_by_annotation(hint: Any, data: Any, value: Any) -> None:
    assert repr(decode(data, hint)) == repr(decode(encode(value), hint)) == repr(value)


@pytest.mark.parametrize("hint", [Box[date], Box[bool]])
def test_invalid_json_is_rejected_without_quoting_the_value(hint: Any) -> None:
    with pytest.raises(ValueError, match=r"Box\.item") as raised:
        decode({"item": "hunter2"}, hint)
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize("tag", ["record", "object", "field"])
def test_stored_class_name_is_not_imported(tag: str) -> None:
    with pytest.raises(ValueError, match="which no step mentions"):
        decode({"$anneal": tag, "$class": "wave.Error", "value": "x"})
    assert "wave" not in sys.modules


def define(annotation: Any, name: str) -> Any:
    def function() -> None: ...

    function.__annotations__["return"] = annotation
    return anneal.step(name=f"values::{name}")(function)


@pytest.mark.parametrize("annotation", [socket.socket, "list[socket.socket] | None", Connection, Callable[[], int], "dict[Missing, range]"])
def test_unsupported_return_annotation_is_rejected_at_definition(annotation: Any) -> None:
    with pytest.raises(TypeError, match=r"return annotation of values::rejected: cannot store .*register_type"):
        define(annotation, "rejected")


def test_harmless_return_annotations_are_accepted() -> None:
    harmless = [None, object, T, NoReturn, Mapping[str, Sequence[Any]], Iterator[str], Generator[Connection, None, int], Row, Account]
    for number, annotation in enumerate([*harmless, "missing.Type", "the new server", any, [str], tuple[int, ...]]):
        define(annotation, f"harmless{number}")


def test_unsupported_forward_reference_is_rejected_before_the_step_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    step = define("DefinedLater", "later")
    monkeypatch.setitem(globals(), "DefinedLater", Connection)
    with pytest.raises(TypeError, match=r"socket in Connection\.peer"), anneal.flow("later"):
        step()
