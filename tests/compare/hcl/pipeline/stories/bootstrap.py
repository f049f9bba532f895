"""Objects whose kind or cluster does not exist when the plan is made."""

from cloud import RBAC
from team import Team
from wrappers.lab import expect, expect_text

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
WIDGET = "/apis/example.com/v1/namespaces/bootstrap/widgets/first"


def _let_jobs_manage_the_cluster(team: Team) -> None:
    binding = {
        "metadata": {"name": team.name},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "Group", "name": f"system:serviceaccounts:{team.name}"}],
    }
    team.cloud.request(f"{RBAC}/clusterrolebindings", "POST", binding)


def custom_resource_with_its_definition(team: Team) -> None:
    """Anneal needs one apply. OpenTofu cannot plan the object until a targeted apply has installed its kind."""
    _let_jobs_manage_the_cluster(team)
    with team.job() as job:
        if not team.side.members:
            plan = job.start("tofu plan")
            plan.finish(code=1)
            expect_text(plan.output(), "CRD may not be installed")
            job.run("tofu apply -auto-approve -target=kubernetes_manifest.definition")
        job.apply()
        expect(team.cloud.request(WIDGET)["size"], 3, "the widget's size")
        job.expect_no_changes()


def destroy_removes_the_resource_and_its_definition(team: Team) -> None:
    """The server deletes the objects of a kind before its definition disappears."""
    with team.job() as job:
        job.run("tofu destroy -auto-approve")
        job.read("tofu state list")
    expect(team.cloud.request(DEFINITIONS)["items"], [], "the definitions")


def cluster_and_its_contents_in_one_saved_plan(team: Team) -> None:
    with team.job("cluster") as job:
        # The provider must not have another source for these settings.
        job.env["TF_VAR_host"] = job.env.pop("KUBE_HOST")
        job.env["TF_VAR_authority"] = job.env.pop("KUBE_CLUSTER_CA_CERT_DATA")
        job.run(f"tofu apply {job.save_plan()}")
        job.expect_no_changes()
    expect(team.objects["bootstrap-system/configmaps/settings"]["data"], {"tier": "test"}, "the settings")
