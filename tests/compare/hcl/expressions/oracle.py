"""Asks `tofu console` about expressions, thousands per process.

An answer is `error`, or the value and the type as the console prints them. The console hides
marks on unknown values, refinements and masked content, so for such values the answer also has
the result of `probe.txt`. `describe` in `languages/terraform/eval/tests/it/cases.rs` is the counterpart.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import tempfile
from pathlib import Path

DATA = Path(__file__).resolve().parents[4] / "languages/terraform/eval/tests/data"
SEPARATOR = "7310.0137"
PLACEHOLDERS = {
    "(known after apply)": "<?>",
    "(sensitive value)": "<S>",
    "(ephemeral value)": "<E>",
}
REPETITIONS = 200
ERROR = "error"
# The answer for an expression on which tofu panics, or which tofu cannot print.
CRASH = "crash"


def compact(text: str) -> str:
    """Removes the line breaks and indentation, and shortens the placeholders."""
    for placeholder, short in PLACEHOLDERS.items():
        text = text.replace(placeholder, short)
    return re.sub(r"\n *", " ", text)


def run_console(script: str) -> subprocess.CompletedProcess[bytes]:
    with tempfile.TemporaryDirectory() as directory:
        shutil.copy(DATA / "operands.tf", directory)
        return subprocess.run(
            ["tofu", "console", "-no-color"],
            input=script.encode(),
            cwd=directory,
            capture_output=True,
            timeout=900,
            check=False,
        )


def console(inputs: list[str]) -> list[str]:
    """Returns the output for each input. The console exits on an error, and is then restarted."""
    outputs: list[str] = []
    while len(outputs) < len(inputs):
        run = run_console("".join(f"{line}\n{SEPARATOR}\n" for line in inputs[len(outputs) :]))
        printed = run.stdout.decode(errors="replace").split(f"\n{SEPARATOR}\n")
        outputs += map(compact, printed[:-1])
        if len(outputs) < len(inputs):
            outputs.append(ERROR if run.returncode == 1 else CRASH)
    return outputs


def panics(expression: str) -> bool:
    """Returns whether tofu panics on the expression, as a process or inside a function."""
    run = run_console(f"({expression})\n")
    return run.returncode > 1 or b"panic in function" in b" ".join(run.stderr.split())


def ask(expressions: list[str]) -> list[str]:
    """Returns tofu's answer for each expression."""
    # `can` finds the failing expressions without ending the process.
    checks = console([f"nonsensitive(can({expression}))" for expression in expressions])
    valid = [e for e, check in zip(expressions, checks) if check not in ("false", ERROR, CRASH)]
    printed = console([line for e in valid for line in (f"({e})", f"type({e})")])
    parts = {e: printed[2 * i : 2 * i + 2] for i, e in enumerate(valid)}
    hidden = [e for e in parts if any(short in parts[e][0] for short in PLACEHOLDERS.values())]
    probe = compact((DATA / "probe.txt").read_text())
    for expression, output in zip(
        hidden, console([probe.replace("EXPRESSION", e) for e in hidden])
    ):
        parts[expression].append(output)
    return [join(parts.get(expression, [ERROR])) for expression in expressions]


def repeated_answers(expression: str) -> set[str]:
    """Returns the answers of many runs. tofu compares the attributes of objects in random order."""
    return set(ask([expression + " " * padding for padding in range(REPETITIONS)]))


def join(parts: list[str]) -> str:
    if CRASH in parts:
        return CRASH
    return ERROR if parts[0] == ERROR else " | ".join(parts)
