"""Serves the fake cloud over HTTP on a free loopback port."""

import contextlib
import json
import sys
import threading
import traceback
from collections.abc import Iterator
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from cloud import Cloud
from journal import Verb

# Limits the wait for a connection on which no request arrives.
DRAIN_SECONDS = 5

VERBS = {"POST": Verb.CREATE, "PUT": Verb.UPDATE, "DELETE": Verb.DELETE}


class Server(ThreadingHTTPServer):
    request_queue_size = 128  # The default of 5 drops connections when actions run in parallel.

    def __init__(self, cloud: Cloud) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.cloud = cloud
        self.url = f"http://127.0.0.1:{self.server_port}"
        self._open: set[object] = set()
        self._closed = threading.Condition()

    def drain(self) -> None:
        """Waits until the journal has every request that an exited process has sent."""
        # Connections are accepted in order, so all earlier connections are counted once this request is answered.
        with contextlib.closing(HTTPConnection("127.0.0.1", self.server_port)) as connection:
            connection.request("GET", "/objects")
            connection.getresponse().read()
        with self._closed:
            self._closed.wait_for(lambda: not self._open, DRAIN_SECONDS)

    def process_request(self, request: Any, client_address: Any) -> None:
        self._open.add(request)
        super().process_request(request, client_address)

    def close_request(self, request: Any) -> None:
        super().close_request(request)
        with self._closed:
            self._open.discard(request)
            self._closed.notify_all()

    def handle_error(self, request: object, client_address: object) -> None:
        """Reports errors, except for the broken connections of killed clients."""
        if not isinstance(sys.exception(), ConnectionError):
            traceback.print_exc()


class Handler(BaseHTTPRequestHandler):
    server: Server

    def answer(self) -> None:
        url = urlsplit(self.path)
        object_id = url.path.partition("/objects")[2].strip("/")
        length = int(self.headers.get("content-length", 0))
        content = self.rfile.read(length)
        if len(content) < length:
            return
        cloud = self.server.cloud
        if self.command in VERBS:
            key, tag = self.headers.get("idempotency-key"), self.headers.get("x-tag", "")
            status, body = cloud.change(VERBS[self.command], object_id, json.loads(content or "null"), key, tag)
        elif object_id:
            status, body = cloud.read(object_id)
        else:
            status, body = cloud.search(dict(parse_qsl(url.query)).get("tag"), self.headers.get("x-stack") or None)
        content = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST = do_PUT = do_DELETE = answer

    def log_message(self, format: str, *args: object) -> None:
        pass


@contextlib.contextmanager
def serve(cloud: Cloud) -> Iterator[Server]:
    with Server(cloud) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server
        finally:
            cloud.inject(None)
            server.shutdown()
