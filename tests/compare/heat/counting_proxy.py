"""An HTTP proxy that counts the requests of the programs whose `http_proxy` variable names it."""

import contextlib
import http.client
import os
import threading
import time
from collections.abc import Collection
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

# Headers that describe a single connection, and that the proxy therefore sets itself.
CONNECTION_HEADERS = {"connection", "content-length", "keep-alive", "transfer-encoding"}


@dataclass(frozen=True)
class ApiCall:
    method: str
    url: str
    status: int
    started: float
    seconds: float


class CountingProxy(ThreadingHTTPServer):
    """Forwards plain HTTP requests to `hosts`, and rejects requests to other hosts."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, hosts: Collection[str | None]) -> None:
        super().__init__(("127.0.0.1", 0), Forwarder)
        self.hosts = hosts
        self.calls: list[ApiCall] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def environment(self) -> dict[str, str]:
        """Return this process's variables, changed to send every request through the proxy."""
        kept = {key: it for key, it in os.environ.items() if not key.lower().endswith("_proxy")}
        return {**kept, "http_proxy": f"http://127.0.0.1:{self.server_port}"}


class Forwarder(BaseHTTPRequestHandler):
    server: CountingProxy
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def forward(self) -> None:
        url = urlsplit(self.path)
        if url.hostname not in self.server.hosts:
            self.send_error(403, "not a host of the cloud")
            return
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        target = url._replace(scheme="", netloc="").geturl()
        started = time.monotonic()
        try:
            with contextlib.closing(http.client.HTTPConnection(url.netloc)) as upstream:
                upstream.request(self.command, target, body or None, dict(self.headers))
                response = upstream.getresponse()
                content = response.read()
        except OSError as error:
            self.send_error(502, str(error))
            return
        seconds = time.monotonic() - started
        self.server.calls.append(ApiCall(self.command, self.path, response.status, started, seconds))
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name.lower() not in CONNECTION_HEADERS:
                self.send_header(name, value)
        self.send_header("content-length", str(len(content)))
        if self.close_connection:
            # Without this header, the client may send another request while the connection closes.
            self.send_header("connection", "close")
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = forward
