"""A mock of Azure's sign-in and Resource Manager on loopback. It stores whatever a client puts."""

import base64
import contextlib
import json
import ssl
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from support import run

SUBSCRIPTION = "00000000-0000-0000-0000-000000000001"
OTHER_ID = "00000000-0000-0000-0000-000000000002"

Reply = tuple[int, dict[str, Any]]


def error(status: int, code: str) -> Reply:
    return status, {"error": {"code": code, "message": code}}


class Azure:
    def __init__(self, directory: Path, cleanup: contextlib.ExitStack) -> None:
        self.certificate = directory / "azure.crt"
        key = directory / "azure.key"
        subject = ["-subj", "/CN=azure", "-addext", "subjectAltName=IP:127.0.0.1"]
        run(
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-nodes",
            *subject,
            "-keyout",
            key,
            "-out",
            self.certificate,
        )
        self.objects: dict[str, dict[str, Any]] = {}
        # Answers the requests for objects, given the method, the path and the body.
        self.answer: Callable[[str, str, bytes], Reply] = self.store
        server = ThreadingHTTPServer(("127.0.0.1", 0), self.handler())
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.certificate, key)
        server.socket = context.wrap_socket(server.socket, server_side=True)
        self.address = f"127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cleanup.callback(server.shutdown)

    def settings(self) -> dict[str, Any]:
        """Returns the provider's arguments, except for the subscription."""
        credentials = {"tenant_id": OTHER_ID, "client_id": OTHER_ID, "client_secret": "dummy", "use_cli": False}
        return credentials | {"metadata_host": self.address, "resource_provider_registrations": "none"}

    def store(self, method: str, path: str, body: bytes) -> Reply:
        if method == "PUT":
            self.objects[path] = json.loads(body) | {"id": path, "name": path.rpartition("/")[2]}
        if path not in self.objects:
            return error(404, "ResourceNotFound")
        return 200, self.objects.pop(path) if method == "DELETE" else self.objects[path]

    def route(self, method: str, path: str, body: bytes) -> Reply:
        url = f"https://{self.address}"
        if path == "/metadata/endpoints":
            sign_in = {"loginEndpoint": url, "audiences": [url], "tenant": "common", "identityProvider": "AAD"}
            endpoints = {"resourceManager": url, "microsoftGraphResourceId": url, "authentication": sign_in}
            suffixes = {"storage": "storage.invalid", "keyVaultDns": "vault.invalid"}
            return 200, {"name": "mock", "suffixes": suffixes, **endpoints}
        if path.endswith("/token"):
            claims = json.dumps({"oid": OTHER_ID, "tid": OTHER_ID, "appid": OTHER_ID}).encode()
            token = f"e30.{base64.urlsafe_b64encode(claims).decode().rstrip('=')}."
            return 200, {"access_token": token, "token_type": "Bearer", "expires_in": 86400}
        # The provider lists the subscription's services, and the contents of a group that it deletes.
        if path.endswith(("/providers", "/resources")):
            return 200, {"value": []}
        return self.answer(method, path, body)

    def handler(self) -> type[BaseHTTPRequestHandler]:
        route = self.route

        class Handler(BaseHTTPRequestHandler):
            def serve(self) -> None:
                request = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                status, reply = route(self.command, self.path.partition("?")[0], request)
                body = json.dumps(reply).encode()
                # The client's host may have been lost in the meantime.
                with contextlib.suppress(OSError):
                    self.send_response(status)
                    self.send_header("Content-Type", "application/json")
                    self.send_header("Content-Length", str(len(body)))
                    self.end_headers()
                    self.wfile.write(body)

            do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = serve

            def log_message(self, format: str, *args: object) -> None:
                pass

        return Handler
