"""Serve Terraform's `http` backend from files, which can be archived with a data directory.

Usage: http_backend.py HOST:PORT DIRECTORY

The state at /NAME is the file NAME.json, and its lock is NAME.lock. Only the holder of the lock can
write the state or release the lock.
"""

import json
import sys
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer

mutex = threading.Lock()


def answer(method: str, target: str, body: bytes) -> tuple[int, bytes]:
    """Perform a request, and return the status and the body of its response."""
    path, _, writer = target.partition("?ID=")
    state, lock, partial = (Path(sys.argv[2], Path(path).name + suffix) for suffix in (".json", ".lock", ".partial"))
    holder = json.loads(lock.read_bytes())["ID"] if lock.exists() else None
    match method:
        case "GET":
            return (200, state.read_bytes()) if state.exists() else (404, b"")
        case "LOCK" if holder:
            return 423, lock.read_bytes()
        case "LOCK":
            lock.write_bytes(body)
        case "UNLOCK" if holder in (None, json.loads(body)["ID"]):
            lock.unlink(missing_ok=True)
        case "POST" if holder == writer:
            partial.write_bytes(body)
            partial.replace(state)
        case _:
            return 409, b""
    return 200, b""


class Handler(BaseHTTPRequestHandler):
    """Performs one request at a time."""

    def respond(self) -> None:
        """Answer a request with any of the protocol's methods."""
        request = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with mutex:
            status, body = answer(self.command, self.path, request)
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = do_LOCK = do_UNLOCK = respond


host, port = sys.argv[1].split(":")
ThreadingTCPServer.allow_reuse_address = True
server = ThreadingTCPServer((host, int(port)), Handler)
print("listening", flush=True)
server.serve_forever()
