"""An OpenStack session, scoped to a single project."""

import json
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

REQUEST_TIMEOUT_SECONDS = 300.0
WAIT_TIMEOUT_SECONDS = 900.0
MAX_POLL_INTERVAL_SECONDS = 2.0
MICROVERSIONS = {"compute": "compute 2.79", "block-storage": "volume 3.50"}
PATH_PREFIXES = {"network": "/v2.0", "image": "/v2"}
# Bypasses any configured proxy, which could not reach a member on the loopback interface.
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class ApiError(Exception):
    """An HTTP error response."""

    def __init__(self, request: str, status: int, body: str) -> None:
        super().__init__(f"{request}: {status} {body}")
        self.status = status
        self.body = body


def send(method: str, url: str, body: Any, headers: dict[str, str]) -> tuple[Any, Any]:
    """Returns the parsed body and the headers of a response. Bytes are sent unencoded."""
    raw = isinstance(body, bytes)
    data = body if raw or body is None else json.dumps(body).encode()
    content_type = "application/octet-stream" if raw else "application/json"
    headers = {"Accept": "application/json", "Content-Type": content_type, **headers}
    request = urllib.request.Request(url, data, headers, method=method)
    try:
        with OPENER.open(request, timeout=REQUEST_TIMEOUT_SECONDS) as response:
            text = response.read()
            return (json.loads(text) if text[:1] in (b"{", b"[") else None), response.headers
    except urllib.error.HTTPError as error:
        with error:
            raise ApiError(f"{method} {url}", error.code, error.read().decode()) from None


def wait_for(description: str, probe: Callable[[], Any]) -> Any:
    """Polls with a growing interval until `probe` returns a true value, and returns the value."""
    deadline = time.monotonic() + WAIT_TIMEOUT_SECONDS
    interval = 0.05
    while not (value := probe()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {description}")
        time.sleep(interval)
        interval = min(interval * 1.5, MAX_POLL_INTERVAL_SECONDS)
    return value


@dataclass(frozen=True)
class Credentials:
    """A password login in Keystone's default domain."""

    auth_url: str
    user: str
    password: str
    project: str

    def environment(self) -> dict[str, str]:
        """Returns the equivalent `openrc` variables."""
        return {
            "OS_AUTH_URL": self.auth_url,
            "OS_USERNAME": self.user,
            "OS_PASSWORD": self.password,
            "OS_PROJECT_NAME": self.project,
            "OS_USER_DOMAIN_NAME": "Default",
            "OS_PROJECT_DOMAIN_NAME": "Default",
        }


class Session:
    """A token and the public endpoints of its catalog."""

    def __init__(self, credentials: Credentials) -> None:
        domain = {"id": "default"}
        user = {"name": credentials.user, "domain": domain, "password": credentials.password}
        auth = {
            "identity": {"methods": ["password"], "password": {"user": user}},
            "scope": {"project": {"name": credentials.project, "domain": domain}},
        }
        body, headers = send("POST", f"{credentials.auth_url}/auth/tokens", {"auth": auth}, {})
        self.credentials = credentials
        self.token: str = headers["X-Subject-Token"]
        self.project_id: str = body["token"]["project"]["id"]
        self.user_id: str = body["token"]["user"]["id"]
        self.endpoints: dict[str, str] = {
            service["type"]: endpoint["url"].rstrip("/")
            for service in body["token"]["catalog"]
            for endpoint in service["endpoints"]
            if endpoint["interface"] == "public"
        }
        self.endpoints["identity"] = credentials.auth_url

    def call(self, service: str, method: str, path: str, body: Any = None) -> Any:
        """Sends a request to a service, and returns the response body."""
        headers = {"X-Auth-Token": self.token}
        if service in MICROVERSIONS:
            headers["OpenStack-API-Version"] = MICROVERSIONS[service]
        url = self.endpoints[service] + PATH_PREFIXES.get(service, "") + path
        return send(method, url, body, headers)[0]

    def get(self, service: str, path: str) -> Any:
        """Returns an object or a list without its envelope, or `None` if the path is not found."""
        try:
            body = self.call(service, "GET", path)
        except ApiError as error:
            if error.status == 404:
                return None
            raise
        keys = [key for key in body if not key.endswith("links")]
        return body[keys[0]] if len(keys) == 1 else body
