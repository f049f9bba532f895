"""Durable workflows of Python steps, run by an Anneal cluster.

Independent steps run in parallel. A flow resumes after any process crashes, and each step can have an undo function
that rolls it back when the flow fails.
"""

from . import _installation
from ._calls import Result
from ._cluster import Cluster, connect
from ._context import Context
from ._errors import AnnealError, ClusterError, Fail, FlowCancelled, Pending, Retry, StepFailed
from ._flows._flow import Flow, flow
from ._flows._handle import FlowHandle, FlowStatus, attach
from ._flows._results import Change, Results
from ._flows._waits import sleep, wait_for_signal
from ._identity import identify
from ._retry import RetryPolicy
from ._serving import lifespan, resume
from ._steps import Step, step
from ._values import register_type
from ._workers._worker import Worker, worker

__all__ = [
    "AnnealError",
    "Change",
    "Cluster",
    "ClusterError",
    "Context",
    "Fail",
    "Flow",
    "FlowCancelled",
    "FlowHandle",
    "FlowStatus",
    "Pending",
    "Result",
    "Results",
    "Retry",
    "RetryPolicy",
    "Step",
    "StepFailed",
    "Worker",
    "attach",
    "connect",
    "flow",
    "identify",
    "lifespan",
    "register_type",
    "resume",
    "sleep",
    "step",
    "wait_for_signal",
    "worker",
]

_installation.warn_about_conflict()
