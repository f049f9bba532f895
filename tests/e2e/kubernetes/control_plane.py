"""Starts etcd, the API server, the controllers, the scheduler and CoreDNS in the current network namespace."""

import json
import os
import secrets
import ssl
import subprocess
import urllib.request
from pathlib import Path
from typing import Any

from support import eventually, run

# The address of the pods' router and DNS server.
GATEWAY = "10.244.0.1"
CONTROLLERS = "statefulset,endpoint,endpointslice,disruption,serviceaccount,pvc-protection,garbagecollector"

Object = dict[str, Any]


class ApiServer:
    """An API server on loopback, with its etcd. The caller must end both processes."""

    def __init__(self, directory: Path, port: int) -> None:
        self.directory = directory
        self.port = port
        self.url = f"https://127.0.0.1:{port}"
        self.token = secrets.token_hex(16)
        self.certificate = directory / "api.crt"
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def spawn(self, program: str, *arguments: str) -> None:
        with (self.directory / f"{program}.log").open("a") as log:
            process = subprocess.Popen([program, *arguments], cwd=self.directory, stdout=log, stderr=log)
        self.processes[program] = process

    def request(self, path: str, method: str = "GET", body: Object | None = None) -> Object:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, headers, method=method)
        with urllib.request.urlopen(request, context=self.trust, timeout=60) as response:
            return json.load(response)

    def start_api_server(self, etcd: str, etcd_peer: str, *flags: str) -> None:
        """Starts etcd at the two addresses, and the API server with further `flags`."""
        files = ["-keyout", self.directory / "api.key", "-out", self.certificate]
        subject = ["-subj", "/CN=api", "-addext", "subjectAltName=IP:127.0.0.1"]
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *subject, *files)
        self.trust = ssl.create_default_context(cafile=self.certificate)
        (self.directory / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        self.spawn(
            "etcd",
            f"--listen-client-urls=http://{etcd}",
            f"--advertise-client-urls=http://{etcd}",
            f"--listen-peer-urls=http://{etcd_peer}",
        )
        self.spawn(
            "kube-apiserver",
            f"--etcd-servers=http://{etcd}",
            "--bind-address=127.0.0.1",
            f"--secure-port={self.port}",
            "--service-cluster-ip-range=10.96.0.0/24",
            "--token-auth-file=tokens",
            "--tls-cert-file=api.crt",
            "--tls-private-key-file=api.key",
            "--service-account-issuer=test",
            "--service-account-key-file=api.key",
            "--service-account-signing-key-file=api.key",
            *flags,
        )
        eventually("the API server is ready", lambda: self.request("/api/v1/namespaces/default"))


class ControlPlane(ApiServer):
    """A Kubernetes cluster whose three nodes have no kubelet."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory, 6443)
        self.config = directory / "kubeconfig"
        self.hosts = directory / "hosts"
        self.start_network()
        flags = [f"--advertise-address={GATEWAY}", "--disable-admission-plugins=TaintNodesByCondition"]
        self.start_api_server("127.0.0.1:2379", "127.0.0.1:2380", *flags)
        self.write_config()
        self.start_controllers()
        self.start_dns()

    def start_network(self) -> None:
        run("mount", "-t", "tmpfs", "run", "/run")
        run("ip", "link", "set", "lo", "up")
        run("ip", "address", "add", GATEWAY, "dev", "lo")
        # Packets for an address without a pod vanish, without an error for the sender.
        run("ip", "route", "add", "blackhole", "10.244.0.0/16")
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")

    def write_config(self) -> None:
        os.environ["KUBECONFIG"] = str(self.config)
        cluster = [f"--server={self.url}", f"--certificate-authority={self.certificate}"]
        run("kubectl", "config", "set-cluster", "test", *cluster)
        run("kubectl", "config", "set-credentials", "test", f"--token={self.token}")
        run("kubectl", "config", "set-context", "test", "--cluster=test", "--user=test")
        run("kubectl", "config", "use-context", "test")

    def start_controllers(self) -> None:
        for name in ("a", "b", "c"):
            node = {
                "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}},
                # One node could hold all pods, so only their anti-affinity spreads them.
                "status": {
                    "capacity": {
                        "cpu": "640" if name == "a" else "1",
                        "memory": "640Gi" if name == "a" else "3Gi",
                        "pods": "9",
                    }
                },
            }
            self.request("/api/v1/nodes", "POST", node)
        common = ["--leader-elect=false", "--secure-port=0"]
        self.spawn("kube-controller-manager", *common, f"--kubeconfig={self.config}", f"--controllers={CONTROLLERS}")
        scheduler = {
            "apiVersion": "kubescheduler.config.k8s.io/v1",
            "kind": "KubeSchedulerConfiguration",
            "clientConnection": {"kubeconfig": str(self.config)},
            # No storage driver binds the claims.
            "profiles": [
                {"plugins": {"multiPoint": {"disabled": [{"name": "VolumeBinding"}, {"name": "VolumeZone"}]}}}
            ],
        }
        (self.directory / "scheduler.json").write_text(json.dumps(scheduler))
        self.spawn("kube-scheduler", *common, "--config=scheduler.json")

    def start_dns(self) -> None:
        self.override_dns({})
        (self.directory / "Corefile").write_text(f""". {{
            bind {GATEWAY}
            hosts {self.hosts} {{
                reload 1s
                fallthrough
            }}
            kubernetes cluster.local {{
                kubeconfig {self.config} test
            }}
        }}""")
        self.spawn("coredns")

    def override_dns(self, addresses: dict[str, str]) -> None:
        """Answers with these addresses instead of the current ones, as an outdated cache would."""
        self.hosts.write_text("".join(f"{address} {name}\n" for name, address in addresses.items()))
