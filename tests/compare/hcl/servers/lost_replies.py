"""Lets writes take effect, but withholds their replies until the client's host is lost."""

import contextlib
import http.client
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from kubernetes import Cluster

# The API server refuses to read objects with this name until the replies are released.
UNREADABLE = "unreadable"


class LostReplies:
    """Withholds replies until `release` is called, and none afterwards."""

    def __init__(self) -> None:
        self.paths: list[str] = []
        self.released = threading.Event()

    def withhold(self, path: str) -> None:
        if not self.released.is_set():
            self.paths.append(path)
            self.released.wait()

    def release(self) -> None:
        self.released.set()


class Server(ThreadingHTTPServer):
    # The provider opens a connection for each of its concurrent creates.
    request_queue_size = 128


def start_proxy(cluster: Cluster, replies: LostReplies, cleanup: contextlib.ExitStack) -> str:
    """Returns the URL of a proxy for the API server."""

    class Handler(BaseHTTPRequestHandler):
        def serve(self) -> None:
            request = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            headers = {name: self.headers[name] for name in ("Accept", "Content-Type") if name in self.headers}
            is_refused = self.path.endswith(UNREADABLE) and not replies.released.is_set()
            headers["Authorization"] = f"Bearer {'invalid' if is_refused else cluster.token}"
            connection = http.client.HTTPSConnection("127.0.0.1", cluster.port, context=cluster.trust)
            with contextlib.closing(connection):
                connection.request(self.command, self.path, request, headers)
                response = connection.getresponse()
                body = response.read()
            if self.command in ("POST", "PATCH") and "dryRun" not in self.path:
                replies.withhold(self.path)
            # The client's host may have been lost in the meantime.
            with contextlib.suppress(OSError):
                self.send_response(response.status)
                self.send_header("Content-Type", response.headers["Content-Type"])
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

        do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = serve

        def log_message(self, format: str, *args: object) -> None:
            pass

    server = Server(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    cleanup.callback(server.shutdown)
    return f"http://127.0.0.1:{server.server_port}"
