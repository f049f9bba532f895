"""The servers that hold Terraform's states and locks."""

import threading
from collections.abc import Callable
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, HTTPServer

import azurite
from lab import BUCKET, Lab, free_address


@dataclass
class Backend:
    kind: str
    # Returns the backend's settings for the state with this name.
    settings: Callable[[str], dict[str, object]]


def s3(lab: Lab) -> Backend:
    lab.create_bucket()
    shared = {"bucket": BUCKET, "region": "us-east-1", "use_path_style": True, "use_lockfile": True}
    return Backend("s3", lambda name: {**shared, "key": f"{name}.tfstate"})


def azurerm(lab: Lab, **credentials: str) -> Backend:
    azurite.start(lab)
    # Neither tool may fall back to the login of the user or the machine.
    lab.env.update(credentials, ARM_USE_CLI="false", ARM_USE_MSI="false")
    shared = {"storage_account_name": azurite.ACCOUNT, "container_name": BUCKET}
    return Backend("azurerm", lambda name: {**shared, "key": f"{name}.tfstate"})


def azurerm_key(lab: Lab) -> Backend:
    return azurerm(lab, ARM_ACCESS_KEY=azurite.KEY)


def azurerm_sas(lab: Lab) -> Backend:
    return azurerm(lab, ARM_SAS_TOKEN=azurite.sas_token())


class LockServer(HTTPServer):
    """The locks of the `http` backend. WebDAV's `LOCK` takes XML, so rclone cannot serve them."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), LockHandler)
        self.holders: dict[str, bytes] = {}


class LockHandler(BaseHTTPRequestHandler):
    server: LockServer

    def do_LOCK(self) -> None:
        claim = self.body()
        holder = self.server.holders.setdefault(self.path, claim)
        self.answer(200 if holder is claim else 423, holder)

    def do_UNLOCK(self) -> None:
        # Like a careless server, this one lets anybody unlock: a client must not rely on a check.
        self.body()
        self.server.holders.pop(self.path, None)
        self.answer(200, b"")

    def body(self) -> bytes:
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def answer(self, status: int, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Disables the access log."""


def http(lab: Lab) -> Backend:
    address, states = free_address(), lab.root / "webdav"
    states.mkdir()
    credentials = ["--user", "tofu", "--pass", "testing"]
    lab.start_server(
        address, "rclone", "serve", "webdav", str(states), "--addr", address, *credentials
    )
    lab.env.update(TF_HTTP_USERNAME="tofu", TF_HTTP_PASSWORD="testing")
    locks = LockServer()
    threading.Thread(target=locks.serve_forever, daemon=True).start()
    lock_url = f"http://127.0.0.1:{locks.server_port}"
    return Backend(
        "http",
        lambda name: {
            "address": f"http://{address}/{name}.tfstate",
            "update_method": "PUT",
            "lock_address": f"{lock_url}/{name}",
            "unlock_address": f"{lock_url}/{name}",
        },
    )
