"""A fake cloud in a directory. Each object is a file named after its key, and a journal records the order of operations."""

import os
import time
from pathlib import Path

import anneal

WORLD = Path(os.environ["WORLD"])


def record(entry: str) -> None:
    with (WORLD / "journal").open("a") as journal:
        journal.write(f"{entry}\n")


def remove(thing: dict[str, str]) -> None:
    (WORLD / thing["id"]).unlink(missing_ok=True)
    record(f"removed {thing['kind']}")


def make(key: str, kind: str) -> dict[str, str]:
    """Create an object, at most once per idempotency key."""
    path = WORLD / key
    if not path.exists():
        path.write_text(kind)
        record(f"made {kind}")
    return {"id": key, "kind": kind}


@anneal.step(undo=remove)
def make_box(ctx: anneal.Context, size: int) -> dict[str, str]:
    box = make(ctx.key, f"box {size}")
    record(f"began box {size}")
    time.sleep(float(os.environ.get("SECONDS", "0")))
    return box


@anneal.step(undo=remove)
def make_case(ctx: anneal.Context, kind: str, size: int) -> dict[str, str]:
    return make(ctx.key, f"{kind} {size}")


@anneal.step(undo=remove, overlaps=True)
def make_tray(ctx: anneal.Context, kind: str, size: int) -> dict[str, str]:
    return make(ctx.key, f"{kind} {size}")


@anneal.step(undo=remove)
def make_lid(ctx: anneal.Context, box: dict[str, str]) -> dict[str, str]:
    assert (WORLD / box["id"]).exists(), "a lid needs its box"
    return make(ctx.key, "lid")


@anneal.step(undo=lambda name, size: record(f"unbooked {name} {size}"))
def book(name: str, size: int) -> str:
    record(f"booked {name} {size}")
    return name


@anneal.step(undo=lambda hall, guest: record(f"{guest} left {hall}"))
def seat(hall: str, guest: str, row: int = 1) -> dict[str, str]:
    record(f"{guest} sits in row {row}")
    return {"hall": hall, "guest": guest}


@anneal.step(undo=lambda seated: record(f"cleared for {seated['guest']}"))
def serve(seated: dict[str, str]) -> None:
    record(f"served {seated['guest']}")


def close(shelf: dict[str, str], room: str, *, force: bool = False) -> None:
    record(f"closed {shelf['name']} in {room}, force={force}")


@anneal.step(update=lambda size: record(f"resized to {size}"), undo=close)
def make_shelf(name: str, size: int, room: str = "cellar") -> dict[str, object]:
    return {"name": name, "size": size, "room": room}


@anneal.step
def announce(name: str) -> None:
    record(f"announced {name}")


def relabel(box: dict[str, str], label: dict[str, str]) -> dict[str, str]:
    assert (WORLD / box["id"]).exists(), "a label needs its box"
    record("changed label")
    return label


@anneal.step(undo=remove, update=relabel)
def make_label(ctx: anneal.Context, box: dict[str, str]) -> dict[str, str]:
    assert (WORLD / box["id"]).exists(), "a label needs its box"
    return make(ctx.key, "label")


@anneal.step
def fail_on_box(box: dict[str, str]) -> None:
    raise ZeroDivisionError(f"no room for {box['kind']}")


@anneal.step
def echo(value: object) -> object:
    return {"was": value}


@anneal.step(
    read=lambda ctx, name: (WORLD / ctx.key).exists(),
    undo=lambda ctx, name: (WORLD / ctx.key).unlink(),
)
def mark(ctx: anneal.Context, name: str) -> None:
    (WORLD / ctx.key).write_text(name)


def fail_undo(number: int) -> None:
    raise ValueError(f"it is in use: {number}")


@anneal.step(undo=fail_undo)
def keep(number: int) -> int:
    return number


@anneal.step(secret="card")
def pay(card: str) -> int:
    return len(card)


@anneal.step(timeout=600)
def deadline(ctx: anneal.Context) -> float:
    return ctx.deadline


@anneal.step
def record_non_json_partial(ctx: anneal.Context) -> None:
    ctx.record_partial({1, 2})
    raise ValueError("half-way")


@anneal.step(undo=remove)
def fail_after_partial(ctx: anneal.Context) -> None:
    box = ctx.record_partial(make(ctx.key, "part"))
    assert ctx.partial_result is box
    raise ValueError("half-way")


@anneal.step(read=lambda thing: (WORLD / thing["id"]).exists())
def find_by_result(ctx: anneal.Context) -> dict[str, str]:
    is_first = not (WORLD / "journal").exists()
    thing = make(ctx.key, "thing")
    if is_first:
        raise TimeoutError
    return thing


@anneal.step(read=lambda: None)
def find_nothing() -> None:
    record("tried")
    raise ValueError("no such thing")


@anneal.step(read=lambda: True)
def find_anyway() -> None:
    raise anneal.Fail("owned by another user")


def leave(club: str, member: str, *, force: bool = False) -> None:
    if (WORLD / "locked").exists():
        raise anneal.Fail("it is locked")
    record(f"{member} left {club}, force={force}")


@anneal.step(undo=leave)
def join(club: str, member: str) -> str:
    record(f"{member} joined {club}")
    return member


@anneal.step
def found(size: int, club: str) -> str:
    return club if size else ""
