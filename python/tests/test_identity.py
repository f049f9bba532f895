"""The identity of scripts, servers, notebooks, REPLs and test runs."""

import contextlib
import hashlib
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from jupyter_client.manager import start_new_kernel
from support import TIMEOUT_SECONDS, Sandbox, wait_until

import anneal


def steps(author: str) -> str:
    """Return source code whose `run(name)` runs a flow that appends the author and the name to the journal."""
    return f"""
import anneal

@anneal.step(undo=lambda name: print("undone", name, file=open("journal", "a"), flush=True))
def record(name):
    print({author!r}, name, file=open("journal", "a"), flush=True)

def run(name, **options):
    with anneal.flow(name, **options) as flow:
        record(name)
    flow.wait(80)
    return flow

"""


APPLICATION = """
import os
for name in os.environ["FLOWS"].split():
    try:
        run(name)
    except anneal.AnnealError as error:
        print(error)
print("application loaded")
app = print
"""


def serve(sandbox: Sandbox, command: str, flows: str, **environment: str) -> str:
    """Run a server until its application has run the flows, and return the output."""
    launcher, *arguments = command.split()
    listen = ["--bind", "127.0.0.1:0"] if "gunicorn" in command else ["--port", "0", "--lifespan", "off"]
    server = sandbox.start(*arguments, *listen, executable=Path(sys.executable).with_name(launcher), FLOWS=flows, **environment)
    server.wait_for_output("application loaded")
    server.kill()
    return server.stdout


@contextlib.contextmanager
def kernel(sandbox: Sandbox, **environment: str) -> Iterator[Callable[[str], str]]:
    """Start a Jupyter kernel, and yield a function that runs a cell and returns its error message."""
    manager, client = start_new_kernel(startup_timeout=TIMEOUT_SECONDS, cwd=str(sandbox.path), env={**sandbox.env, **environment})
    try:
        yield lambda cell: client.execute(cell, reply=True, stop_on_error=False, timeout=TIMEOUT_SECONDS)["content"].get("evalue", "")
    finally:
        client.stop_channels()
        manager.shutdown_kernel(now=True)


def test_script_keeps_its_released_names(sandbox: Sandbox) -> None:
    path = sandbox.write("job.py", steps("job") + 'print(record.type, run("a").template["description"])')
    digest = hashlib.sha256(str(path).encode()).hexdigest()
    for arguments in (["job.py"], ["-m", "job"]):
        assert sandbox.run(*arguments).stdout == f"job-{digest[:6]}::record a flow of {path}\n"
    assert [directory.name for directory in sandbox.flows.iterdir()] == [f"job-{digest[:8]}"]
    assert sandbox.lines("journal") == ["job a"]


def test_command_line_finds_a_local_flow(sandbox: Sandbox) -> None:
    for path, name in (("job.py", "near"), ("elsewhere/job.py", "far")):
        sandbox.run(sandbox.write(path, steps("job") + f"run({name!r})"))
    binary = os.environ["ANNEAL_BINARY"]
    listing = sandbox.run("stack", "list", executable=binary).stdout
    assert "near" in listing and "far" not in listing
    assert "converged" in sandbox.run("stack", "show", "far", executable=binary).stdout
    assert not (sandbox.path / ".anneal").exists()


def test_packages_that_run_flows_on_import_are_separate(sandbox: Sandbox) -> None:
    for name in ("first", "second"):
        sandbox.write(f"{name}/__init__.py", steps(name) + 'print(run("a").template["description"])')
        main = sandbox.write(f"{name}/__main__.py", "")
        assert sandbox.run("-m", name, "argument").stdout == f"a flow of {main}\n"
    assert sandbox.lines("journal") == ["first a", "second a"]


def test_name_identifies_a_program_at_any_path(sandbox: Sandbox) -> None:
    sandbox.run(sandbox.write("v1/job.py", steps("v1") + 'run("a")'), ANNEAL_APP="shop")
    moved = sandbox.write("v2/job.py", 'import anneal; anneal.identify("shop")' + steps("v2") + 'run("a"); run("b"); anneal.identify("x")')
    assert "already runs as application shop" in sandbox.run(moved, check=False, ANNEAL_APP="ignored").stderr
    assert sandbox.lines("journal") == ["v1 a", "v2 b"]


def test_first_example_in_the_guide_runs_as_printed_and_pays_once_after_a_rename(sandbox: Sandbox) -> None:
    guide = (Path(__file__).parents[2] / "docs/guides/python-steps.md").read_text()
    source, transcript = re.findall(r"```\w+\n(.*?)```", guide, re.DOTALL)[:2]
    _, first, second = transcript.split("$ python order.py\n")
    script = sandbox.write("order.py", source)
    assert sandbox.run(script).stdout == first
    assert sandbox.run(script.rename(script.with_name("renamed.py"))).stdout == second
    assert len(list(sandbox.path.glob("receipt-*"))) == 1


