"""A worker's stream to a member: registration, leases, reconnection and the threads that handle calls."""

from __future__ import annotations

import functools
import logging
import queue
import sys
import threading
import time
from typing import TYPE_CHECKING, Any

import grpc

from anneal._context import Context
from anneal._embedded import is_embedded
from anneal._errors import ClusterError
from anneal._threads import DaemonPool
from anneal._wire import work

from ._flow_hints import WATCHED_FLOWS

if TYPE_CHECKING:
    from collections.abc import Callable

    from anneal._cluster import Cluster
    from anneal._transport._rpc import Outbox

_METHOD = "/anneal.worker.v1.Workers/Serve"
# Without grpcio, a member disconnects a worker whose step holds the GIL for long, and the lease expires in the meantime.
_EMBEDDED_GRACE_SECONDS = 5.0
_RECONNECT_DELAY_SECONDS = 0.5
_REJECTION_CODES = (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNAUTHENTICATED)
_log = logging.getLogger("anneal")


class WorkerStream:
    """Serves one set of type declarations, and reconnects until it is drained or rejected."""

    def __init__(self, cluster: Cluster, hello: Any, execute: Callable[[Any, Context], Any]) -> None:
        """Connect in a background thread. `execute` returns the answer to a call, and must not raise."""
        self.hello = hello
        self.registered = threading.Event()
        # Used instead of `Thread.join`: after a signal interrupts a join, Python treats the thread as finished.
        self.stopped = threading.Event()
        self.rejection: str | None = None
        self.last_error: str | None = None
        self._cluster = cluster
        self._execute = execute
        self._threads = DaemonPool(max(hello.capacity, 1))
        self._outbox: Outbox = queue.SimpleQueue()
        self._responses: Any = None
        # Call ids are scoped to a connection, which its outbox identifies.
        self._running: dict[tuple[Outbox, int], Context] = {}
        self._draining = threading.Event()
        self._lock = threading.Lock()
        self._lease_expiry = 0.0
        threading.Thread(target=self._run, name="anneal-worker", daemon=True).start()

    @property
    def is_idle(self) -> bool:
        """Whether no call is running."""
        return not self._running

    def drain(self) -> None:
        """Accept no more calls. The member ends the stream once the results of the running calls are committed."""
        with self._lock:
            self._draining.set()
            self._outbox.put(work.FromWorker(leaving=work.Leaving()))

    def cancel(self) -> None:
        """Cancel the running calls."""
        for ctx in list(self._running.values()):
            ctx.cancel()

    def abort(self) -> None:
        """Disconnect immediately. The cluster recovers unanswered calls as it does after a crash."""
        self.drain()
        if responses := self._responses:
            responses.cancel()

    def _run(self) -> None:
        try:
            while self._connect():
                self._receive()
                if self.rejection is not None or self._draining.is_set():
                    break
                self._cancel_at_lease_expiry()
                self._cluster.switch_endpoint()
                self._draining.wait(_RECONNECT_DELAY_SECONDS)
        except ClusterError as error:
            self.rejection = str(error)
        finally:
            self.cancel()
            self._threads.close()
            self.stopped.set()

    def _connect(self) -> bool:
        with self._lock:
            if self._draining.is_set():
                return False
            self._outbox, self._responses = self._cluster.open_stream(_METHOD)
            self._outbox.put(work.FromWorker(hello=self.hello))
        return True

    def _receive(self) -> None:
        try:
            for message in self._responses:
                self._handle_message(message)
        except grpc.RpcError as error:
            if error.code() in _REJECTION_CODES:
                self.rejection = error.details() or error.code().name
            self.last_error = error.details()
            _log.debug("lost the connection to the member: %s", error.details())
        finally:
            self.registered.clear()
            self._outbox.put(None)

    def _cancel_at_lease_expiry(self) -> None:
        """Let running steps continue only if the worker reconnects in time, because they may be reassigned otherwise."""
        if self._running:
            grace = _EMBEDDED_GRACE_SECONDS if is_embedded(self._cluster.endpoints[0]) else 0
            timer = threading.Timer(max(self._lease_expiry - time.monotonic(), grace), self._cancel_unless_reconnected)
            timer.daemon = True
            timer.start()

    def _cancel_unless_reconnected(self) -> None:
        if not self.registered.is_set():
            self.cancel()

    def _handle_message(self, message: Any) -> None:
        kind = message.WhichOneof("message")
        if kind is None:
            # An empty message is a ping.
            self._outbox.put(work.FromWorker())
        elif kind == "welcome":
            self.registered.set()
        elif kind == "call":
            call, outbox = message.call, self._outbox
            # Registered on this thread, because the next message may cancel the call.
            ctx = self._running[outbox, call.id] = Context(call, functools.partial(_progress, call, outbox))
            self._threads.submit(functools.partial(self._handle_call, call, ctx, outbox))
        elif kind == "cancel" and (running := self._running.get((self._outbox, message.cancel.call))):
            running.cancel()
        elif kind == "lease":
            self._lease_expiry = time.monotonic() + message.lease.ends_in_ms / 1000
            if message.lease.ends_in_ms == 0:
                # A new stream can report an expired lease before it receives its first lease. Cancel only this stream's
                # steps, so that the steps of the previous stream keep running.
                for (origin, _), ctx in list(self._running.items()):
                    if origin is self._outbox:
                        ctx.cancel()

    def _handle_call(self, call: Any, ctx: Context, outbox: Outbox) -> None:
        answer = self._execute(call, ctx)
        del self._running[outbox, call.id]
        outbox.put(work.FromWorker(answer=answer))


def _progress(call: Any, outbox: Outbox, text: str) -> None:
    """Send a step's progress message to the cluster, and print it if the flow is awaited on a terminal."""
    outbox.put(work.FromWorker(progress=work.Progress(call=call.id, text=text)))
    if (printed_steps := WATCHED_FLOWS.get(call.stack)) is not None:
        printed_steps.add(call.resource)
        line = "".join(char if char.isprintable() else " " for char in f"{call.resource}  {text}")
        print(line, file=sys.stderr)


def declare(cluster: Cluster, types: list[Any]) -> None:
    """Register resource types with the cluster without offering to run them."""
    hello = work.Hello(name="types", only_declares=True, types=types, namespace=cluster.namespace)
    cluster.call_bidirectional(_METHOD, [work.FromWorker(hello=hello)])
