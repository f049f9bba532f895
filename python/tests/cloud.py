"""A world outside, as a directory: each thing is a file named by its key, and a journal tells what was done in which order."""

import os
import time
from pathlib import Path

import anneal

WORLD = Path(os.environ["WORLD"])


def note(what: str) -> None:
    with (WORLD / "journal").open("a") as journal:
        journal.write(f"{what}\n")


def remove(thing: dict[str, str]) -> None:
    (WORLD / thing["id"]).unlink(missing_ok=True)
    note(f"removed {thing['kind']}")


def make(key: str, kind: str) -> dict[str, str]:
    """Make it once, however often that is asked for by the same key."""
    path = WORLD / key
    if not path.exists():
        path.write_text(kind)
        note(f"made {kind}")
    return {"id": key, "kind": kind}


@anneal.step(undo=remove)
def make_box(ctx: anneal.Context, size: int) -> dict[str, str]:
    box = make(ctx.key, f"box {size}")
    note(f"began box {size}")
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


@anneal.step(undo=lambda name, size: note(f"unbooked {name} {size}"))
def book(name: str, size: int) -> str:
    note(f"booked {name} {size}")
    return name


@anneal.step(undo=lambda hall, guest: note(f"{guest} left {hall}"))
def seat(hall: str, guest: str, row: int = 1) -> dict[str, str]:
    note(f"{guest} sits in row {row}")
    return {"hall": hall, "guest": guest}


@anneal.step(undo=lambda seated: note(f"cleared for {seated['guest']}"))
def serve(seated: dict[str, str]) -> None:
    note(f"served {seated['guest']}")


def close(shelf: dict[str, str], room: str, *, force: bool = False) -> None:
    note(f"closed {shelf['name']} in {room}, force={force}")


@anneal.step(update=lambda size: note(f"resized to {size}"), undo=close)
def make_shelf(name: str, size: int, room: str = "cellar") -> dict[str, object]:
    return {"name": name, "size": size, "room": room}


@anneal.step
def announce(name: str) -> None:
    note(f"announced {name}")


def relabel(box: dict[str, str], label: dict[str, str]) -> dict[str, str]:
    assert (WORLD / box["id"]).exists(), "a label needs its box"
    note("changed label")
    return label


@anneal.step(undo=remove, update=relabel)
def make_label(ctx: anneal.Context, box: dict[str, str]) -> dict[str, str]:
    assert (WORLD / box["id"]).exists(), "a label needs its box"
    return make(ctx.key, "label")


@anneal.step
def refuse(box: dict[str, str]) -> None:
    raise ZeroDivisionError(f"no room for {box['kind']}")


@anneal.step
def same(value: object) -> object:
    return {"was": value}


@anneal.step(
    read=lambda ctx, name: (WORLD / ctx.key).exists(),
    undo=lambda ctx, name: (WORLD / ctx.key).unlink(),
)
def mark(ctx: anneal.Context, name: str) -> None:
    (WORLD / ctx.key).write_text(name)


def refuse_to_go(number: int) -> None:
    raise ValueError(f"it is in use: {number}")


@anneal.step(undo=refuse_to_go)
def keep(number: int) -> int:
    return number


@anneal.step(secret="card")
def pay(card: str) -> int:
    return len(card)


@anneal.step(timeout=600)
def deadline(ctx: anneal.Context) -> float:
    return ctx.deadline


@anneal.step
def leave_a_set(ctx: anneal.Context) -> None:
    ctx.made({1, 2})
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
    note("tried")
    raise ValueError("no such thing")


@anneal.step(read=lambda: True)
def find_anyway() -> None:
    raise anneal.Fail("it is somebody else's")


def leave(club: str, member: str, *, force: bool = False) -> None:
    if (WORLD / "locked").exists():
        raise anneal.Fail("it is locked")
    note(f"{member} left {club}, force={force}")


@anneal.step(undo=leave)
def join(club: str, member: str) -> str:
    note(f"{member} joined {club}")
    return member


@anneal.step
def found(size: int, club: str) -> str:
    return club if size else ""
