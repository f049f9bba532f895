"""Runs the commands of a release's tutorial and guides. `guides.toml` supplies what the pages leave to the reader."""

import contextlib
import functools
import os
import re
import shutil
import socket
import tempfile
import textwrap
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from suite import REPOSITORY, Outcome, Result, Settings, Suite
from terminal import Terminal

CODE_BLOCK = re.compile(r"^ *```(\w*)\n(.*?)^ *```", re.MULTILINE | re.DOTALL)
# A line that ends with a backslash continues on the next line.
COMMAND = {
    "console": re.compile(r"^\$ ((?:.*\\\n)*.+)", re.MULTILINE),
    "sh": re.compile(r"^(?!#)((?:.*\\\n)*.+)", re.MULTILINE),
}
FILE_NAME = re.compile(r"# ([\w/]+\.(?:yaml|tf))\n")
# The pages print these ports, so a member that already listens there would receive the commands.
PORTS = (7400, 7401, 7402, 7403, 7480, 7499)
# The members of the previous page need a moment to exit.
PORT_TIMEOUT_SECONDS = 10


@dataclass(frozen=True)
class Step:
    case: str
    command: str
    exit_code: int = 0
    is_printed: bool = True
    """False for the commands of `guides.toml`, which are reported only if they fail."""
    skip_reason: str = ""


def suites(settings: Settings, tree: Path, binary: Path, python: Path) -> Iterator[Suite]:
    for page in (tree / "docs/getting-started/tutorial.md", *sorted((tree / "docs/guides").glob("*.md"))):
        blocks = [(language, textwrap.dedent(text)) for language, text in CODE_BLOCK.findall(page.read_text())]
        if not any(commands(blocks)):
            continue
        if (guide := settings["guide"].get(page.stem)) is None:
            raise SystemExit(f"{page.name} has commands: add the page to guides.toml")
        reason = guide.get("skip", "The guide needs root." if guide.get("root") and os.getuid() else "")
        environment = {"ANNEAL_BINARY": str(binary), "PYTHONPATH": str(REPOSITORY / "python/src")}
        path = f"{python.parent}:{os.environ['PATH']}"
        runner = functools.partial(run, blocks, guide, settings["common"], environment | {"PATH": path})
        yield Suite(f"guides/{page.stem}", runner, reason)


def commands(blocks: list[tuple[str, str]]) -> Iterator[str]:
    for language, text in blocks:
        yield from COMMAND[language].findall(text) if language in COMMAND else ()


def steps(blocks: list[tuple[str, str]], guide: Settings, common: Settings) -> Iterator[Step]:
    yield Step("prelude", common["prelude"], is_printed=False)
    yield from unprinted(guide.get("setup", ""))
    for command in commands(blocks):
        case = " ".join(re.sub(r"\\\n|\s+# .*", " ", command).split())
        rule: Settings = next((rule for rule in guide.get("command", ()) if re.search(rule["match"], case)), {})
        for replacements in (rule, guide, common):
            for old, new in replacements.get("replace", {}).items():
                command = new.join(re.split(rf"(?<![\w$]){re.escape(old)}(?!\w)", command))
        skip_reason = rule.get("skip", "")
        yield from unprinted(rule.get("before", ""))
        yield Step(case, rule.get("wrap", "{}").replace("{}", command), rule.get("exit", 0), skip_reason=skip_reason)
        yield from unprinted(rule.get("after", ""))
    yield from unprinted(guide.get("teardown", ""))


def unprinted(script: str) -> Iterator[Step]:
    return (Step(f"guides.toml: {line}", line, is_printed=False) for line in script.splitlines())


def save_files(directory: Path, blocks: list[tuple[str, str]], guide: Settings, common: Settings) -> None:
    """Write the files that the page prints, and the files that the page only mentions."""
    files = {name: common["files"][name] for name in guide.get("files", ())}
    for _, text in blocks:
        if named := FILE_NAME.match(text):
            files[named[1]] = text
        files |= {name: text for name, start in guide.get("save", {}).items() if text.startswith(start)}
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def install(binary: Path, path: Path) -> None:
    """Make the binary available to other users, who may be unable to follow a symbolic link."""
    try:
        path.hardlink_to(binary)
    except OSError:
        shutil.copy(binary, path)


def wait_for_ports() -> None:
    deadline = time.monotonic() + PORT_TIMEOUT_SECONDS
    while port := next((port for port in PORTS if not is_free(port)), None):
        if time.monotonic() > deadline:
            raise SystemExit(f"The guides need port {port}: stop the program that listens on that port.")
        time.sleep(0.1)


def is_free(port: int) -> bool:
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def run(
    blocks: list[tuple[str, str]],
    guide: Settings,
    common: Settings,
    environment: dict[str, str],
    _words: list[str],
    log: Path,
) -> list[Result]:
    """Run the commands of a page in order, in an empty directory and without the developer's environment."""
    wait_for_ports()
    with tempfile.TemporaryDirectory(prefix="anneal-guide-") as name, log.open("wb", buffering=0) as output:
        home = Path(name)
        # The commands of a namespace run as another user.
        home.chmod(0o755)
        for directory in ("bin", "work"):
            (home / directory).mkdir()
        install(Path(environment["ANNEAL_BINARY"]), home / "bin/anneal")
        save_files(home / "work", blocks, guide, common)
        environment = environment | {"HOME": name, "PATH": f"{home}/bin:{environment['PATH']}"}
        with contextlib.closing(Terminal(home / "work", environment, common["answers"], output)) as terminal:
            return list(run_steps(terminal, steps(blocks, guide, common)))


def run_steps(terminal: Terminal, planned: Iterator[Step]) -> Iterator[Result]:
    for step in planned:
        if step.skip_reason:
            yield Result(step.case, Outcome.SKIPPED, step.skip_reason)
        elif (code := terminal.run(step.command)) is None:
            yield Result(step.case, Outcome.FAILED, "the command did not finish, so the rest of the page was not run")
            return
        elif code != step.exit_code:
            yield Result(step.case, Outcome.FAILED, f"exit code {code} instead of {step.exit_code}")
        elif step.is_printed:
            yield Result(step.case, Outcome.PASSED)
