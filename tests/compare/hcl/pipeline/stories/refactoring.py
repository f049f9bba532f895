"""Changes to the configuration and the state that must leave most objects alone."""

import json

from team import Team


def first_apply_with_a_registry_module(team: Team) -> None:
    team.apply()


def module_upgrade(team: Team) -> None:
    team.edit("app/main.tf", 'version   = "1.0.0"', 'version   = "1.1.0"')
    with team.job(init="-upgrade") as job:
        job.apply()


def moved_block(team: Team) -> None:
    team.edit("app/main.tf", 'module "web"', 'module "frontend"')
    team.enable("app/moved.tf")
    with team.job() as job:
        job.apply(str(job.save_plan()))


def removed_block(team: Team) -> None:
    team.git("rm", "app/legacy.tf")
    team.enable("app/removed.tf")
    team.apply()


def import_block(team: Team) -> None:
    team.by_hand("POST", "dns", zone="old")
    team.enable("app/dns.tf")
    team.apply()


def import_command(team: Team) -> None:
    team.by_hand("POST", "mail", relay="smtp")
    team.enable("app/mail.tf")
    with team.job() as job:
        job.run("tofu import kubernetes_config_map_v1.mail refactoring/mail")
        job.expect_no_changes()


def state_mv(team: Team) -> None:
    team.edit("app/mail.tf", '_v1" "mail"', '_v1" "relay"')
    with team.job() as job:
        job.run("tofu state mv kubernetes_config_map_v1.mail kubernetes_config_map_v1.relay")
        job.expect_no_changes()


def state_rm(team: Team) -> None:
    team.git("rm", "app/mail.tf")
    team.commit()
    with team.job() as job:
        job.run("tofu state rm kubernetes_config_map_v1.relay")
        job.read("tofu state list")
        job.note("resources in the state", len(json.loads(job.run("tofu state pull"))["resources"]))
        job.apply()


def targeted_hotfix(team: Team) -> None:
    team.edit("app/main.tf", '"blue"', '"green"')
    team.apply("""-target='kubernetes_config_map_v1.queue["orders"]'""")


def forced_replacement(team: Team) -> None:
    team.apply("-replace=module.frontend.kubernetes_config_map_v1.this")
