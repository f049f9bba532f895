"""Drift repair with `--drift heal`, which OpenTofu lacks.

A repair must leave the servers as OpenTofu leaves them when a user applies the last deployed source again.
"""

import shutil

from member import STACK
from scenarios.charts import edit_template, expect_release, prepare, raise_version
from trial import Trial
from wrappers.lab import expect, wait_until

HEAL = ("--drift=heal",)
HEAL_OFTEN = (*HEAL, "--observe-interval=3s")


def repair_policies(trial: Trial) -> None:
    server = trial.start_vault()
    trial.add("policies.tf")
    trial.apply(options=HEAL_OFTEN)
    applied = server.policies()
    expect(sorted(applied), ["billing", "search", "shop"], "the policies")
    server.request("DELETE", "sys/policies/acl/search")
    server.request("PUT", "sys/policies/acl/shop", {"policy": applied["billing"]})
    if trial.member:
        wait_until(lambda: server.policies() == applied, "the repair of the policies")
    else:
        trial.run("apply", trial.confirmation)
    trial.record("repair")
    expect(server.policies(), applied, "the policies")


def repair_restores_applied_chart(trial: Trial) -> None:
    """A plan has uploaded a newer chart, which was never applied."""
    namespace = prepare(trial)
    trial.apply(options=HEAL)
    edit_template(trial)
    raise_version(trial)
    trial.run("plan")
    namespace.empty()
    if trial.member:
        trial.run("stack", "check", STACK, "--wait")
    else:
        shutil.rmtree(trial.checkout / "chart")
        trial.add("chart")
        trial.run("apply", trial.confirmation)
    trial.record("repair")
    expect_release(namespace, ["0.1.0 deployed"])


def repair_waits_for_edited_chart(trial: Trial) -> None:
    """The provider overlooks an edit without a new version, so the second apply stores a chart but deploys none."""
    namespace = prepare(trial)
    trial.apply(options=HEAL)
    edit_template(trial)
    trial.apply()
    expect_release(namespace, ["0.1.0 deployed"])
    namespace.empty()
    if trial.member:
        trial.run("stack", "check", STACK, "--wait", codes=(0, trial.failure))
        expect(namespace.config_maps(), {}, "the config maps after the check")
        trial.member.wait_for_status("converged", "missing")
    trial.apply()
    expect_release(namespace, ["0.1.0 deployed"], template="second")


def check_leaves_newer_chart_alone(trial: Trial) -> None:
    """A targeted apply stores the newer chart, but does not permit its deployment."""
    namespace = prepare(trial)
    trial.apply(options=HEAL)
    edit_template(trial)
    raise_version(trial)
    trial.write("note.tf", 'resource "terraform_data" "note" {}')
    trial.apply("--target=terraform_data.note")
    if trial.member:
        trial.run("stack", "check", STACK, "--wait")
    trial.record("check")
    expect_release(namespace, ["0.1.0 deployed"])
    trial.apply()
    expect_release(namespace, ["0.1.0 superseded", "0.2.0 deployed"], template="second")


def recover_after_outage(trial: Trial) -> None:
    """While the API server is down, the provider reports the release as missing, and its repair fails."""
    namespace = prepare(trial)
    trial.apply(options=HEAL_OFTEN)
    if member := trial.member:
        with namespace.cluster.outage():
            wait_until(member.has_failed_action, "a repair to fail")
        # A member records successful checks only once a minute, so this wait is the longest of the run.
        member.wait_for_status("converged", "in_sync")
    trial.plan(has_changes=False)
    expect_release(namespace, ["0.1.0 deployed"])


SCENARIOS = [
    repair_policies,
    repair_restores_applied_chart,
    repair_waits_for_edited_chart,
    check_leaves_newer_chart_alone,
    recover_after_outage,
]
