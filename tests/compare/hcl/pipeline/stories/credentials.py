"""The ways in which a job hands its credentials to a provider, other than KUBE_TOKEN."""

import contextlib
from collections.abc import Iterator

from job import Job
from team import Team


def _use_provider(team: Team, name: str) -> None:
    team.write("app/provider.tf", (team.repository / "providers" / f"{name}.tf").read_text())


@contextlib.contextmanager
def _job_without_token(team: Team) -> Iterator[Job]:
    with team.job() as job:
        del job.env["KUBE_TOKEN"]
        job.env["TF_VAR_release"] = team.step
        yield job


def kubeconfig_in_the_home_directory(team: Team) -> None:
    _use_provider(team, "home")
    with _job_without_token(team) as job:
        del job.env["KUBE_HOST"], job.env["KUBE_CLUSTER_CA_CERT_DATA"]
        job.apply()


def kubeconfig_named_by_a_variable(team: Team) -> None:
    _use_provider(team, "environment")
    with _job_without_token(team) as job:
        del job.env["KUBE_HOST"], job.env["KUBE_CLUSTER_CA_CERT_DATA"]
        job.env["KUBE_CONFIG_PATH"] = str(job.temp / "kubeconfig")
        job.apply()


def login_program_reads_a_token_file_named_by_a_variable(team: Team) -> None:
    _use_provider(team, "exec")
    with _job_without_token(team) as job:
        job.env["KUBE_TOKEN_FILE"] = str(job.temp / "token")
        job.apply()


def provider_block_reads_a_token_file_named_by_an_input(team: Team) -> None:
    _use_provider(team, "file")
    with _job_without_token(team) as job:
        job.env["TF_VAR_token_file"] = str(job.temp / "token")
        job.apply()


def ephemeral_token_differs_between_plan_and_apply(team: Team) -> None:
    _use_provider(team, "ephemeral")
    with _job_without_token(team) as job:
        job.env["TF_VAR_token"] = job.login.token
        plan = job.save_plan()
    with _job_without_token(team) as job:
        job.env["TF_VAR_token"] = job.login.token
        job.apply(str(plan))


def public_key_from_the_home_directory(team: Team) -> None:
    _use_provider(team, "environment")
    team.enable("app/ssh.tf")
    team.apply()
    with team.job(role="reader") as job:
        job.expect_no_changes()
