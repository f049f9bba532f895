"""The loopback server that replaces every remote service during a comparison.

The server has three roles:

- It forwards AWS requests to moto and records the responses. Moto generates random ids, so
  replaying the recording lets Anneal see the data that OpenTofu saw, even in a later run. A
  test that changes objects turns the replay off, and can list the requests that may have written.
- It serves a module registry from a directory.
- It is the HTTP proxy of all child processes, and refuses every request for another host.
"""

import base64
import hashlib
import http.client
import io
import json
import os
import re
import shutil
import socket
import subprocess
import tarfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import TypedDict

from moto_gaps import RequestedSettings

MOTO_START_SECONDS = 120
REGISTRY_HOSTS = ("registry.opentofu.org", "registry.terraform.io")
REGISTRY_PATH = re.compile(r"/modules\.v1/([\w-]+/[\w-]+/[\w-]+)/(?:(\d[\w.-]*)/)?([\w.]+)")
READ_OPERATION = re.compile(r"(Describe|Get|List)\w+|(GET|HEAD) .*")
TRANSPORT_HEADERS = ("connection", "content-length", "date", "server", "transfer-encoding")


class Response(TypedDict):
    status: int
    headers: dict[str, str]
    body_base64: str


def response(status: int, body: bytes = b"", headers: dict[str, str] | None = None) -> Response:
    encoded = base64.b64encode(body).decode()
    return {"status": status, "headers": headers or {}, "body_base64": encoded}


