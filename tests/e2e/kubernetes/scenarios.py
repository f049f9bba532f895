"""The scenarios, in the order in which they run. Each starts and ends with a healthy release."""

import itertools
import json
import os
import shutil
import ssl
import subprocess
import time
from pathlib import Path

from container import give_to_group
from control_plane import Object
from kubelet import PODS, service_endpoints
from release import CHART, HELM, KUBECTL, MEMBERS, Release, guide
from support import eventually, refused, run
from users import namespaces_can_have_unix_users

# Long enough for every member to connect to the addresses of outdated DNS records.
STALE_DNS_SECONDS = 15
# The time that members get to find a restarted member's new address, before the next one stops.
RESTART_PAUSE_SECONDS = 10
# Twice the time after which a failing liveness probe restarts a container.
OUTAGE_SECONDS = 120

FILE_STACK = """
heat_template_version: 2021-04-16
resources:
  file:
    type: Anneal::File
    placement: {host: anneal-0}
    properties: {path: /var/lib/anneal/file, content: kept, mode: '0600'}
"""
COMMAND_CONFIGURATION = """
resource "terraform_data" "check" {
  provisioner "local-exec" {
    command = "touch $HOME/a $TMPDIR/a && ! touch /etc/a && test $(id -u)-$CLOUD_KEY-$REGION = 7400-hush-north"
  }
}
"""


def bad_values_are_refused(_: Release) -> None:
    valid = ("--set", "image=anneal:test,tlsSecret=tls")
    run("helm", "lint", "--strict", CHART, *valid)
    refused("image", "helm", "template", CHART, "--set", "tlsSecret=tls")
    refused("tlsSecret", "helm", "template", CHART, "--set", "image=anneal:test")
    refused("52 characters", "helm", "template", "a" * 53, CHART, *valid)
    for value in (
        "replicas=5",
        "storage.size=big",
        "storage.sise=1Gi",
        "resources.limits.memory=1GB",
        "env.ANNEAL_JOIN=a:1",
        "env.N=1",
        "namespaceUsers=yes",
        "serviceAccount.nmae=cloud",
        "podLabels.enabled=true",
        r"podLabels.app\.kubernetes\.io/name=other",
    ):
        refused(value.split("=")[0].split(".")[-1], "helm", "template", CHART, *valid, "--set", value)
    others = (
        "imagePullSecrets={pull},storage.className=fast,spreadAcross=,"
        "nodeSelector.disk=ssd,tolerations[0].operator=Exists"
    )
    manifests = run(*HELM, "template", "other", CHART, *valid, "--set", others)
    run(*KUBECTL, "apply", "--dry-run=server", "--warnings-as-errors", "-f", "-", stdin=manifests)
    # The namespace does enforce the profile that admitted the members.
    refused("violates PodSecurity", *KUBECTL, "run", "root", "--image=anneal:test")


def pods_can_have_a_workload_identity(_: Release) -> None:
    template = (*HELM, "template", "other", CHART, "--set", "image=anneal:test,tlsSecret=tls", "--set")

    def admitted(values: str) -> tuple[Object, Object | None]:
        """Returns the pods' template and the chart's service account, as the API server would store them."""
        stored = run(*KUBECTL, "apply", "--dry-run=server", "-o", "json", "-f", "-", stdin=run(*template, values))
        objects = {item["kind"]: item for item in json.loads(stored)["items"]}
        return objects["StatefulSet"]["spec"]["template"], objects.get("ServiceAccount")

    pod, account = admitted("")
    assert not account and "serviceAccountName" not in pod["spec"] and "annotations" not in pod["metadata"]
    pod, account = admitted("serviceAccount.name=existing")
    assert not account and pod["spec"]["serviceAccountName"] == "existing"
    pod, account = admitted(
        "serviceAccount.create=true,serviceAccount.annotations.role=reader,podAnnotations.a=b,podLabels.c=d"
    )
    assert account and account["metadata"]["annotations"]["role"] == "reader"
    assert pod["spec"]["serviceAccountName"] == account["metadata"]["name"] == "other"
    assert (pod["metadata"]["annotations"], pod["metadata"]["labels"]["c"]) == ({"a": "b"}, "d")
    refused("serviceAccount.create", *template, "serviceAccount.annotations.role=reader")


