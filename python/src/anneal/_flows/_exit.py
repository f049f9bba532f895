"""Waits at exit for the flows that a script started but never waited for."""

from __future__ import annotations

import contextlib
import os
import sys
import threading
import time
from typing import TYPE_CHECKING, Any

from anneal import _identity, _launchers
from anneal._cluster import Cluster, on_close
from anneal._errors import ClusterError, FlowCancelled
from anneal._fork import after_fork
from anneal._workers import _local_worker
from anneal._workers._failures import OWNERSHIP_CHECK

from ._watch import Completion, wait

if TYPE_CHECKING:
    from anneal._stacks._stack import StackClient

# Above this number of flows, starting a flow also checks older flows and drops those that no longer need this process.
_MAX_UNCHECKED_FLOWS = 1_000
_CHECKS_PER_START = 2
_CHECK_INTERVAL_SECONDS = 0.5
# An exiting script does not wait for a retry that is further away than this. The default retry delays are shorter.
_MAX_RETRY_DELAY_SECONDS = 300
# Includes a margin for the difference between the clocks of this process and the member.
_MAX_OWNERSHIP_DELAY_SECONDS = 2


class _State:
    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.flows: dict[tuple[Cluster, str], Completion] = {}
        self.has_failed = False
        self.is_installed = False


_state = _State()


def install() -> None:
    """Start the thread that outlives the main thread. An `atexit` handler would not run in a `multiprocessing` child."""
    with _state.lock:
        if not _state.is_installed:
            _state.is_installed = True
            threading.Thread(target=_finish, name="anneal-finish", daemon=False).start()


def remember(completion: Completion) -> None:
    """Wait for a flow at exit, unless this process is a server or an interactive session."""
    if _local_worker.is_serving() or _identity.is_server() or _launchers.is_interactive():
        return
    with _state.lock:
        _state.flows[completion.stack.cluster, completion.stack.name] = completion
    for _ in range(_CHECKS_PER_START):
        if len(_state.flows) > _MAX_UNCHECKED_FLOWS and (oldest := _pop_oldest()) and _needs_process(oldest):
            with _state.lock:
                _state.flows.setdefault((oldest.stack.cluster, oldest.stack.name), oldest)


def discard(stack: StackClient) -> None:
    """Do not wait for a flow at exit."""
    with _state.lock:
        _state.flows.pop((stack.cluster, stack.name), None)


@on_close
def forget(cluster: Cluster) -> None:
    """Do not wait for any flow of a cluster at exit."""
    with _state.lock:
        _state.flows = {key: completion for key, completion in _state.flows.items() if key[0] is not cluster}


def _pop_oldest() -> Completion | None:
    with _state.lock:
        return _state.flows.pop(next(iter(_state.flows))) if _state.flows else None


def _needs_process(completion: Completion) -> bool:
    try:
        return completion.check() is None and not _long_wait(completion.stack)
    except ClusterError:
        return True
    except Exception as error:  # noqa: BLE001 - the caller started a different flow
        _report(completion, error)
        return False


def _long_wait(stack: StackClient) -> str | None:
    """Return the name of a step that waits for time or for a signal, if the flow has no other work."""
    waiting = None
    for resource in stack.resources(phases=["waiting", "ready", "in_flight", "unwanted"]):
        is_pending = resource.retry_at_ms and not resource.attempts and not _checks_ownership(stack, resource)
        if resource.action:
            return None
        awaits_signal = resource.awaits_signal and resource.phase != "unwanted"
        if awaits_signal or is_pending or resource.retry_at_ms / 1000 > time.time() + _MAX_RETRY_DELAY_SECONDS:
            waiting = resource.name
        elif resource.phase == "ready" or resource.retry_at_ms:
            return None
    return waiting


def _checks_ownership(stack: StackClient, resource: Any) -> bool:
    # Only the first poll has an event, so a distant poll is the step's own.
    if resource.retry_at_ms / 1000 > time.time() + _MAX_OWNERSHIP_DELAY_SECONDS:
        return False
    event = next(stack.recent_events(resource=resource.name, page_size=1), None)
    return event is not None and (event.kind == "created" or OWNERSHIP_CHECK in event.text)


def _finish_flow(completion: Completion) -> None:
    while completion.check() is None:
        if not completion.awaits_rollback and (step := _long_wait(completion.stack)):
            print(f"flow {completion.stack.name} is waiting at {step}: run the program again to continue the flow", file=sys.stderr)
            return
        with contextlib.suppress(TimeoutError):
            wait(completion, _CHECK_INTERVAL_SECONDS)
            return


def _report(completion: Completion, error: Exception) -> None:
    if not isinstance(error, FlowCancelled):
        print(f"flow {completion.stack.name}: {error}", file=sys.stderr)
        _state.has_failed = True


def _finish() -> None:
    threading.main_thread().join()
    while completion := _pop_oldest():
        try:
            _finish_flow(completion)
        except Exception as error:  # noqa: BLE001 - no caller is left to handle the exception
            _report(completion, error)
    _local_worker.close_all()
    if _state.has_failed:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(1)


@after_fork
def _reset() -> None:
    global _state  # noqa: PLW0603 - the parent finishes its own flows
    _state = _State()


install()
