"""Runs mypy on a program that uses steps correctly, and on one in which every marked line is wrong."""

import os
import re
import subprocess
import sys
from pathlib import Path

STEPS = """
from collections.abc import Generator
from dataclasses import dataclass
from typing import Any
from typing_extensions import assert_type
import anneal
from anneal import Result

@dataclass
class Server:
    name: str
    cores: int

@anneal.step
def create(ctx: anneal.Context, name: str, cores: int = 1) -> Server: return Server(name, cores)
@anneal.step(timeout=5)
def count(text: str) -> int: return len(text)
@anneal.step
async def fetch(ctx: anneal.Context, url: str) -> list[str]: return [url]
@anneal.step(undo=lambda: None)
async def attach(server: Server, size: int, *, force: bool = False) -> dict[str, float]: return {}
@anneal.step
def report(servers: list[Server]) -> Generator[str, None, bool]:
    yield "working"
    return True
@anneal.step
def describe(value: object) -> str: return str(value)
@anneal.step
def dynamic(value: Any) -> Any: return value

flow = anneal.flow("typed")
server = create("web")
"""

CORRECT = """
assert_type(server, Result[Server])
assert_type(create(name="web", cores=2), Result[Server])
assert_type(create("web", count("abc")), Result[Server])
assert_type(fetch("url"), Result[list[str]])
assert_type(attach(server, count("abc"), force=True), Result[dict[str, float]])
assert_type(attach(server, size=1)["load"], Result[float])
assert_type(attach(server=server.ref, size=server.ref.cores), Result[dict[str, float]])
assert_type(report([server.ref]), Result[bool])
assert_type(describe(1), Result[str])
assert_type(count(fetch("url")[0]), Result[int])
assert_type(attach.named("disk")(server, 1), Result[dict[str, float]])
assert_type(create.map(fetch("url"), cores=2), Result[list[Server]])
assert_type(count.map(["a"]), Result[list[int]])
assert_type(flow.wait()[server], Server)
assert_type(flow.wait()[count.map(["a"])], list[int])
assert_type(count.function("abc"), int)
count(dynamic(1))
assert_type(attach.map([1], server=server), Result[list[dict[str, float]]])
attach(server, server.cores)
untyped: Result = server
anneal.worker([create, count])
"""

WRONG = """
create(1)  # wrong
create()  # wrong
create("web", coers=2)  # wrong
create("web", cores="2")  # wrong
fetch(1)  # wrong
count(server)  # wrong
attach(count("abc"), 1)  # wrong
attach(server, fetch("url")[0])  # wrong
attach(server, size=server.ref.name)  # wrong
attach(server, server.ref.coers)  # wrong
describe()  # wrong
count.named("length")(1)  # wrong
count.map(3)  # wrong
count.map([3])  # wrong
count.map(server)  # wrong
flow.wait()[server].coers  # wrong
text: str = flow.wait()[count("abc")]  # wrong
number: int = count("abc")  # wrong
anneal.step(timeout="long")  # wrong
"""


def test_mypy_reports_exactly_the_wrong_lines(tmp_path: Path) -> None:
    (tmp_path / "correct.py").write_text(STEPS + CORRECT)
    (tmp_path / "wrong.py").write_text(STEPS + WRONG)
    command = [sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent", "correct.py", "wrong.py"]
    environment = {**os.environ, "MYPYPATH": str(Path(__file__).parents[1] / "src"), "PYTHONPATH": ""}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True)
    expected = {f"wrong.py:{number}" for number, line in enumerate((STEPS + WRONG).splitlines(), 1) if line.endswith("# wrong")}
    assert set(re.findall(r"^(\S+): error:", done.stdout, re.MULTILINE)) == expected, done.stdout + done.stderr
