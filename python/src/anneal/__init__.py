"""Durable workflows of Python steps, run by an Anneal cluster.

Independent steps run in parallel. A flow resumes after any process crashes, and each step can have an undo function
that rolls it back when the flow fails.
"""

from ._calls import Result
from ._cluster import Cluster, connect
from ._errors import AnnealError, ClusterError, Fail, Retry, StepFailed
from ._flow import Change, Flow, Results, flow
from ._steps import Context, Step, step
from ._worker import Worker, worker

__all__ = [
    "AnnealError",
    "Change",
    "Cluster",
    "ClusterError",
    "Context",
    "Fail",
    "Flow",
    "Result",
    "Results",
    "Retry",
    "Step",
    "StepFailed",
    "Worker",
    "connect",
    "flow",
    "step",
    "worker",
]
