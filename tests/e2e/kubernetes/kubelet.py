"""Takes the place of the kubelet and of `kubectl port-forward`, which need a container runtime."""

import contextlib
import http.client
import itertools
import math
import signal
import socket
import ssl
import subprocess
import threading
import time
import urllib.error
from pathlib import Path

from container import Container
from control_plane import ControlPlane, Object

NAMESPACE = "infra"
PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"
POLL_SECONDS = 0.5

# Like the kubelet, probes verify no certificate.
UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
UNVERIFIED.check_hostname = False
UNVERIFIED.verify_mode = ssl.CERT_NONE


class Probe:
    """A probe of a container, which passes from its first success until it reaches its failure threshold."""

    def __init__(self, container: Container, kind: str) -> None:
        self.container, self.spec = container, container.spec.get(kind)
        self.passes = self.spec is None
        self.has_failed = False
        self.failures = 0
        self.due = 0.0

    def run_if_due(self) -> None:
        if self.spec is None or time.monotonic() < self.due:
            return
        self.due = time.monotonic() + self.spec["periodSeconds"]
        self.failures = 0 if self.succeeds(self.spec) else self.failures + 1
        self.has_failed = self.failures >= self.spec["failureThreshold"]
        self.passes = self.failures == 0 or (self.passes and not self.has_failed)

    def succeeds(self, spec: Object) -> bool:
        get = spec["httpGet"]
        assert get["scheme"] == "HTTPS"
        (port,) = (port["containerPort"] for port in self.container.spec["ports"] if port["name"] == get["port"])
        connection = http.client.HTTPSConnection(
            self.container.address, port, timeout=spec["timeoutSeconds"], context=UNVERIFIED
        )
        try:
            connection.request("GET", get["path"])
            return connection.getresponse().status == http.client.OK
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()


class Pod(threading.Thread):
    """Runs and probes a container until its pod is deleted. A container that would be restarted is a failure."""

    def __init__(self, kubelet: "Kubelet", container: Container) -> None:
        super().__init__(daemon=True, name=container.metadata["name"])
        self.kubelet, self.container = kubelet, container
        self.startup, self.liveness, self.readiness = (
            Probe(container, f"{kind}Probe") for kind in ("startup", "liveness", "readiness")
        )
        self.deleted = threading.Event()
        self.grace_seconds = 0
        self.has_crashed = False
        self.started_at = time.monotonic()
        self.deleted_at = math.inf
        container.start()

    def report(self, *, is_ready: bool) -> None:
        address = self.container.address
        since = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        conditions = [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": since}]
        status = {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}], "conditions": conditions}
        self.kubelet.api.request(f"{PODS}/{self.name}/status", "PATCH", {"status": status})

    def run(self) -> None:
        reported = None
        while not self.deleted.wait(POLL_SECONDS):
            for probe in (self.liveness, self.readiness) if self.startup.passes else (self.startup,):
                probe.run_if_due()
            has_stopped = (
                self.container.process.poll() is not None or self.startup.has_failed or self.liveness.has_failed
            )
            if has_stopped and not self.has_crashed:
                self.kubelet.failures.add(f"{self.name} exited or failed a probe; see {self.container.log}")
            is_ready = self.readiness.passes and not has_stopped
            if is_ready != reported:
                self.report(is_ready=is_ready)
                reported = is_ready
        self.deleted_at = time.monotonic()
        self.terminate()

    def terminate(self) -> None:
        container = self.container
        container.signal(signal.SIGTERM)
        with contextlib.suppress(subprocess.TimeoutExpired):
            container.process.wait(self.grace_seconds)
        is_member = "command" not in container.spec
        if is_member and container.process.poll() != 0 and not self.has_crashed:
            self.kubelet.failures.add(f"{self.name} did not stop cleanly; see {container.log}")
        # As process 1, `sleep` ignores the signal.
        if container.process.poll() is None and self.grace_seconds > 1:
            self.kubelet.failures.add(f"the deletion of {self.name} waited for {self.grace_seconds} s")
        container.signal(signal.SIGKILL)
        container.process.wait()
        container.disconnect()

    def crash(self) -> None:
        """Fails like a node: the peers' connections are not closed."""
        self.has_crashed = True
        self.container.disconnect()
        self.container.signal(signal.SIGKILL)


class Kubelet(threading.Thread):
    """Runs the scheduled pods of all nodes. Every pod gets an unused address, unless `addresses` has one for it."""

    def __init__(self, api: ControlPlane, binary: Path) -> None:
        super().__init__(daemon=True)
        self.api, self.binary = api, binary
        self.pods: dict[str, Pod] = {}
        # Pods that stay pending, as if their image were being pulled.
        self.held: set[str] = set()
        self.addresses: dict[str, str] = {}
        self.unused = (f"10.244.1.{number}" for number in itertools.count(1))
        self.failures: set[str] = set()
        threading.excepthook = lambda failure: self.failures.add(f"{failure.thread}: {failure.exc_value!r}")

    def run(self) -> None:
        while True:
            for pod in self.api.request(PODS)["items"]:
                # A pod's claim may not exist yet.
                with contextlib.suppress(urllib.error.HTTPError):
                    self.reconcile(pod)
            time.sleep(POLL_SECONDS)

    def reconcile(self, pod: Object) -> None:
        name = pod["metadata"]["name"]
        running = self.pods.get(name)
        if "deletionTimestamp" in pod["metadata"]:
            if running and running.is_alive():
                running.grace_seconds = pod["metadata"]["deletionGracePeriodSeconds"]
                running.deleted.set()
            else:
                self.pods.pop(name, None)
                options = {"gracePeriodSeconds": 0, "preconditions": {"uid": pod["metadata"]["uid"]}}
                self.api.request(f"{PODS}/{name}", "DELETE", options)
        elif not running and "nodeName" in pod["spec"] and name not in self.held:
            address = self.addresses.pop(name, None) or next(self.unused)
            started = Pod(self, Container(self.api, pod, self.binary, address))
            started.start()
            self.pods[name] = started


def service_endpoints(api: ControlPlane) -> dict[str, str]:
    """Returns the name and address of each pod to which the clients' Service leads."""
    slices = api.request(
        f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices?labelSelector=kubernetes.io/service-name=anneal"
    )
    endpoints = (endpoint for item in slices["items"] for endpoint in item.get("endpoints") or [])
    return {
        endpoint["targetRef"]["name"]: endpoint["addresses"][0]
        for endpoint in endpoints
        if endpoint["conditions"]["ready"]
    }


def forward_port(api: ControlPlane) -> None:
    """Forwards each connection to 127.0.0.1:7400 to an endpoint of the Service."""

    def copy(source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def forward(client: socket.socket) -> None:
        with client, contextlib.suppress(OSError, StopIteration):
            address = next(iter(service_endpoints(api).values()))
            with socket.create_connection((address, 7400)) as member:
                threading.Thread(target=copy, args=(client, member), daemon=True).start()
                copy(member, client)

    with socket.create_server(("127.0.0.1", 7400)) as server:
        while True:
            threading.Thread(target=forward, args=(server.accept()[0],), daemon=True).start()
