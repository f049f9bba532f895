"""A token endpoint that directs Heat's unmodified tests to an Anneal member.

The tests log in to Keystone and look up the orchestration service in the token's catalog. With a
cloud, this endpoint forwards the login and replaces that service in the response, so the cloud's
own catalog stays unchanged. Without a cloud, the endpoint issues a token itself.
"""

from __future__ import annotations

import json
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import requests

LOGIN_TIMEOUT_SECONDS = 60
TOKEN_HEADER = "X-Subject-Token"


class IdentityServer(ThreadingHTTPServer):
    """Listens on a free loopback port. `keystone` is the URL of a cloud's v3 identity API."""

    request_queue_size = 128

    def __init__(self, member: str, region: str, keystone: str | None, verify: bool | str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/v3"
        self.member, self.region, self.keystone, self.verify = member, region, keystone, verify

    def log_in(self, request: bytes) -> tuple[int, str, dict[str, Any]]:
        """Returns the status, the token and the body of the response to a login."""
        if self.keystone is None:
            named = {"id": "default", "name": "default", "domain": {"id": "default", "name": "default"}}
            token = {"expires_at": "9999-01-01T00:00:00Z", "methods": ["password"], "user": named, "project": named}
            return HTTPStatus.CREATED, "unchecked", {"token": token}
        response = requests.post(
            f"{self.keystone}/auth/tokens",
            data=request,
            headers={"Content-Type": "application/json"},
            verify=self.verify,
            timeout=LOGIN_TIMEOUT_SECONDS,
        )
        return response.status_code, response.headers.get(TOKEN_HEADER, ""), response.json()

    def point_at_member(self, token: dict[str, Any]) -> None:
        """Makes the member the only orchestration service in the catalog of `token`."""
        url = f"{self.member}/v1/{token['project']['id']}"
        endpoint = {"interface": "public", "region": self.region, "region_id": self.region, "url": url}
        others = [service for service in token.get("catalog", []) if service["type"] != "orchestration"]
        token["catalog"] = [*others, {"type": "orchestration", "name": "anneal", "endpoints": [endpoint]}]


class Handler(BaseHTTPRequestHandler):
    """Serves version discovery and logins."""

    server: IdentityServer

    def do_GET(self) -> None:
        version = {"id": "v3.14", "status": "stable", "links": [{"rel": "self", "href": self.server.url}]}
        self.respond(HTTPStatus.OK, "", {"version": version})

    def do_POST(self) -> None:
        status, token, body = self.server.log_in(self.rfile.read(int(self.headers["Content-Length"])))
        if status == HTTPStatus.CREATED:
            self.server.point_at_member(body["token"])
        self.respond(status, token, body)

    def respond(self, status: int, token: str, body: dict[str, Any]) -> None:
        content = json.dumps(body).encode()
        self.send_response(status)
        self.send_header(TOKEN_HEADER, token)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, *_: object) -> None:
        """Keeps the requests out of the test report."""
