"""Corrects settings that moto omits from its responses, or invents.

Without this, no tool finds an empty plan for the public EKS module.
"""

import json
import re
from typing import Any

EKS_COLLECTION = re.compile(r"/clusters(/[\w-]+/node-groups)?")
# For each kind of object: the field that holds its name, and the fields that moto gets wrong.
FIELDS = {
    "cluster": ("name", ["accessConfig"]),
    "nodegroup": ("nodegroupName", ["remoteAccess", "updateConfig"]),
}


class RequestedSettings:
    def __init__(self) -> None:
        self.by_path: dict[str, tuple[str, dict[str, Any]]] = {}

    def complete(self, method: str, path: str, request: bytes, response: bytes) -> bytes:
        """Remembers the settings of a successful create, and adds them to later reads."""
        if method == "POST" and (match := EKS_COLLECTION.fullmatch(path)):
            kind = "nodegroup" if match[1] else "cluster"
            (name, wrong), sent = FIELDS[kind], json.loads(request)
            self.by_path[f"{path}/{sent[name]}"] = kind, {it: sent.get(it) for it in wrong}
        elif method == "GET" and path in self.by_path:
            (kind, settings), document = self.by_path[path], json.loads(response)
            document[kind].update(settings)
            return json.dumps(document).encode()
        return response
