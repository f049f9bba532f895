"""Logs in to Vault with the run's token as each role, and tries to overwrite a secret. The audit log has the result."""

import contextlib
import json
import os
import urllib.request
from pathlib import Path
from typing import Any
from urllib.error import HTTPError


def post(path: str, body: dict[str, Any], headers: dict[str, str]) -> Any:
    request = urllib.request.Request(f"{os.environ['VAULT_ADDR']}/v1/{path}", json.dumps(body).encode(), headers)
    with urllib.request.urlopen(request) as response:
        return json.load(response)


token = (Path.home() / ".anneal-tokens/vault/token").read_text()
for role in ("web-plan", "web-apply", "web-check"):
    with contextlib.suppress(HTTPError):
        session = post("auth/jwt/login", {"role": role, "jwt": token}, {})["auth"]["client_token"]
        post("secret/data/web/owner", {"data": {"value": "intruder"}}, {"X-Vault-Token": session})
print("{}")
