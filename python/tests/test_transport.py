"""The gRPC transport, against real members and against grpcio's server as a second HTTP/2 implementation."""

import asyncio
import contextlib
import os
import select
import signal
import socket
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
import pytest
from support import TIMEOUT_SECONDS, Sandbox, processes_using, wait_until

import anneal
from anneal import _cluster
from anneal._embedded import find_binary, private_member
from anneal._transport import _http2, _native_stream
from anneal._wire import api

STATUS, EXPORT, SUBMIT = "/anneal.v1.Cluster/Status", "/anneal.v1.Stacks/Export", "/anneal.v1.Stacks/Submit"
FLOW = """
    import anneal, sys
    @anneal.step
    def echo(name, text):
        return text
    text = "x" * int(sys.argv[2])
    with anneal.flow(sys.argv[1]) as flow:
        result = echo("large", text)
    assert flow.wait(80)[result] == text
    """


@contextlib.contextmanager
def fake_member(handlers: dict[str, Callable[..., Iterator[bytes]]]) -> Iterator[anneal.Cluster]:
    server = grpc.server(ThreadPoolExecutor(8), options=[("grpc.max_receive_message_length", -1), ("grpc.max_concurrent_streams", 2)])
    for path, handler in handlers.items():
        _, service, method = path.split("/")
        methods = {method: grpc.unary_stream_rpc_method_handler(handler)}
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, methods)])
    cluster = anneal.Cluster([f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"])
    server.start()
    try:
        yield cluster
    finally:
        cluster.close()
        server.stop(None)


def member_pid(directory: Path) -> int:
    return next(pid for pid in processes_using(directory) if b"--listen" in Path(f"/proc/{pid}/cmdline").read_bytes())


def is_frozen(pid: int) -> bool:
    # A thread may exit while the list is read.
    with contextlib.suppress(OSError):
        return all("T (stopped)" in status.read_text() for status in Path(f"/proc/{pid}/task").glob("*/status"))
    return False


def test_stream_carries_more_than_its_flow_control_window() -> None:
    chunk = api.TextChunk(data=os.urandom(8 << 20))
    with fake_member({EXPORT: lambda request, context: iter([request] * 10)}) as cluster:
        assert [response == chunk for response in cluster.watch(EXPORT, chunk, TIMEOUT_SECONDS)] == [True] * 10


def test_error_keeps_a_long_message_and_its_reason() -> None:
    message = "größe 100% \\ {}\n" * 2000

    def reject(_: bytes, context: Any) -> Any:
        context.set_trailing_metadata([("grpc-status-details-bin", api.ErrorDetail(reason="too_large").SerializeToString())])
        context.abort(grpc.StatusCode.INVALID_ARGUMENT, message)

    with fake_member({EXPORT: reject}) as cluster, pytest.raises(anneal.ClusterError) as raised:
        cluster.call(EXPORT, api.StackRef())
    assert (str(raised.value), raised.value.reason) == (message, "too_large")


def test_streams_exceed_the_limit_of_a_connection_and_are_cancelled_when_dropped() -> None:
    cancelled = threading.Semaphore(0)

    def hold(request: bytes, context: Any) -> Iterator[bytes]:
        ended = threading.Event()
        context.add_callback(ended.set)
        context.add_callback(cancelled.release)
        yield request
        ended.wait()

    with fake_member({EXPORT: hold}) as cluster:
        streams = []
        for _ in range(5):
            streams.append(cluster.watch(EXPORT, api.StackRef(), TIMEOUT_SECONDS))
            next(streams[-1])
        streams.clear()
        assert all(cancelled.acquire(timeout=TIMEOUT_SECONDS) for _ in range(5))


def test_submissions_share_a_status_request(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_cluster, "_STATUS_TTL_SECONDS", TIMEOUT_SECONDS)
    calls = []
    with fake_member({path: lambda *_, path=path: calls.append(path) or iter([b""]) for path in (STATUS, SUBMIT)}) as cluster:
        for _ in range(3):
            cluster.submit([api.SubmitChunk()])
    assert calls == [STATUS, SUBMIT, SUBMIT, SUBMIT]


def test_each_kind_of_call_returns_its_responses() -> None:
    request, status = api.MembersRequest(), api.ClusterStatus(leader=7)
    with fake_member({STATUS: lambda *_: iter([status.SerializeToString()])}) as cluster:
        assert cluster.call(STATUS, request, timeout=TIMEOUT_SECONDS) == status
        assert cluster.call_server_streaming(STATUS, request) == [status]
        assert cluster.call_bidirectional(STATUS, [request]) == [status]
        assert list(cluster.stream(STATUS, requests=[request])) == [status]


def test_switching_endpoints_selects_the_next_member() -> None:
    with (
        fake_member({}) as first,
        fake_member({STATUS: lambda *_: iter([b""])}) as second,
        contextlib.closing(anneal.Cluster(first.endpoints + second.endpoints)) as cluster,
    ):
        cluster.switch_endpoint()
        assert cluster.call(STATUS, api.MembersRequest()) == api.ClusterStatus()


def test_connection_uses_an_http_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    with fake_member({STATUS: lambda *_: iter([b""])}) as cluster, socket.create_server(("127.0.0.1", 0)) as proxy:
        monkeypatch.setenv("grpc_proxy", f"http://127.0.0.1:{proxy.getsockname()[1]}")
        monkeypatch.setenv("no_grpc_proxy", "")
        proxy.settimeout(TIMEOUT_SECONDS)
        (address,) = cluster.endpoints
        with ThreadPoolExecutor(1) as pool:
            reply = pool.submit(cluster.call, STATUS, api.MembersRequest())
            with proxy.accept()[0] as client, socket.create_connection(tuple(address.split(":"))) as member:
                assert client.recv(4096).startswith(f"CONNECT {address} ".encode())
                client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                while not reply.done():
                    for source in select.select([client, member], [], [], 0.02)[0]:
                        (member if source is client else client).sendall(source.recv(4096))
        assert reply.result() == api.ClusterStatus()


def test_client_survives_a_frozen_member_and_its_restart(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def call_concurrently() -> list[Any]:
        return await asyncio.gather(*(cluster.call_async(STATUS, request, TIMEOUT_SECONDS) for _ in range(300)))

    request = api.MembersRequest(local=True)
    monkeypatch.setattr(_http2, "_PING_INTERVAL_SECONDS", 0.3)
    with private_member(tmp_path) as address, contextlib.closing(anneal.Cluster([address])) as cluster:
        member, pid = cluster.call(STATUS, request).answered_by, member_pid(tmp_path)
        os.kill(pid, signal.SIGSTOP)
        try:
            # The signal is asynchronous, and a thread that has not stopped yet could still answer.
            wait_until(lambda: is_frozen(pid), "the member to freeze")
            for seconds, error in ((0.05, "did not respond in time|stopped responding"), (TIMEOUT_SECONDS, "stopped responding")):
                with pytest.raises(grpc.RpcError, match=error):
                    list(cluster.watch("/anneal.v1.Events/Watch", api.WatchRequest(), seconds))
        finally:
            os.kill(pid, signal.SIGKILL)
        monkeypatch.undo()
        assert {reply.answered_by for reply in asyncio.run(call_concurrently())} == {member}
    assert not processes_using(tmp_path)
    with pytest.raises(anneal.ClusterError, match="is closed"):
        cluster.call(STATUS, request)


def test_tls_authenticates_both_sides_and_carries_large_messages(sandbox: Sandbox, monkeypatch: pytest.MonkeyPatch) -> None:
    def files(name: str) -> dict[str, str]:
        names = {"CA": "ca.crt", "CERT": f"{name}.crt", "KEY": f"{name}.key"}
        return {f"ANNEAL_TLS_{suffix}": str(sandbox.path / "tls" / file) for suffix, file in names.items()}

    def user(endpoint: str, timeout: float = TIMEOUT_SECONDS) -> str:
        with contextlib.closing(anneal.Cluster([endpoint])) as cluster:
            return cluster.call("/anneal.v1.Access/WhoAmI", api.WhoAmIRequest(), timeout).name

    for command in ("ca", "member localhost", "client deployer --role admin"):
        sandbox.run("tls", *command.split(), executable=find_binary())
    with private_member(sandbox.path / "cluster", environment=files("localhost")) as address:
        endpoint = address.replace("127.0.0.1", "localhost")
        environment = {"ANNEAL_ENDPOINTS": endpoint, **files("deployer")}
        script = sandbox.write("flow.py", FLOW)
        sandbox.run(script, "native", 10, **environment)
        # This variable moves the worker stream from grpcio to the package's own transport.
        sandbox.run(script, "large", 8_000_000, GRPC_ENABLE_FORK_SUPPORT="1", **environment)
        monkeypatch.setenv("ANNEAL_TLS_CA", environment["ANNEAL_TLS_CA"])
        assert "deployer" not in user(endpoint)
        for name, path in files("deployer").items():
            monkeypatch.setenv(name, path)
        assert "deployer" in user(endpoint)
        monkeypatch.setenv("ANNEAL_TLS_CA", environment["ANNEAL_TLS_CERT"])
        with pytest.raises(anneal.ClusterError, match="certificate verify failed"):
            user(endpoint, timeout=0)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to listen as another user")
def test_token_is_not_sent_to_another_users_listener(monkeypatch: pytest.MonkeyPatch) -> None:
    os.seteuid(65533)
    try:
        listener = socket.create_server(("127.0.0.1", 0))
    finally:
        os.seteuid(0)
    address = f"127.0.0.1:{listener.getsockname()[1]}"

    def first_byte() -> bytes:
        with listener.accept()[0] as connection:
            return connection.recv(1)

    with listener, contextlib.closing(anneal.Cluster([address], token="anneal_a_b")) as cluster:
        with pytest.raises(anneal.ClusterError, match="ANNEAL_MEMBER_USER=65533"):
            cluster.call(STATUS, api.MembersRequest())
        assert first_byte() == b""
        assert _native_stream.target_for_token(address) is None
        assert first_byte() == b""

        # Keep: a named user.
        monkeypatch.setenv("ANNEAL_MEMBER_USER", "no-such-account, 65533")
        stream = cluster.watch(STATUS, api.MembersRequest(), TIMEOUT_SECONDS)
        assert first_byte() == b"P"
        stream.cancel()
        assert _native_stream.target_for_token(address.replace("127.0.0.1", "localhost")) == address


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has socket tables")
def test_token_is_not_sent_if_the_socket_tables_are_unreadable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("anneal._transport._listener._TABLES", tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        with contextlib.closing(anneal.Cluster([address], token="anneal_a_b")) as cluster:
            with pytest.raises(anneal.ClusterError, match="mount /proc"):
                cluster.call(STATUS, api.MembersRequest())
            with listener.accept()[0] as connection:
                assert connection.recv(1) == b""


def test_token_needs_tls_beyond_loopback() -> None:
    with pytest.raises(anneal.ClusterError, match="set ANNEAL_TLS_CA for member"):
        anneal.Cluster(["127.0.0.1:7400", "member.invalid:7400"], token="anneal_a_b")
    # Keep: no token.
    anneal.Cluster(["member.invalid:7400"]).close()


def test_local_worker_ignores_the_http_proxy(sandbox: Sandbox) -> None:
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        url = f"http://127.0.0.1:{proxy.getsockname()[1]}"
        sandbox.run(sandbox.write("flow.py", FLOW), "direct", 1, http_proxy=url, https_proxy=url, no_proxy="")
        assert not select.select([proxy], [], [], 0)[0]


@pytest.mark.parametrize("module", ["gevent.monkey", "eventlet"])
def test_green_threads_avoid_grpcio(module: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, module, object())
    assert not _native_stream.is_safe()
