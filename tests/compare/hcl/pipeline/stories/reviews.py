"""Pull requests, merges and nightly checks of a single configuration."""

from team import Team


def first_apply(team: Team) -> None:
    team.apply()


def lint_and_plan_without_changes(team: Team) -> None:
    with team.job(role="reader") as job:
        job.run("tofu fmt -check -recursive")
        job.run("tofu validate")
        job.expect_no_changes()


def pull_request_saves_a_plan_with_a_read_only_token(team: Team) -> None:
    team.git("switch", "--create", "more-workers")
    team.edit("app/terraform.tfvars", "workers = 2", "workers = 4")
    team.git("switch", "main")
    with team.job(role="reader", clone="--depth=1 --branch=more-workers") as job:
        team.saved_plan = job.save_plan()


def squash_merge_applies_the_saved_plan(team: Team) -> None:
    team.git("merge", "--squash", "more-workers")
    team.git("commit", "--message=Add workers")
    team.apply(str(team.saved_plan))


def stale_saved_plan_is_refused(team: Team) -> None:
    with team.job(role="reader") as job:
        plan = job.save_plan("-var=workers=5")
    team.edit("app/terraform.tfvars", "workers = 4", "workers = 6")
    team.apply()
    with team.job() as job:
        job.run(f"tofu apply {plan}", code=1)


def colleague_applies_an_uncommitted_edit_from_a_full_clone(team: Team) -> None:
    with team.job(clone="") as job:
        job.run("git remote set-url origin git@git.example.invalid:acme/reviews.git")
        (job.directory / "terraform.tfvars").write_text("workers = 7\n")
        job.apply()


def shallow_clone_of_a_tag(team: Team) -> None:
    team.enable("app/cache.tf")
    team.git("tag", "v1.0")
    with team.job(clone="--depth=1 --branch=v1.0") as job:
        job.apply()


def revert(team: Team) -> None:
    team.git("revert", "--no-edit", "HEAD")
    team.apply()


def renamed_directory(team: Team) -> None:
    team.git("mv", "app", "shop")
    team.commit()
    team.root = "shop"
    with team.job() as job:
        job.expect_no_changes()
        job.apply("-var=workers=8")


def deploy_script_reads_outputs(team: Team) -> None:
    with team.job(role="reader") as job:
        job.read("tofu output -raw secret_name")
        job.read("tofu output -raw password")
        job.read("tofu output -json ports")
        job.run("tofu output -raw missing", code=1)


def nightly_plan_finds_drift_and_an_apply_repairs_it(team: Team) -> None:
    team.by_hand("PATCH", "settings", workers="99")
    team.by_hand("DELETE", "features")
    with team.job(role="reader") as job:
        job.save_plan("-var=workers=8")
    team.apply("-var=workers=8")