class Moto:
    """A moto process that starts with the first request."""

    def __init__(self, program: str) -> None:
        self.program = program
        self.process: subprocess.Popen[bytes] | None = None
        self.port = 0
        self.request_count = 0
        self.latency_seconds = 0.0
        self.lock = threading.Lock()
        self.requested = RequestedSettings()

    def start(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as probe:
            self.port = probe.getsockname()[1]
        self.process = subprocess.Popen(
            [self.program, "-H", "127.0.0.1", "-p", str(self.port)],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            env={**os.environ, "MOTO_IAM_LOAD_MANAGED_POLICIES": "true"},
        )
        deadline = time.monotonic() + MOTO_START_SECONDS
        while self.process.poll() is None and time.monotonic() < deadline:
            with socket.socket() as client:
                if client.connect_ex(("127.0.0.1", self.port)) == 0:
                    return
            time.sleep(0.1)
        raise RuntimeError(f"{self.program} did not start")

    def request(self, method: str, path: str, body: bytes, headers: dict[str, str]) -> Response:
        time.sleep(self.latency_seconds)
        # Moto is not thread-safe: a listing fails if another request adds an object meanwhile.
        with self.lock:
            if self.process is None:
                self.start()
            self.request_count += 1
            connection = http.client.HTTPConnection("127.0.0.1", self.port)
            connection.request(method, path, body, headers)
            reply = connection.getresponse()
            content = reply.read()
            connection.close()
        copied = {k: v for k, v in reply.getheaders() if k.lower() not in TRANSPORT_HEADERS}
        if reply.status == 200:
            content = self.requested.complete(method, path, body, content)
        # Moto reports unimplemented operations as 500, which the AWS SDK retries for minutes.
        return response(min(reply.status, 499), content, copied)

    def stop(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()


class Services(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, moto: Moto, registry: Path | None) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.moto = moto
        self.registry = registry
        self.recording: dict[str, Response] = {}
        self.replays = True
        self.writes: list[str] = []
        self.refused_hosts: set[str] = set()

    def environment(self, directory: Path) -> dict[str, str]:
        """Returns the environment that directs a tool to this server. Writes into `directory`."""
        original = Path(os.environ.get("TF_CLI_CONFIG_FILE", Path.home() / ".tofurc"))
        settings = original.read_text() if original.is_file() else ""
        for host in REGISTRY_HOSTS:
            service = f'"modules.v1" = "{self.url}/modules.v1/"'
            settings += f'\nhost "{host}" {{\n  services = {{ {service} }}\n}}\n'
        (directory / "tofurc").write_text(settings)
        inherited = {k: v for k, v in os.environ.items() if not k.startswith("AWS_")}
        proxies = dict.fromkeys(("http_proxy", "https_proxy", "all_proxy"), self.url)
        proxies["no_proxy"] = "127.0.0.1"
        return {
            **inherited,
            **proxies,
            **{name.upper(): value for name, value in proxies.items()},
            "TF_CLI_CONFIG_FILE": str(directory / "tofurc"),
            "CHECKPOINT_DISABLE": "1",
            "AWS_ENDPOINT_URL": self.url,
            "AWS_ACCESS_KEY_ID": "testing",
            "AWS_SECRET_ACCESS_KEY": "testing",
            "AWS_REGION": "us-east-1",
            "AWS_MAX_ATTEMPTS": "1",
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        }

    def registry_response(self, module: str, version: str | None, operation: str) -> Response:
        if self.registry is None or not (self.registry / module / (version or "")).is_dir():
            return response(404)
        if version is None:
            versions = [{"version": path.name} for path in (self.registry / module).iterdir()]
            return response(200, json.dumps({"modules": [{"versions": versions}]}).encode())
        if operation == "download":
            location = f"{self.url}/modules.v1/{module}/{version}/module.tar.gz"
            return response(204, headers={"X-Terraform-Get": location})
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w:gz", compresslevel=1) as tar:
            for path in (self.registry / module / version).iterdir():
                tar.add(path, path.name)
        return response(200, archive.getvalue())


class Handler(BaseHTTPRequestHandler):
    server: Services

    def route(self) -> Response:
        # S3 Control prefixes the endpoint's host with the account, so it arrives through the proxy.
        self.path = re.sub(rf"^http://\d+\.127\.0\.0\.1:{self.server.server_port}/", "/", self.path)
        if not self.path.startswith("/"):
            self.server.refused_hosts.add(self.path.split("://")[-1].split("/")[0])
            return response(403)
        if match := REGISTRY_PATH.fullmatch(self.path):
            return self.server.registry_response(match[1], match[2], match[3])
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if not self.server.replays:
            return self.forward(body)
        # The signature's scope holds the region and the service.
        scope = self.headers.get("Authorization", "").split("/")[2:4]
        request = (self.command, self.path, self.headers.get("X-Amz-Target"), scope, body)
        key = hashlib.sha256(repr(request).encode()).hexdigest()
        if key not in self.server.recording:
            reply = self.server.moto.request(self.command, self.path, body, dict(self.headers))
            self.server.recording.setdefault(key, reply)
        return self.server.recording[key]

    def forward(self, body: bytes) -> Response:
        if not READ_OPERATION.fullmatch(operation := self.operation(body)):
            self.server.writes.append(operation)
        return self.server.moto.request(self.command, self.path, body, dict(self.headers))

    def operation(self, body: bytes) -> str:
        """Returns the name of an AWS operation, or the method and path of a REST request."""
        if target := self.headers.get("X-Amz-Target"):
            return target.rpartition(".")[2]
        if action := re.search(rb"(?:^|&)Action=(\w+)", body):
            return action[1].decode()
        return f"{self.command} {self.path}"

    def respond(self) -> None:
        reply = self.route()
        body = base64.b64decode(reply["body_base64"])
        self.send_response(reply["status"])
        for name, value in {**reply["headers"], "Content-Length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_CONNECT = do_DELETE = do_GET = do_HEAD = do_PATCH = do_POST = do_PUT = respond

    def log_message(self, format: str, *args: object) -> None:
        """Disables the access log."""


@contextmanager
def serve(moto_program: str, registry: Path | None) -> Iterator[Services]:
    if shutil.which(moto_program) is None:
        raise SystemExit(f"{moto_program} is not installed; run: pip install 'moto[server]'")
    moto = Moto(moto_program)
    with Services(moto, registry) as services:
        threading.Thread(target=services.serve_forever, daemon=True).start()
        try:
            yield services
        finally:
            services.shutdown()
            moto.stop()
