"""Moving a state from OpenTofu to Anneal and back. Only here does Anneal's side run commands of its own."""

from team import Team


def moving_in(team: Team) -> None:
    with team.job(init=None) as job:
        job.run(f"{team.side.real_tofu} init")
        job.run(f"{team.side.real_tofu} apply -auto-approve")
    with team.job() as job:
        if team.side.members:
            job.run("tofu apply -auto-approve -import-state")
        job.expect_no_changes()
    team.apply("-var=release=2")


def moving_out(team: Team) -> None:
    with team.job(init=None) as job:
        job.run(f"{team.side.real_tofu} init")
        job.run(f"{team.side.real_tofu} plan -detailed-exitcode -var=release=2")
        if members := team.side.members:
            job.run(f"{members.anneal} stack abandon {members.stack('moving/app')} --wait")
        job.run(f"{team.side.real_tofu} apply -auto-approve -var=release=3")
