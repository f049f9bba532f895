"""A Kubernetes API server, in which each run of a scenario has its own namespace."""

import base64
import contextlib
import gzip
import itertools
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from control_plane import ApiServer, Object
from daemon import daemon
from support import eventually
from wrappers.lab import free_address

RELEASE_TYPE = "helm.sh/release.v1"


class Cluster(ApiServer):
    """An API server without controllers or nodes. The caller must end its processes."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        super().__init__(directory, int(free_address().split(":")[1]))
        self.serials = itertools.count()
        flags = ["--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"]
        self.start_api_server(free_address(), free_address(), *flags)

    def deletion_controllers(self, directory: Path) -> contextlib.AbstractContextManager[None]:
        """Runs the controllers without which a namespace or a workload would never finish its deletion."""
        directory.mkdir()
        config = {
            "clusters": [
                {"name": "it", "cluster": {"server": self.url, "certificate-authority": str(self.certificate)}}
            ],
            "users": [{"name": "it", "user": {"token": self.token}}],
            "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
            "current-context": "it",
        }
        (directory / "kubeconfig").write_text(json.dumps(config))
        flags = ["--kubeconfig=kubeconfig", "--controllers=namespace,garbagecollector", "--leader-elect=false"]
        return daemon(["kube-controller-manager", *flags, "--secure-port=0"], directory, lambda: True)

    def uids(self, api_version: str, kind: str) -> dict[str, str]:
        """Returns the UID of each object of a kind in the whole cluster, by name."""
        group = "/api/v1" if api_version == "v1" else f"/apis/{api_version}"
        plural = next(it["name"] for it in self.request(group)["resources"] if it["kind"] == kind)
        return {it["metadata"]["name"]: it["metadata"]["uid"] for it in self.request(f"{group}/{plural}")["items"]}

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """Kills the API server, and restarts the server when the block ends."""
        process = self.processes["kube-apiserver"]
        process.kill()
        process.wait()
        try:
            yield
        finally:
            assert isinstance(process.args, list)
            self.spawn(*process.args)
            eventually("the API server is back", lambda: self.request("/api/v1/namespaces/default"))


def decode_release(secret: Object) -> Object:
    """Helm compresses and encodes its record, and Kubernetes encodes the result again."""
    return dict(json.loads(gzip.decompress(base64.b64decode(base64.b64decode(secret["data"]["release"])))))


class Namespace:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.name = f"trial-{next(cluster.serials)}"
        self.path = f"/api/v1/namespaces/{self.name}"
        cluster.request("/api/v1/namespaces", "POST", {"metadata": {"name": self.name}})

    def config_maps(self) -> dict[str, Object]:
        items = self.cluster.request(f"{self.path}/configmaps")["items"]
        return {it["metadata"]["name"]: it.get("data", {}) for it in items}

    def deployments(self) -> dict[str, Object]:
        items = self.cluster.request(f"/apis/apps/v1/namespaces/{self.name}/deployments")["items"]
        # The generation shows needless updates.
        return {it["metadata"]["name"]: {"generation": it["metadata"]["generation"], **it["spec"]} for it in items}

    def releases(self) -> list[Object]:
        """Returns Helm's record of each revision, oldest first."""
        secrets = self.cluster.request(f"{self.path}/secrets")["items"]
        records = [decode_release(it) for it in secrets if it["type"] == RELEASE_TYPE]
        return sorted(records, key=lambda record: record["version"])

    def history(self) -> list[str]:
        """Returns the chart version and the status of each revision."""
        return [f"{it['chart']['metadata']['version']} {it['info']['status']}" for it in self.releases()]

    def empty(self) -> None:
        """Deletes the chart's objects and Helm's records, as `helm uninstall` would."""
        for kind in ("configmaps", "secrets"):
            self.cluster.request(f"{self.path}/{kind}", "DELETE")

    def state(self) -> dict[str, Any]:
        revisions = {
            f"{it['name']} {it['version']}": {"values": it.get("config"), "manifest": it["manifest"]}
            for it in self.releases()
        }
        return {
            "config_maps": self.config_maps(),
            "deployments": self.deployments(),
            "history": self.history(),
            "revisions": revisions,
        }
