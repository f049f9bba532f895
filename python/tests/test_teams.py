"""Flows and workers of teams that have a role in one namespace, and the retries of their steps."""

import os
import signal
from pathlib import Path
from typing import Any

import pytest
from support import TIMEOUT_SECONDS, Sandbox, wait_until

import anneal

PROGRAM = """
    import os, anneal

    @anneal.step(name="app::greet")
    def greet(ctx, {parameter}: str):
        return os.environ["ANNEAL_NAMESPACE"] + " " + {parameter}

    if __name__ == "__main__":
        with anneal.flow("job") as flow:
            result = greet.map(["a", "b"])
        print(flow.wait()[result])
    """


def cli(sandbox: Sandbox, member: Any, line: str) -> str:
    return sandbox.run(*line.split(), executable=os.environ["ANNEAL_BINARY"], ANNEAL_ENDPOINTS=member.address).stdout


def test_teams_with_the_same_step_name_receive_only_their_own_calls(sandbox: Sandbox, anneal_member: Any) -> None:
    def settings(team: str, namespace: str) -> dict[str, str]:
        return {"ANNEAL_ENDPOINTS": anneal_member.address, "ANNEAL_NAMESPACE": namespace, "ANNEAL_TOKEN_FILE": f"{team}.token"}

    allowed = "--allow-type app::* --allow-type anneal::map::* --allow-type Anneal::Wait"
    cli(sandbox, anneal_member, f"namespace set --default --preset restricted {allowed}")
    for team, parameter in (("web", "page"), ("shop", "item")):
        sandbox.write(f"{team}.token", cli(sandbox, anneal_member, f"token create {team} --role operator --namespace {team}"))
        sandbox.write(f"{team}.py", PROGRAM.format(parameter=parameter))
    sandbox.start("-m", "anneal", "worker", "web", **settings("web", "web"))
    wait_until(lambda: "worker" in cli(sandbox, anneal_member, "engine list"))
    for team in ("shop", "web"):
        assert sandbox.run(f"{team}.py", **settings(team, team)).stdout.strip() == str([f"{team} a", f"{team} b"])
    assert "item" in cli(sandbox, anneal_member, "provider schema app::greet --namespace shop")
    assert "role operator in namespace shop" in sandbox.run("web.py", check=False, **settings("web", "shop")).stderr


@pytest.mark.parametrize("content", [None, b"", b" \n", b"one\ntwo", b"\xff\xfe"])
def test_unusable_token_file_is_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, content: bytes | None) -> None:
    if content is not None:
        (tmp_path / "token").write_bytes(content)
    monkeypatch.setenv("ANNEAL_TOKEN_FILE", str(tmp_path / "token"))
    monkeypatch.setenv("ANNEAL_ENDPOINTS", "127.0.0.1:1")
    with pytest.raises(anneal.ClusterError, match="ANNEAL_TOKEN_FILE"):
        anneal.connect()


@pytest.mark.usefixtures("anneal_member")
def test_retry_policy_decides_how_often_each_error_is_retried() -> None:
    errors: dict[str, type[Exception]] = {
        "listed": KeyError,
        "built_in": ConnectionError,
        "never": ConnectionRefusedError,
        "other": OSError,
    }
    calls: list[str] = []

    @anneal.step(retry=anneal.RetryPolicy(attempts=7, delay=0.1, max_delay=0.1, on=KeyError, never=ConnectionRefusedError))
    def flaky(kind: str) -> None:
        calls.append(kind)
        raise errors[kind]

    for kind, error in errors.items():
        with anneal.flow(kind) as flow:
            flaky(kind)
        with pytest.raises(anneal.StepFailed, match=error.__name__):
            flow.wait(TIMEOUT_SECONDS)
    assert [calls.count(kind) for kind in errors] == [7, 7, 1, 1]


@pytest.mark.usefixtures("anneal_member")
def test_last_attempt_succeeds_if_read_finds_its_object() -> None:
    objects: list[str] = []

    @anneal.step(retry=anneal.RetryPolicy(attempts=1), read=lambda: objects[0] if objects else None)
    def create() -> str:
        objects.append("made")
        raise TimeoutError

    with anneal.flow("job") as flow:
        result = create()
    assert flow.wait(TIMEOUT_SECONDS)[result] == "made"


@pytest.mark.parametrize(
    "fields", [{"attempts": 0}, {"attempts": 1.5}, {"delay": 0}, {"delay": float("nan")}, {"delay": 5, "max_delay": 1}, {"never": "x"}]
)
def test_invalid_retry_policy_is_rejected(fields: dict[str, Any]) -> None:
    with pytest.raises((TypeError, ValueError), match=list(fields)[-1]):
        anneal.RetryPolicy(**fields)


def test_step_that_keeps_killing_its_worker_fails_with_that_reason(sandbox: Sandbox, anneal_member: Any) -> None:
    source = """
        import os, anneal

        @anneal.step(retry=anneal.RetryPolicy(attempts=2, delay=0.1))
        def load():
            os.kill(os.getpid(), 9)
        """
    sandbox.write("job.py", source)
    endpoints = {"ANNEAL_ENDPOINTS": anneal_member.address}
    start = "import os, anneal, job\nanneal.worker().ready().close()\nwith anneal.flow('job', work=False): job.load()\nos._exit(0)"
    sandbox.run("-c", start, **endpoints)
    for _ in range(2):
        assert sandbox.run("-m", "anneal", "worker", "job", check=False, **endpoints).returncode == -signal.SIGKILL
    survivor = sandbox.start("-m", "anneal", "worker", "job", **endpoints)
    with pytest.raises(anneal.StepFailed, match="may be killing it"):
        anneal.attach("job").wait(TIMEOUT_SECONDS)
    anneal_member.skip_time(3600)
    assert survivor.returncode is None
