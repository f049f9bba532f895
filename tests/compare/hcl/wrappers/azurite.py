"""Azurite, Microsoft's emulator of Azure Storage, as the server of the `azurerm` backend.

The backend has no setting for its endpoint. Both tools therefore reach Azurite through a proxy on
loopback, and trust a certificate that is generated for the account's host name.
"""

import base64
import contextlib
import hmac
import http.client
import select
import socket
import ssl
import threading
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from lab import BUCKET, Lab, expect, free_address

ACCOUNT = "testing"
HOST = f"{ACCOUNT}.blob.core.windows.net"
KEY = base64.b64encode(b"testing").decode()
CHUNK_BYTES = 1 << 16


class Proxy(ThreadingHTTPServer):
    """Connects `HOST` to Azurite's port, and refuses every other host."""

    def __init__(self, azurite_port: int) -> None:
        super().__init__(("127.0.0.1", 0), ProxyHandler)
        self.azurite_port = azurite_port


class ProxyHandler(BaseHTTPRequestHandler):
    server: Proxy

    def do_CONNECT(self) -> None:
        if self.path != f"{HOST}:443":
            self.send_error(403)
            return
        with socket.create_connection(("127.0.0.1", self.server.azurite_port)) as azurite:
            self.send_response(200)
            self.end_headers()
            with contextlib.suppress(ConnectionError):
                relay(self.connection, azurite)

    def log_message(self, format: str, *args: object) -> None:
        """Disables the access log."""


def relay(first: socket.socket, second: socket.socket) -> None:
    """Copies bytes in both directions until either side closes."""
    while True:
        for source in select.select([first, second], [], [])[0]:
            if not (chunk := source.recv(CHUNK_BYTES)):
                return
            (second if source is first else first).sendall(chunk)


def sas_token() -> str:
    """Returns a shared access signature for the account's containers and blobs."""
    # The signature covers the fields in this order, including the empty ones.
    fields = {
        "sp": "rwdlc",
        "ss": "b",
        "srt": "co",
        "st": "",
        "se": "2100-01-01T00:00:00Z",
        "sip": "",
        "spr": "https",
        "sv": "2019-12-12",
    }
    signed = "".join(f"{line}\n" for line in (ACCOUNT, *fields.values()))
    signature = hmac.digest(base64.b64decode(KEY), signed.encode(), "sha256")
    fields["sig"] = base64.b64encode(signature).decode()
    return urllib.parse.urlencode({name: value for name, value in fields.items() if value})


def start(lab: Lab) -> None:
    """Starts Azurite with an empty container, and directs all later commands to it."""
    certificate, key = str(lab.root / "azurite.crt"), str(lab.root / "azurite.key")
    lab.run(
        lab.root,
        *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={HOST}"),
        *("-addext", f"subjectAltName=DNS:{HOST},IP:127.0.0.1"),
        *("-addext", "basicConstraints=critical,CA:FALSE"),
        *("-out", certificate, "-keyout", key),
    )
    address = free_address()
    port = int(address.partition(":")[2])
    lab.env["AZURITE_ACCOUNTS"] = f"{ACCOUNT}:{KEY}"
    lab.start_server(
        address,
        *("azurite-blob", "--blobHost", "127.0.0.1", "--blobPort", str(port)),
        *("--cert", certificate, "--key", key, "--inMemoryPersistence", "--disableTelemetry"),
    )
    trust = ssl.create_default_context(cafile=certificate)
    with contextlib.closing(http.client.HTTPSConnection(address, context=trust)) as connection:
        connection.request("PUT", f"/{ACCOUNT}/{BUCKET}?restype=container&{sas_token()}")
        expect(connection.getresponse().status, 201, "the status of creating the container")

    proxy = Proxy(port)
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{proxy.server_port}"
    lab.env.update(HTTPS_PROXY=url, https_proxy=url, SSL_CERT_FILE=certificate)
