"""Workspaces, several accounts, and a configuration that reads the outputs of another."""

from team import Team
from wrappers.lab import expect


def remote_state_reader(team: Team) -> None:
    team.apply(root="network")
    team.apply()


def reader_follows_a_changed_output(team: Team) -> None:
    team.apply("-var=cidr=10.2.0.0/16", root="network")
    team.apply()


def preview_in_a_new_workspace(team: Team) -> None:
    with team.job() as job:
        job.run("tofu workspace select -or-create pr-7")
        job.apply()
        job.read("tofu workspace list")


def closed_pull_request_removes_its_workspace(team: Team) -> None:
    with team.job() as job:
        job.run("tofu workspace select pr-7")
        job.run("tofu destroy -auto-approve")
        job.run("tofu workspace select default")
        job.run("tofu workspace delete pr-7")
        job.read("tofu workspace list")


def nightly_destroy(team: Team) -> None:
    with team.job() as job:
        job.run("tofu destroy -auto-approve")


def morning_apply_and_another_after_the_account_was_wiped(team: Team) -> None:
    team.apply()
    team.by_hand("DELETE", "app-default")
    team.apply()


def two_accounts_at_once(team: Team) -> None:
    """The jobs differ only in their credentials, their account and their state's key."""
    east, west = accounts = [f"{team.name}-east", f"{team.name}-west"]
    for account in accounts:
        team.cloud.add_account(account)
    with (
        team.job("region", account=east, init=f"-backend-config=key={east}") as first,
        team.job("region", account=west, init=f"-backend-config=key={west}") as second,
    ):
        with team.cloud.slow_rollouts():
            applies = [job.start("tofu apply -auto-approve") for job in (first, second)]
            for apply in applies:
                apply.wait_until(lambda: len(team.cloud.pending_rollouts()) == 2, "both rollouts had begun")
        for apply in applies:
            apply.finish()
    for account in accounts:
        expect(team.objects[f"{account}/configmaps/release"]["data"], {"account": account}, f"the object in {account}")
