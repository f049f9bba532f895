"""Conformance to RFC 9113 and the gRPC protocol, against a server that sends scripted frames."""

import contextlib
import socket
import struct
from collections.abc import Iterator
from typing import Any

import grpc
import hpack
import pytest
from support import TIMEOUT_SECONDS

import anneal
from anneal._wire import api

DATA, HEADERS, RST_STREAM, SETTINGS, GOAWAY = 0, 1, 3, 4, 7


def frame(kind: int, payload: bytes = b"", flags: int = 0, stream: int = 0) -> bytes:
    return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload


def response(status: str, content_type: str, body: bytes) -> bytes:
    block = hpack.Encoder().encode({":status": status, "content-type": content_type})
    return frame(HEADERS, block, 4, 1) + frame(DATA, body, 1, 1)


@contextlib.contextmanager
def call(settings: bytes = b"", token: str | None = None) -> Iterator[tuple[Any, socket.socket, bytes | None]]:
    """Yield a call, the server's socket, and the request's header block or None if the client disconnected."""
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        contextlib.closing(anneal.Cluster([f"127.0.0.1:{server.getsockname()[1]}"], token=token)) as cluster,
    ):
        server.settimeout(TIMEOUT_SECONDS)
        stream = cluster.watch("/anneal.v1.Stacks/Export", api.StackRef(), TIMEOUT_SECONDS)
        with server.accept()[0] as peer, peer.makefile("rb") as reader:
            peer.settimeout(TIMEOUT_SECONDS)
            reader.read(24)
            peer.sendall(frame(SETTINGS, settings) + frame(SETTINGS) + frame(SETTINGS, flags=1))
            frames = {}
            while HEADERS not in frames and (header := reader.read(9)):
                frames[header[3]] = reader.read(int.from_bytes(header[:3], "big"))
            yield stream, peer, frames.get(HEADERS)


@pytest.mark.parametrize(
    ("frames", "error"),
    [
        (response("200", "text/html", b"<html>"), "UNKNOWN.*text/html"),
        (response("400", "text/html", b"<html>"), "INTERNAL.*400"),
        (response("200", "application/grpc", b"\1\0\0\0\0"), "INTERNAL.*compressed"),
        (frame(RST_STREAM, struct.pack(">I", 1), stream=1), "INTERNAL"),
        (frame(RST_STREAM, struct.pack(">I", 11), stream=1), "RESOURCE_EXHAUSTED"),
        (frame(GOAWAY, struct.pack(">II", 1, 11) + b"too_many_pings"), "UNAVAILABLE.*too_many_pings"),
    ],
)
def test_error_names_its_cause(frames: bytes, error: str) -> None:
    with call() as (stream, peer, _):
        peer.sendall(frames)
        with pytest.raises(grpc.RpcError, match=error):
            next(stream)


def test_headers_respect_a_reduced_table_and_omit_the_newline_of_a_token() -> None:
    decoder = hpack.Decoder()
    decoder.max_allowed_table_size = 0
    with call(struct.pack(">HI", 1, 0), token="example\n") as (_, _, block):
        assert dict(decoder.decode(block))["authorization"] == "Bearer example"


def test_connection_closes_if_the_server_allows_no_streams() -> None:
    with call(struct.pack(">HI", 3, 0)) as (stream, _, block):
        assert block is None
        with pytest.raises(grpc.RpcError, match="accepts no more calls"):
            next(stream)


@pytest.mark.parametrize(("port", "token", "error"), [(74000, None, "invalid member address"), (1, "a\nb", "invalid token")])
def test_invalid_configuration_is_rejected_before_connecting(port: int, token: str | None, error: str) -> None:
    with pytest.raises(anneal.ClusterError, match=error):
        anneal.Cluster([f"127.0.0.1:{port}"], token=token)
