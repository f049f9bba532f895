"""Flows in web applications, under real uvicorn and gunicorn processes."""

import contextlib
import json
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from typing import Any

import pytest
from support import TIMEOUT_SECONDS, Sandbox, free_port, processes_using, wait_until

JOURNAL = """
    import asyncio, os, pathlib, threading, anneal

    def record(entry, file="journal"):
        with open(file, "a") as journal:
            journal.write(f"{entry}\\n")

    def is_held():
        return pathlib.Path("hold").exists()

    @anneal.step
    def reserve(order):
        record(f"reserved {order}")
        return order
"""
FASTAPI = """
    from fastapi import FastAPI

    app = FastAPI(lifespan=anneal.lifespan)

    @anneal.step
    async def ship(ctx, order):
        record(ctx.key, "keys")
        try:
            while is_held():
                await asyncio.sleep(0.02)
        except asyncio.CancelledError:
            record(f"cancelled {order}")
            raise
        record(f"shipped {order}")
        # The server runs its loop on the main thread.
        return {"order": order, "thread": threading.current_thread().name}

    @app.post("/async/{order}")
    async def place(order: str, wait: bool = True):
        async with anneal.flow(order) as flow:
            shipment = ship(reserve(order))
        return (await flow)[shipment] if wait else None

    @app.post("/sync/{order}")
    def place_in_thread(order: str):
        with anneal.flow(order) as flow:
            shipment = ship(reserve(order))
        return flow.wait()[shipment]

    if os.environ.get("FLOW_AT_IMPORT"):
        with anneal.flow("import") as flow:
            reserve("import")
        flow.wait()
"""
WSGI = """
    @anneal.step
    def ship(ctx, order):
        record(ctx.key, "keys")
        while is_held():
            if ctx.wait(0.02):
                raise RuntimeError("stopping")
        record(f"shipped {order}")

    def app(environ, start_response):
        with anneal.flow("a"):
            ship(reserve("a"))
        start_response("200 OK", [])
        return [b"null"]

    anneal.resume(grace=0.1)
"""
UVICORN = "uvicorn shop:app --host 127.0.0.1 --port {port}"
GUNICORN_WSGI = "gunicorn shop:app --bind 127.0.0.1:{port} --timeout 90 --graceful-timeout 90"
GUNICORN = f"{GUNICORN_WSGI} --workers 2 --worker-class uvicorn.workers.UvicornWorker"
# Well below gunicorn's graceful timeout, after which it would kill a worker that hangs.
MAX_SHUTDOWN_SECONDS = 30


class Server:
    def __init__(self, sandbox: Sandbox, command: str, **environment: str) -> None:
        self.port = free_port()
        self.program = sandbox.start("-m", *command.format(port=self.port).split(), **environment)

    def post(self, path: str) -> Any:
        def send() -> bytes:
            assert self.program.returncode is None, self.program
            connection = HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_SECONDS)
            with contextlib.closing(connection), contextlib.suppress(ConnectionRefusedError):
                connection.request("POST", path)
                response = connection.getresponse()
                assert response.status == 200, self.program
                return response.read()
            return b""

        return json.loads(wait_until(send, "the server to listen"))

    def stop(self) -> None:
        self.program.process.terminate()
        self.program.wait(check=False, timeout=MAX_SHUTDOWN_SECONDS)
        assert "Traceback" not in self.program.stderr


def start_held_order(sandbox: Sandbox, source: str, command: str) -> Server:
    sandbox.write("shop.py", JOURNAL + source)
    sandbox.write("hold", "")
    server = Server(sandbox, command)
    server.post("/async/a?wait=false")
    wait_until(lambda: sandbox.lines("keys"), "the second step to start")
    return server


def restart_and_finish(sandbox: Sandbox, command: str) -> Server:
    """Start a server, and wait for the order to ship without sending a request."""
    wait_until(lambda: not processes_using(sandbox.flows), "the member to stop")
    (sandbox.path / "hold").unlink()
    server = Server(sandbox, command)
    wait_until(lambda: "shipped a" in sandbox.lines("journal"), "the flow to resume")
    assert len(set(sandbox.lines("keys"))) == 1
    return server


@pytest.mark.parametrize("command", [UVICORN, f"{GUNICORN} --preload"], ids=["uvicorn", "gunicorn-preload"])
def test_concurrent_requests_run_steps_on_the_servers_loop(sandbox: Sandbox, command: str) -> None:
    sandbox.write("shop.py", JOURNAL + FASTAPI)
    server = Server(sandbox, command, FLOW_AT_IMPORT="1")
    processes = 2 if "gunicorn" in command else 1
    wait_until(lambda: server.program.stderr.count("startup complete") == processes, "every process to start")
    paths = {f"{kind}-{number}": f"/{kind}/{kind}-{number}" for kind in ("async", "sync") for number in range(6)}
    with ThreadPoolExecutor(len(paths)) as pool:
        responses = list(pool.map(server.post, paths.values()))
    assert responses == [{"order": order, "thread": "MainThread"} for order in paths]
    server.stop()
    assert sorted(sandbox.lines("journal")[1:]) == sorted(f"{step} {order}" for step in ("reserved", "shipped") for order in paths)


def test_gunicorn_resumes_the_flow_of_a_killed_uvicorn(sandbox: Sandbox) -> None:
    start_held_order(sandbox, FASTAPI, UVICORN).program.kill()
    server = restart_and_finish(sandbox, GUNICORN)
    assert server.post("/async/a") == {"order": "a", "thread": "MainThread"}
    assert sandbox.lines("journal") == ["reserved a", "shipped a"]


def test_shutdown_cancels_a_long_step_and_restart_resumes_it(sandbox: Sandbox) -> None:
    source = FASTAPI.replace("=anneal.lifespan", "=lambda app: anneal.lifespan(grace=0.1)")
    start_held_order(sandbox, source, UVICORN).stop()
    restart_and_finish(sandbox, UVICORN)
    assert sandbox.lines("journal") == ["reserved a", "cancelled a", "shipped a"]


def test_shutdown_lets_a_short_step_finish(sandbox: Sandbox) -> None:
    source = FASTAPI.replace("=anneal.lifespan", "=lambda app: anneal.lifespan(grace=600)")
    program = start_held_order(sandbox, source, UVICORN).program
    program.process.terminate()
    program.wait_for_output("Waiting for application shutdown")
    # Gives a premature cancellation time to show.
    time.sleep(0.3)
    (sandbox.path / "hold").unlink()
    program.wait(check=False)
    assert sandbox.lines("journal") == ["reserved a", "shipped a"]


@pytest.mark.parametrize("option", ["", "--preload"])
def test_wsgi_server_stops_promptly_and_resumes(sandbox: Sandbox, option: str) -> None:
    start_held_order(sandbox, WSGI, f"{GUNICORN_WSGI} {option}").stop()
    restart_and_finish(sandbox, f"{GUNICORN_WSGI} {option}")
    assert sandbox.lines("journal") == ["reserved a", "shipped a"]
