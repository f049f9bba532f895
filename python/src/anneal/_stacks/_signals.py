"""Sends named signals to the inbox of a flow's stack."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from anneal._values import encode
from anneal._wire import api

from ._stack import request_id

if TYPE_CHECKING:
    from anneal._cluster import Cluster

# A signal's name is part of the name of its wait, and must be valid in a resource name.
_MAX_NAME_LENGTH = 100


def check_signal_name(name: object) -> None:
    """Raise `ValueError` if `name` cannot name a signal."""
    if not (isinstance(name, str) and 0 < len(name) <= _MAX_NAME_LENGTH and name.isprintable() and "/" not in name):
        raise ValueError(f"invalid signal name {name!r}: use 1 to {_MAX_NAME_LENGTH} printable characters other than '/'")


def send_signal(cluster: Cluster, flow: str, name: str, payload: object = None) -> None:
    """Queue a signal, and return once the cluster has stored it."""
    check_signal_name(name)
    try:
        body = json.dumps({"signal": name, "payload": encode(payload)})
    except TypeError as error:
        raise TypeError(f"payload of signal {name!r}: {error}") from None
    request = api.SignalRequest(request_id=request_id(), namespace=cluster.namespace, stack=flow, json=body)
    cluster.call("/anneal.v1.Signals/Send", request)
