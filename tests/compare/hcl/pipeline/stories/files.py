"""Configurations that read and write files in the checkout, and run programs."""

from team import Team


def generated_files_reach_the_job(team: Team) -> None:
    team.apply()


def generated_files_reach_a_job_that_changes_nothing(team: Team) -> None:
    team.apply()


def zip_travels_with_the_saved_plan(team: Team) -> None:
    artifact = team.side.directory / "artifacts/function.zip"
    with team.job("function", role="reader") as job:
        plan = job.save_plan()
        job.run(f"cp function.zip {artifact}")
    with team.job("function") as job:
        job.run(f"cp {artifact} function.zip")
        job.apply(str(plan))


def job_builds_an_ignored_file_before_the_apply(team: Team) -> None:
    team.enable("function/assets.tf")
    with team.job("function") as job:
        job.run("sh -c 'mkdir dist && cat src/* > dist/bundle.js'")
        job.apply()


def script_builds_an_artifact(team: Team) -> None:
    team.apply(root="site")


def build_omits_a_deleted_source_file(team: Team) -> None:
    team.git("rm", "site/src/old.html")
    team.commit()
    team.apply(root="site")


def job_reads_a_file_that_a_provisioner_wrote(team: Team) -> None:
    team.edit("site/src/index.html", "Welcome", "Hello")
    with team.job("site") as job:
        job.apply()
        job.read("cat build/index.html")


def provisioner_reads_a_ci_variable(team: Team) -> None:
    team.apply(root="hooks")


def external_program_reads_a_file_of_the_repository(team: Team) -> None:
    team.enable("hooks/version.tf")
    team.apply(root="hooks")


def external_program_asks_git_for_the_commit(team: Team) -> None:
    team.enable("hooks/commit.tf")
    team.apply(root="hooks")
