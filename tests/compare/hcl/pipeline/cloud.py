"""The cloud: a real Kubernetes API server, in which a namespace stands for an account."""

import base64
import contextlib
import copy
import itertools
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from urllib.error import HTTPError

from control_plane import ApiServer, Object
from wrappers.lab import free_address, wait_until

RBAC = "/apis/rbac.authorization.k8s.io/v1"
# The groups of the kinds that jobs manage.
KINDS = {"configmaps": "/api/v1", "secrets": "/api/v1", "deployments": "/apis/apps/v1"}
ROLES = {"reader": ["get", "list", "watch"], "writer": ["*"]}
ROLLOUT_POLL_SECONDS = 0.3


@dataclass
class Login:
    """A service account that exists for a single job."""

    account: str
    name: str
    token: str


class Cloud(ApiServer):
    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        super().__init__(directory, int(free_address().split(":")[1]))
        flags = ["--authorization-mode=RBAC", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"]
        self.start_api_server(free_address(), free_address(), *flags)
        self.serials = itertools.count()
        self.holds_rollouts = False
        for name, verbs in ROLES.items():
            rule = {"apiGroups": ["", "apps"], "resources": list(KINDS), "verbs": verbs}
            self.request(f"{RBAC}/clusterroles", "POST", {"metadata": {"name": name}, "rules": [rule]})

    def path(self, account: str, kind: str, name: str = "") -> str:
        return f"{KINDS.get(kind, '/api/v1')}/namespaces/{account}/{kind}/{name}".rstrip("/")

    def add_account(self, account: str) -> None:
        self.request("/api/v1/namespaces", "POST", {"metadata": {"name": account}})

    def log_in(self, account: str, role: str) -> Login:
        name = f"job-{next(self.serials)}"
        self.request(self.path(account, "serviceaccounts"), "POST", {"metadata": {"name": name}})
        binding = {
            "metadata": {"name": name},
            "roleRef": {"kind": "ClusterRole", "name": role},
            "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": account}],
        }
        self.request(f"{RBAC}/namespaces/{account}/rolebindings", "POST", binding)
        reply = self.request(self.path(account, "serviceaccounts", f"{name}/token"), "POST", {"spec": {}})
        login = Login(account, name, reply["status"]["token"])
        wait_until(lambda: self.accepts(login), "the new token to work")
        return login

    def revoke(self, login: Login) -> None:
        """Also deletes the binding, because the server caches a successful authentication for ten seconds."""
        if self.accepts(login):
            self.request(self.path(login.account, "serviceaccounts", login.name), "DELETE")
            self.request(f"{RBAC}/namespaces/{login.account}/rolebindings/{login.name}", "DELETE")
            wait_until(lambda: not self.accepts(login), "the revoked token to fail")

    def accepts(self, login: Login) -> bool:
        client = copy.copy(self)
        client.token = login.token
        try:
            client.request(self.path(login.account, "configmaps"))
        except HTTPError as error:
            if error.code not in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
                raise
            return False
        return True

    def kubeconfig(self, login: Login) -> Object:
        authority = base64.b64encode(self.certificate.read_bytes()).decode()
        return {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "ci", "cluster": {"server": self.url, "certificate-authority-data": authority}}],
            "users": [{"name": "ci", "user": {"token": login.token}}],
            "contexts": [{"name": "ci", "context": {"cluster": "ci", "user": "ci"}}],
            "current-context": "ci",
        }

    def objects(self, prefix: str) -> dict[str, Object]:
        """Returns the objects of the accounts whose names start with `prefix`."""
        return {
            f"{item['metadata']['namespace']}/{kind}/{item['metadata']['name']}": item
            for kind, group in KINDS.items()
            for item in self.request(f"{group}/{kind}")["items"]
            if item["metadata"]["namespace"].startswith(prefix)
        }

    def pending_rollouts(self) -> list[Object]:
        deployments = self.request("/apis/apps/v1/deployments")["items"]
        return [it for it in deployments if it["metadata"]["generation"] != it["status"].get("observedGeneration")]

    @contextlib.contextmanager
    def slow_rollouts(self) -> Iterator[None]:
        """Keeps the provider waiting in each call that changes a deployment, until the block ends."""
        wait_until(lambda: not self.pending_rollouts(), "the earlier rollouts")
        self.holds_rollouts = True
        try:
            yield
        finally:
            self.holds_rollouts = False

    @contextlib.contextmanager
    def controller(self) -> Iterator[None]:
        """Reports the rollout of each deployment as finished, except during `slow_rollouts`."""
        done = threading.Event()

        def finish_rollouts() -> None:
            while not done.wait(ROLLOUT_POLL_SECONDS):
                for deployment in self.pending_rollouts():
                    metadata, replicas = deployment["metadata"], deployment["spec"]["replicas"]
                    status = dict.fromkeys(
                        ("replicas", "updatedReplicas", "readyReplicas", "availableReplicas"), replicas
                    )
                    status["observedGeneration"] = metadata["generation"]
                    path = self.path(metadata["namespace"], "deployments", f"{metadata['name']}/status")
                    if not self.holds_rollouts:
                        self.request(path, "PATCH", {"status": status})

        thread = threading.Thread(target=finish_rollouts, daemon=True)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()
