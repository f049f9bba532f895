"""Steps in Python, each with its undo, that an Anneal cluster carries out.

They run in parallel where nothing stands against it, survive the death of any program, and are taken back when one fails.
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