def cluster_forms_in_every_order(release: Release) -> None:
    for order in itertools.permutations(MEMBERS):
        release.uninstall()
        run(*KUBECTL, "delete", "pvc", "--all")
        release.cluster_id = ""
        release.kubelet.held.update(MEMBERS)
        release.install()
        for name in order[:2]:
            release.resume(name)
            release.until_logged(name, f"{order[2]}.anneal-members.infra.svc:7400 did not answer")
        assert not service_endpoints(release.api)
        release.resume(order[2])
        release.until_healthy()
        assert len({pod["spec"]["nodeName"] for pod in release.api.request(PODS)["items"]}) == len(MEMBERS)


def stack_survives_rolling_upgrade(release: Release) -> None:
    Path("file.yaml").write_text(FILE_STACK)
    run("anneal", "apply", "file.yaml", "--yes")
    run(*KUBECTL, "create", "secret", "generic", "cloud", "--from-literal=CLOUD_KEY=hush")
    chart = Path(CHART, "Chart.yaml")
    chart.write_text(chart.read_text().replace("ersion: 0.", "ersion: 1."))
    os.environ["IMAGE"] = "anneal:next"
    before = release.addresses()
    old_pods = dict(release.kubelet.pods)
    check, upgrade, wait = guide("Upgrade or uninstall")
    release.follow([check, upgrade + " --set credentialsSecret=cloud,env.REGION=north"])
    rollout = subprocess.Popen(["bash", "-c", wait], stdout=subprocess.DEVNULL)
    while rollout.poll() is None:
        assert len(service_endpoints(release.api)) >= len(MEMBERS) - 1
        release.write()
        time.sleep(1)
    assert rollout.returncode == 0
    release.until_healthy()
    assert not set(before.values()) & set(release.addresses().values())
    for earlier, later in itertools.pairwise(reversed(MEMBERS)):
        pause = old_pods[later].deleted_at - release.kubelet.pods[earlier].started_at
        assert pause >= RESTART_PAUSE_SECONDS, f"{later} was stopped {pause:.0f} s after {earlier} had started"
    assert release.kubelet.pods["anneal-0"].container.execute("stat", "-c", "%a", "file") == "600\n"
    Path("check").mkdir()
    Path("check/main.tf").write_text(COMMAND_CONFIGURATION)
    run("anneal", "apply", "check", "--yes")


def members_stay_ready_under_load(release: Release) -> None:
    Path("load").mkdir()
    Path("load/main.tf").write_text('resource "terraform_data" "load" { count = 10000 }')
    command = "anneal apply load --yes && anneal destroy load --yes"
    load = subprocess.Popen(["bash", "-c", command], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    while load.poll() is None:
        assert len(service_endpoints(release.api)) == len(MEMBERS)
        time.sleep(1)
    assert load.returncode == 0


def renewed_secrets_are_reloaded(release: Release) -> None:
    commands = guide("Install")
    (issue,) = (command for command in commands if "tls member" in command)
    Path("encryption.key").write_text(run("openssl", "rand", "-hex", "32") + Path("encryption.key").read_text())
    updates = [
        f"{command} --dry-run=client -o yaml | kubectl replace -f -"
        for command in commands
        if "create secret" in command
    ]
    release.follow([f"{issue} --renew", *updates])
    renewed = ssl.PEM_cert_to_DER_cert(Path("tls/anneal.infra.svc.crt").read_text())
    for name, pod in release.kubelet.pods.items():
        pod.container.refresh_secrets()
        address = (pod.container.address, 7400)
        eventually(
            "the certificate is new",
            lambda address=address: ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate(address)) == renewed,
        )
        release.until_logged(name, "new encryption key")


def leader_returns_with_new_address(release: Release) -> None:
    (leader,) = (name for name, member_id in release.member_ids().items() if member_id == release.status()["leader"])
    release.freeze_dns()
    release.crash(leader)
    release.resume(leader)
    time.sleep(STALE_DNS_SECONDS)
    release.write()
    release.api.override_dns({})
    release.until_healthy()


def all_return_with_new_addresses(release: Release) -> None:
    release.freeze_dns()
    release.crash(*MEMBERS)
    release.resume(*MEMBERS)
    time.sleep(STALE_DNS_SECONDS)
    release.api.override_dns({})
    release.until_healthy()