@pytest.mark.parametrize("name", ["", "..", "two words", "order.py"])
def test_invalid_name_is_rejected(name: str) -> None:
    with pytest.raises(anneal.AnnealError, match="invalid application name"):
        anneal.identify(name)


def test_servers_agree_on_one_identity_for_each_application(sandbox: Sandbox) -> None:
    sandbox.write("shop/main.py", steps("shop") + APPLICATION)
    sandbox.write("blog/main.py", steps("blog") + APPLICATION)
    sandbox.write("settings.py", 'wsgi_app = "main:app"')
    for command in (
        "uvicorn --app-dir shop main:app",
        "python -m gunicorn --pythonpath shop --preload main:app",
        "gunicorn --pythonpath shop -c settings.py",
        "uvicorn --app-dir blog main:app",
    ):
        assert "belongs to" not in serve(sandbox, command, "a")
    assert sandbox.lines("journal") == ["shop a", "blog a"]


def test_application_continues_only_its_own_flows_of_the_launcher(sandbox: Sandbox) -> None:
    sandbox.write("shop.py", steps("shop") + APPLICATION)
    sandbox.write("blog.py", steps("blog") + APPLICATION)
    serve(sandbox, "uvicorn shop:app", "old", ANNEAL_APP="legacy")
    assert [directory.name.partition("-")[0] for directory in sandbox.flows.iterdir()] == ["uvicorn"]
    assert "was stored under the identity" in serve(sandbox, "uvicorn blog:app", "old")
    assert serve(sandbox, "gunicorn shop:app", "old new old") == "application loaded\n"
    assert sandbox.lines("journal") == ["shop old", "shop new"]


def test_concurrent_notebooks_run_their_own_functions_and_resume_after_a_restart(sandbox: Sandbox) -> None:
    with kernel(sandbox, JPY_SESSION_NAME=str(sandbox.path / "saved.ipynb")) as saved, kernel(sandbox) as unsaved:
        assert not saved(steps("saved"))
        assert not unsaved(steps("unsaved"))
        for name in "abc":
            assert not saved(f"run({name!r})")
            assert not unsaved(f"run({name!r})")
    with kernel(sandbox, JPY_SESSION_NAME="folder/saved.ipynb") as restarted:
        assert not restarted(steps("restarted") + 'run("a"); run("d")')
    assert sandbox.lines("journal") == [*(f"{author} {name}" for name in "abc" for author in ("saved", "unsaved")), "restarted d"]


def test_notebook_does_not_repeat_a_flow_of_the_launcher(sandbox: Sandbox) -> None:
    with kernel(sandbox, ANNEAL_APP="legacy") as old:
        assert not old(steps("old") + 'run("a")')
    with kernel(sandbox, JPY_SESSION_NAME="notes.ipynb") as new:
        assert "anneal.identify('legacy')" in new(steps("new") + 'run("a", take_over=True)')
    assert sandbox.lines("journal") == ["old a"]


def test_repl_is_separate_unless_it_resumes_a_session(sandbox: Sandbox) -> None:
    def repl(source: str) -> str:
        options = {"cwd": sandbox.path, "env": sandbox.env, "timeout": TIMEOUT_SECONDS, "capture_output": True, "text": True}
        return subprocess.run([sys.executable, "-i"], input=source + "\n", **options).stderr

    hint = repl(steps("first") + 'run("a")').partition("call ")[2].split()[0]
    repl(steps("second") + 'run("a")')
    repl(f"import anneal; {hint}" + steps("third") + 'run("a"); run("b")')
    assert sandbox.lines("journal") == ["first a", "second a", "third b"]


def test_pytest_runs_start_without_flows_and_leave_no_state(sandbox: Sandbox) -> None:
    sandbox.write("test_shop.py", 'import anneal; anneal.identify("shop")' + steps("test") + 'def test_order(): run("a")')
    for _ in range(2):
        sandbox.run("-m", "pytest", "test_shop.py", PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    assert sandbox.lines("journal") == ["test a", "test a"]
    wait_until(lambda: not any(sandbox.flows.iterdir()), "the state to be removed")


def test_worker_command_has_the_identity_of_its_module(sandbox: Sandbox) -> None:
    sandbox.write("shop.py", steps("shop"))
    sandbox.start("-m", "anneal", "worker", "--capacity", "2", "shop").wait_for_output("worker is ready")
    sandbox.run("-c", 'import shop; shop.run("a", work=False)', ANNEAL_APP="./shop.py")
    assert sandbox.lines("journal") == ["shop a"]
