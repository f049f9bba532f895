"""Operates the Helm release that the guide installs."""

import json
import os
import re
import shlex
import time

from control_plane import Object
from kubelet import NAMESPACE, Kubelet, service_endpoints
from support import REPOSITORY, eventually, run

CHART = "packaging/helm/anneal"
MEMBERS = ("anneal-0", "anneal-1", "anneal-2")
KUBECTL = ("kubectl", "-n", NAMESPACE)
HELM = ("helm", "-n", NAMESPACE)


def guide(heading: str) -> list[str]:
    """Returns the commands of a section of the guide."""
    page = (REPOSITORY / "docs/guides/kubernetes.md").read_text()
    section = page.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    (block,) = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)
    return block.replace("\\\n", "").splitlines()


class Release:
    def __init__(self, kubelet: Kubelet) -> None:
        self.kubelet, self.api = kubelet, kubelet.api
        self.cluster_id = ""

    def follow(self, commands: list[str]) -> None:
        """Runs commands of the guide in order."""
        for command in commands:
            words = shlex.split(command, comments=True)
            if words[0] == "export":
                os.environ.update(word.split("=", 1) for word in words[1:])
            elif words[:4] == [*KUBECTL, "exec"]:
                self.kubelet.pods[words[4]].container.execute(*words[6:])
            else:
                run("bash", "-c", command)

    def install(self) -> None:
        self.follow(guide("Install")[-1:])

    def uninstall(self) -> None:
        run(*HELM, "uninstall", "anneal")
        eventually("the pods are gone", lambda: not run(*KUBECTL, "get", "pods", "-o", "name"))

    def until_ready(self, *names: str) -> None:
        """Waits until exactly these pods receive clients."""
        eventually(
            f"exactly {names} are ready",
            lambda: self.kubelet.failures or set(service_endpoints(self.api)) == set(names),
        )
        assert not self.kubelet.failures, self.kubelet.failures

    def until_started(self, name: str) -> None:
        eventually(
            f"{name} passes its startup probe",
            lambda: name in self.kubelet.pods and self.kubelet.pods[name].startup.passes,
        )

    def until_logged(self, name: str, text: str) -> None:
        eventually(f"{name} logs {text!r}", lambda: name in self.kubelet.pods and text in self.log(name))

    def log(self, name: str) -> str:
        return self.kubelet.pods[name].container.log.read_text()

    def status(self, name: str = "anneal-0") -> Object:
        return json.loads(self.kubelet.pods[name].container.execute("anneal", "cluster", "status", "-o", "json"))

    def member_ids(self) -> dict[str, int]:
        return {member["address"].split(".")[0]: member["id"] for member in self.status()["releases"]}

    def until_healthy(self) -> None:
        """Waits until each member reaches all three as voters of the same cluster, and then makes a change."""
        self.until_ready(*MEMBERS)
        for name in MEMBERS:

            def is_healthy(name: str = name) -> bool:
                status = self.status(name)
                return status["voters"] == len(MEMBERS) and [member["reachable"] for member in status["releases"]] == [
                    True
                ] * len(MEMBERS)

            eventually(f"{name} reaches three voters", is_healthy)
            found = self.status(name)["cluster_id"]
            self.cluster_id = self.cluster_id or found
            assert found == self.cluster_id, f"{name} is in cluster {found} instead of {self.cluster_id}"
        self.write()

    def write(self) -> None:
        run("anneal", "token", "create", f"token-{time.monotonic_ns()}", "--role", "viewer")

    def crash(self, *names: str) -> None:
        """Cuts off and deletes the pods. Their replacements stay pending until `resume`."""
        self.kubelet.held.update(names)
        for name in names:
            self.kubelet.pods[name].crash()
        # kubectl waits for each name to disappear, and may miss that before a replacement takes the name.
        run(*KUBECTL, "delete", "pod", "--wait=false", *names)
        eventually(f"{names} have stopped", lambda: self.kubelet.pods.keys().isdisjoint(names))

    def resume(self, *names: str) -> None:
        self.kubelet.held.difference_update(names)
        for name in names:
            self.until_started(name)

    def addresses(self) -> dict[str, str]:
        return {name: pod.container.address for name, pod in self.kubelet.pods.items()}

    def freeze_dns(self) -> None:
        domain = f"anneal-members.{NAMESPACE}.svc.cluster.local"
        self.api.override_dns({f"{name}.{domain}": address for name, address in self.addresses().items()})