def all_return_with_swapped_addresses(release: Release) -> None:
    before = release.addresses()
    release.freeze_dns()
    release.crash(*MEMBERS)
    release.kubelet.addresses = {name: before[MEMBERS[index - 1]] for index, name in enumerate(MEMBERS)}
    release.resume(*MEMBERS)
    time.sleep(STALE_DNS_SECONDS)
    release.api.override_dns({})
    release.until_healthy()


def disruption_budget_protects_the_quorum(release: Release) -> None:
    def evict(name: str) -> tuple[tuple[str, ...], str]:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        return ("kubectl", "create", "--raw", f"{PODS}/{name}/eviction", "-f", "-"), json.dumps(eviction)

    release.kubelet.held.add("anneal-1")
    command, eviction = evict("anneal-1")
    eventually("the first eviction is accepted", lambda: run(*command, stdin=eviction))
    release.until_ready("anneal-0", "anneal-2")
    command, eviction = evict("anneal-2")
    refused("disruption budget", *command, stdin=eviction)
    release.resume("anneal-1")
    release.until_healthy()


def lost_volume_never_starts_second_cluster(release: Release) -> None:
    """Also shows that the probes restart neither a waiting member nor a member without a quorum."""
    old_ids = release.member_ids()
    commands = guide("Replace a lost volume")
    release.crash("anneal-1", "anneal-2")
    release.follow(commands[:2])
    release.until_logged("anneal-0", "waiting for a cluster")
    time.sleep(STALE_DNS_SECONDS)
    release.resume("anneal-1")
    release.until_logged("anneal-0", "with no leader")
    time.sleep(OUTAGE_SECONDS)
    release.until_ready()
    release.resume("anneal-2")
    release.until_logged("anneal-0", "anneal cluster remove")
    release.until_ready("anneal-1", "anneal-2")
    release.follow(commands[2:])
    release.until_healthy()
    assert release.member_ids()["anneal-0"] not in old_ids.values()


def leader_with_lost_volume_is_replaced(release: Release) -> None:
    run("anneal", "cluster", "transfer-leader", str(release.member_ids()["anneal-0"]))
    Path("file.yaml").write_text(FILE_STACK)
    run("anneal", "apply", "file.yaml", "--yes")
    release.kubelet.pods["anneal-0"].crash()
    release.follow(guide("Replace a lost volume"))
    release.until_healthy()
    run("anneal", "apply", "file.yaml", "--yes")
    eventually(
        "the file is recreated", lambda: release.kubelet.pods["anneal-0"].container.execute("cat", "file") == "kept"
    )


def uninstall_keeps_the_volumes(release: Release) -> None:
    volumes = [pod.container.volumes["data"] for pod in release.kubelet.pods.values()]
    release.uninstall()
    # Some storage drivers ignore `fsGroupChangePolicy`.
    for volume in volumes:
        give_to_group(volume, 7400)
    release.install()
    release.until_healthy()


def cluster_recovers_from_one_volume(release: Release) -> None:
    Path("file.yaml").write_text(FILE_STACK)
    run("anneal", "apply", "file.yaml", "--yes")
    release.crash("anneal-0", "anneal-1")
    for volume in (release.api.directory / "volumes").iterdir():
        if volume != release.kubelet.pods["anneal-2"].container.volumes["data"]:
            shutil.rmtree(volume)
    release.resume("anneal-0", "anneal-1")
    release.until_logged("anneal-0", "with no leader")
    release.follow(guide("Recover from quorum loss"))
    previous, release.cluster_id = release.cluster_id, ""
    release.until_healthy()
    assert release.cluster_id.startswith(f"{previous}.")
    run("anneal", "stack", "show", "file")
    run("anneal", "cluster", "resume", "--yes")
    # Scaling by hand has not taken the field `replicas` from Helm.
    release.follow(guide("Upgrade or uninstall"))
    release.until_healthy()


SCENARIOS = [
    bad_values_are_refused,
    pods_can_have_a_workload_identity,
    cluster_forms_in_every_order,
    stack_survives_rolling_upgrade,
    members_stay_ready_under_load,
    renewed_secrets_are_reloaded,
    leader_returns_with_new_address,
    all_return_with_new_addresses,
    all_return_with_swapped_addresses,
    disruption_budget_protects_the_quorum,
    lost_volume_never_starts_second_cluster,
    leader_with_lost_volume_is_replaced,
    uninstall_keeps_the_volumes,
    cluster_recovers_from_one_volume,
    namespaces_can_have_unix_users,
]
