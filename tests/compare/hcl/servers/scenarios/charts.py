"""Helm releases of a local chart, and plain Kubernetes objects."""

from kubernetes import Namespace
from trial import Trial
from wrappers.lab import expect

# The API server rejects this value in a label.
INVALID_TIER = "not a label"


def prepare(trial: Trial) -> Namespace:
    namespace = trial.start_kubernetes()
    trial.add("release.tf", "chart")
    return namespace


def edit_template(trial: Trial, old: str = "first", new: str = "second") -> None:
    trial.edit("chart/templates/settings.yaml", f"template: {old}", f"template: {new}")


def raise_version(trial: Trial) -> None:
    trial.edit("chart/Chart.yaml", "0.1.0", "0.2.0")


def expect_release(namespace: Namespace, history: list[str], template: str = "first", tier: str = "small") -> None:
    expect(namespace.config_maps(), {"shop": {"template": template, "tier": tier}}, "the config maps")
    expect(namespace.history(), history, "the release's history")


def install_upgrade_and_destroy(trial: Trial) -> None:
    namespace = prepare(trial)
    trial.apply()
    expect_release(namespace, ["0.1.0 deployed"])
    trial.variables["tier"] = "large"
    trial.apply()
    expect_release(namespace, ["0.1.0 superseded", "0.1.0 deployed"], tier="large")
    trial.destroy()
    expect((namespace.config_maps(), namespace.history()), ({}, []), "the config maps and the history")


def correct_failed_install(trial: Trial) -> None:
    """Without `atomic`, the provider would lose track of the failed release, whichever tool runs the provider."""
    namespace = prepare(trial)
    trial.edit("release.tf", "atomic    = false", "atomic    = true")
    trial.variables["tier"] = INVALID_TIER
    trial.apply(fails=True)
    expect(namespace.history(), [], "the release's history")
    trial.variables["tier"] = "small"
    trial.apply()
    expect_release(namespace, ["0.1.0 deployed"])


def correct_failed_upgrade(trial: Trial) -> None:
    namespace = prepare(trial)
    trial.apply()
    trial.variables["tier"] = INVALID_TIER
    trial.apply(fails=True)
    expect_release(namespace, ["0.1.0 deployed", "0.1.0 failed"])
    trial.variables["tier"] = "large"
    trial.apply()
    expect_release(namespace, ["0.1.0 superseded", "0.1.0 failed", "0.1.0 deployed"], tier="large")


def edit_chart_with_new_version(trial: Trial) -> None:
    """No argument changes. Only the provider reads `Chart.yaml`."""
    namespace = prepare(trial)
    trial.apply()
    edit_template(trial)
    raise_version(trial)
    trial.apply()
    expect_release(namespace, ["0.1.0 superseded", "0.2.0 deployed"], template="second")


def edit_chart_with_same_version(trial: Trial) -> None:
    """The provider notices such an edit only if its plans render the manifest."""
    namespace = prepare(trial)
    trial.edit("release.tf", "manifest = false", "manifest = true")
    trial.apply()
    edit_template(trial)
    trial.apply()
    expect_release(namespace, ["0.1.0 superseded", "0.1.0 deployed"], template="second")


def change_config_map_type(trial: Trial) -> None:
    """The first apply may find the name taken. The deployment refers to the name, and does not change."""
    namespace = trial.start_kubernetes()
    trial.add("deployment.tf")
    trial.apply()
    trial.edit("deployment.tf", "kubernetes_config_map", "kubernetes_config_map_v1")
    trial.apply_twice()
    expect(namespace.config_maps(), {"settings": {"tier": "small"}}, "the config maps")
    expect(namespace.deployments()["shop"]["generation"], 1, "the deployment's generation")
    trial.plan(has_changes=False)


SCENARIOS = [
    install_upgrade_and_destroy,
    correct_failed_install,
    correct_failed_upgrade,
    edit_chart_with_new_version,
    edit_chart_with_same_version,
    change_config_map_type,
]
