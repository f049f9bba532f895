"""Servers for an issuer URL that is not the address of a single member."""

import contextlib
import functools
import select
import socket
import socketserver
import ssl
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from secure_cluster import SecureCluster

CHUNK_BYTES = 65536


def serve(server: socketserver.TCPServer, cluster: SecureCluster) -> str:
    """Returns the URL of the server, which runs until the scenario ends."""
    cluster.cleanup.enter_context(server)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    cluster.cleanup.callback(server.shutdown)
    return f"https://127.0.0.1:{server.server_address[1]}"


def start_static_server(cluster: SecureCluster, directory: Path) -> str:
    """Serves the files in `directory`, with a certificate from the cluster's CA."""

    class Handler(SimpleHTTPRequestHandler):
        def log_message(self, format: str, *args: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Handler, directory=str(directory)))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cluster.tls / "127.0.0.1.crt", cluster.tls / "127.0.0.1.key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    return serve(server, cluster)


def start_load_balancer(cluster: SecureCluster) -> str:
    """Forwards each TCP connection to the first member that has not been lost."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            host, _, port = cluster.members.endpoints().split(",")[0].partition(":")
            with contextlib.suppress(OSError), socket.create_connection((host, int(port))) as member:
                peers = {self.request: member, member: self.request}
                while True:
                    source = select.select(list(peers), [], [])[0][0]
                    if not (chunk := source.recv(CHUNK_BYTES)):
                        return
                    peers[source].sendall(chunk)

    server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler)
    server.daemon_threads = True
    return serve(server, cluster)
