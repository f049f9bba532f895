"""Applies that fail, are interrupted or overlap. Each release rolls out a deployment, and then records that."""

import contextlib
import json
import re
import signal
from collections.abc import Iterator

from job import Command, Job
from team import Team
from wrappers.lab import BUCKET, request


def _release(team: Team) -> None:
    team.write("app/terraform.tfvars", f'release = "{team.step}"\n')


@contextlib.contextmanager
def _during_rollout(team: Team, job: Job) -> Iterator[Command]:
    """Starts an apply, and keeps its rollout unfinished until the block ends."""
    with team.cloud.slow_rollouts():
        apply = job.start("tofu apply -auto-approve")
        apply.wait_until(team.cloud.pending_rollouts, "the rollout had begun")
        yield apply


def quota_fails_an_apply_halfway(team: Team) -> None:
    _release(team)
    quotas, limit = team.cloud.path(team.name, "resourcequotas"), {"secrets": "0"}
    team.cloud.request(quotas, "POST", {"metadata": {"name": "small"}, "spec": {"hard": limit}})
    team.cloud.request(f"{quotas}/small/status", "PATCH", {"status": {"hard": limit, "used": limit}})
    with team.job() as job:
        job.run("tofu apply -auto-approve", code=1)


def next_job_repairs_the_failure(team: Team) -> None:
    with team.job() as job:
        team.cloud.request(team.cloud.path(team.name, "resourcequotas", "small"), "DELETE")
        job.apply()


def token_expires_during_an_apply(team: Team) -> None:
    _release(team)
    with team.job() as job:
        with _during_rollout(team, job) as apply:
            team.cloud.revoke(job.login)
        apply.finish(code=1)


def next_job_finishes_with_a_new_token(team: Team) -> None:
    team.apply()


def cancelled_job_starts_nothing_more(team: Team) -> None:
    _release(team)
    with team.job() as job:
        with _during_rollout(team, job) as apply:
            apply.process.send_signal(signal.SIGINT)
            apply.wait_until(lambda: "interrupt" in apply.output().lower(), "it had acknowledged the signal")
        apply.finish(code=1)
    with team.job(role="reader") as job:
        job.run("tofu plan -detailed-exitcode", code=2)


def next_job_continues_the_cancelled_apply(team: Team) -> None:
    team.apply()


def runner_dies_and_the_job_is_retried(team: Team) -> None:
    _release(team)
    with team.job() as job, _during_rollout(team, job) as apply:
        apply.kill()
        team.cloud.revoke(job.login)
    with team.job() as job:
        # Only OpenTofu leaves a lock. A cluster holds its own lock until the apply has ended.
        if not team.side.members:
            lock = json.loads(request("GET", f"{job.env['AWS_ENDPOINT_URL']}/{BUCKET}/incidents/app.tflock"))
            job.run(f"tofu force-unlock -force {lock['ID']}")
        job.run("tofu apply -auto-approve")


def two_merges_apply_at_once(team: Team) -> None:
    _release(team)
    with team.job() as first:
        team.enable("app/alerts.tf")
        with team.job() as second:
            with _during_rollout(team, first) as earlier:
                later = second.start("tofu apply -auto-approve -lock-timeout=5m")
                later.wait_until(
                    lambda: re.search(r"(?i)state lock|waiting|Plan:", later.output()), "it had planned or queued"
                )
            earlier.finish()
            later.finish()


def host_is_lost_during_an_apply(team: Team) -> None:
    """OpenTofu has no members, so its undisturbed apply is the result that Anneal must reach."""
    _release(team)
    members = team.side.members
    with team.job() as job:
        with _during_rollout(team, job) as apply:
            lost = members and members.lose(members.executing_host())
        apply.finish()
    if members and lost:
        members.replace(lost)
    with team.job(role="reader") as job:
        job.expect_no_changes()
