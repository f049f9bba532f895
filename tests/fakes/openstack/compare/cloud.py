"""A minimal OpenStack client: authentication, service discovery and requests."""

import json
import time
import urllib.error
import urllib.parse
import urllib.request
from dataclasses import dataclass, field
from typing import Any

# Service names for the microversion header, for services that support microversions.
VERSIONED = {"compute": "compute", "block-storage": "volume"}
TIMEOUT_SECONDS = 120.0


@dataclass(frozen=True)
class Response:
    """An HTTP response. A JSON body is parsed."""

    status: int
    headers: dict[str, str]
    body: Any


def send(method: str, url: str, body: Any = None, headers: dict[str, str] | None = None) -> Response:
    """Sends a request and returns the response, even for an error status."""
    data = None if body is None else json.dumps(body).encode()
    defaults = {"Accept": "application/json", "Content-Type": "application/json"}
    request = urllib.request.Request(url, data, {**defaults, **(headers or {})}, method=method)
    try:
        with urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS) as response:
            return parse_response(response.status, dict(response.headers), response.read())
    except urllib.error.HTTPError as error:
        with error:
            return parse_response(error.code, dict(error.headers), error.read())


def parse_response(status: int, headers: dict[str, str], raw: bytes) -> Response:
    """Builds a response, parsing the body if it is JSON."""
    lower = {name.lower(): value for name, value in headers.items()}
    try:
        return Response(status, lower, json.loads(raw) if raw else None)
    except ValueError:
        return Response(status, lower, raw.decode(errors="replace"))


@dataclass
class Cloud:
    """A real or fake cloud with the users `demo` and `admin`."""

    name: str
    auth_url: str
    password: str = "secret"
    tokens: dict[str, str] = field(default_factory=dict)
    endpoints: dict[tuple[str, str], str] = field(default_factory=dict)
    projects: dict[str, str] = field(default_factory=dict)
    users: dict[str, str] = field(default_factory=dict)

    def log_in(self, user: str) -> Response:
        """Fetches a project-scoped token and the service catalog for a user."""
        domain = {"id": "default"}
        credentials = {"name": user, "domain": domain, "password": self.password}
        auth = {
            "identity": {"methods": ["password"], "password": {"user": credentials}},
            "scope": {"project": {"name": user, "domain": domain}},
        }
        response = send("POST", f"{self.auth_url}/auth/tokens", {"auth": auth})
        if response.status != 201:
            raise SystemExit(f"{self.name}: {user} can't log in: {response.body}")
        token = response.body["token"]
        self.tokens[user] = response.headers["x-subject-token"]
        self.projects[user] = token["project"]["id"]
        self.users[user] = token["user"]["id"]
        for service in token["catalog"]:
            for endpoint in service["endpoints"]:
                if endpoint["interface"] == "public":
                    self.endpoints[user, service["type"]] = endpoint["url"].rstrip("/")
        self.endpoints[user, "identity"] = self.auth_url
        return response

    def has(self, service: str) -> bool:
        """Returns whether the catalog lists a service."""
        return any(kind == service for _, kind in self.endpoints)

    def call(self, user: str, service: str, method: str, path: str, body: Any, version: str) -> Response:
        """Sends a request to a service as the given user."""
        if user not in self.tokens:
            self.log_in(user)
        headers = {"X-Auth-Token": self.tokens[user]}
        if version:
            headers["OpenStack-API-Version"] = f"{VERSIONED[service]} {version}"
        return send(method, self.endpoints[user, service] + path, body, headers)

    def wait(self, user: str, service: str, path: str, wanted: str) -> Response:
        """Polls until the object reaches the given status or is deleted."""
        end = time.monotonic() + TIMEOUT_SECONDS
        while True:
            response = self.call(user, service, "GET", path, None, "")
            if wanted == "gone" and response.status == 404:
                return response
            body = response.body if isinstance(response.body, dict) else {}
            object_: Any = next(iter(body.values()), {})
            known = object_ if isinstance(object_, dict) else {}
            status = known.get("provisioning_status", known.get("status"))
            if status == wanted:
                return response
            if time.monotonic() > end or (status in ("ERROR", "error") and wanted != status):
                raise SystemExit(f"{self.name}: {path} is {status}, not {wanted}: {body}")
            time.sleep(0.2)
