"""Vault's JWT login, and the requests that its audit log attributes to the cluster's tokens."""

import base64
import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from secure_cluster import PHASES, subject
from vault import Vault

AUDIENCE = "vault"
LOGIN = "auth/jwt/login"
# Vault adds minutes to a token's expiry, unless a leeway has this value.
NO_LEEWAY = -1
WRITES = ("create", "update", "patch", "delete")


def decode(part: str) -> Any:
    return json.loads(base64.urlsafe_b64decode(part + "=="))


@dataclass(frozen=True)
class Login:
    role: str
    key_id: str
    claims: dict[str, Any]
    # Empty if Vault accepted the token.
    error: str


@dataclass(frozen=True)
class Access:
    """A request for a secret. Vault has copied the claims from the token that it verified."""

    role: str
    subject: str
    requested_by: str
    token_id: str
    path: str
    is_write: bool
    is_denied: bool


@dataclass
class Activity:
    logins: list[Login]
    accesses: list[Access]

    def readers(self) -> set[tuple[str, str]]:
        return {(it.role, it.subject) for it in self.accesses if not it.is_write}

    def writers(self) -> set[tuple[str, str]]:
        return {(it.role, it.subject) for it in self.accesses if it.is_write and not it.is_denied}

    def refusals(self) -> list[str]:
        refused = [f"login as {it.role}: {it.error}" for it in self.logins if it.error]
        return refused + [f"{it.path} as {it.role}" for it in self.accesses if it.is_denied]


class VaultLogins:
    def __init__(self, server: Vault, issuer: str, ca: Path) -> None:
        self.server = server
        self.seen_lines = 0
        # The audit log would otherwise hash the token and the role of a login.
        config = {"audit_non_hmac_request_keys": ["jwt", "role"], "audit_non_hmac_response_keys": ["error"]}
        server.request("POST", "sys/auth/jwt", {"type": "jwt", "config": config})
        discovery = {"oidc_discovery_url": issuer, "oidc_discovery_ca_pem": ca.read_text(), "bound_issuer": issuer}
        server.request("POST", "auth/jwt/config", discovery)

    def add_roles(self, namespace: str, ttl_seconds: int) -> None:
        """Adds the role NAMESPACE-PHASE for each phase. Only that of `apply` can change the namespace's secrets."""
        for phase in PHASES:
            name = f"{namespace}-{phase}"
            capabilities = ["read", *WRITES] if phase == "apply" else ["read"]
            rules = {f"secret/+/{namespace}/*": {"capabilities": capabilities}}
            self.server.request("PUT", f"sys/policies/acl/{name}", {"policy": json.dumps({"path": rules})})
            role = {
                "role_type": "jwt",
                "user_claim": "sub",
                "bound_audiences": [AUDIENCE],
                "bound_claims_type": "glob",
                "bound_claims": {"sub": subject(namespace, "*", phase)},
                "claim_mappings": {"sub": "subject", "jti": "token_id", "requested_by": "requested_by"},
                "clock_skew_leeway": NO_LEEWAY,
                "expiration_leeway": NO_LEEWAY,
                "token_policies": [name],
                "token_ttl": ttl_seconds,
                "token_max_ttl": ttl_seconds,
            }
            self.server.request("POST", f"auth/jwt/role/{name}", role)

    def value(self, name: str) -> str | None:
        data = self.server.read(f"secret/data/{name}").get("data")
        return str(data["value"]) if data else None

    def set_value(self, name: str, value: str) -> None:
        self.server.request("POST", f"secret/data/{name}", {"data": {"value": value}})

    def take_activity(self) -> Activity:
        """Returns what the audit log has gained since the last call, without the requests of the trial itself."""
        # The server may still be writing the last line.
        lines = self.server.audit_log.read_text().split("\n")[self.seen_lines : -1]
        self.seen_lines += len(lines)
        activity = Activity([], [])
        for entry in map(json.loads, lines):
            if entry["type"] != "response":
                continue
            path = entry["request"].get("path", "")
            if path == LOGIN:
                activity.logins.append(read_login(entry))
            elif path.startswith("secret/") and "root" not in entry.get("auth", {}).get("policies", []):
                activity.accesses.append(read_access(entry))
        return activity


def read_login(entry: dict[str, Any]) -> Login:
    request = entry["request"]["data"]
    response = entry.get("response", {})
    header, claims, _ = request["jwt"].split(".")
    error = "" if response.get("auth") else entry.get("error") or response["data"]["error"]
    return Login(request["role"], decode(header)["kid"], decode(claims), error)


def read_access(entry: dict[str, Any]) -> Access:
    # An expired Vault token has no metadata.
    metadata = entry.get("auth", {}).get("metadata") or {}
    return Access(
        role=metadata.get("role", ""),
        subject=metadata.get("subject", ""),
        requested_by=metadata.get("requested_by", ""),
        token_id=metadata.get("token_id", ""),
        path=entry["request"]["path"],
        is_write=entry["request"]["operation"] in WRITES,
        is_denied=not entry.get("auth", {}).get("policy_results", {}).get("allowed"),
    )
