"""Protobuf message classes, built at import time from the descriptors bundled in `wire.bin`."""

from __future__ import annotations

import functools
from importlib import resources
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

_FILES = descriptor_pb2.FileDescriptorSet.FromString(resources.files(__package__).joinpath("wire.bin").read_bytes())
_POOL = descriptor_pool.DescriptorPool()
for _file in _FILES.file:
    _POOL.AddSerializedFile(_file.SerializeToString())


class Package:
    """Exposes the message classes of a protobuf package as attributes."""

    def __init__(self, name: str) -> None:
        """Resolve messages in the protobuf package `name`."""
        self._name = name

    def __getattr__(self, name: str) -> Any:
        """Return the class of the message `name`, and cache it."""
        message_class = message_factory.GetMessageClass(_POOL.FindMessageTypeByName(f"{self._name}.{name}"))
        setattr(self, name, message_class)
        return message_class


@functools.cache
def response_class(method: str) -> Any:
    """Return the response class of a gRPC method, given as `/package.Service/Method`."""
    service, name = method.lstrip("/").split("/")
    return message_factory.GetMessageClass(_POOL.FindServiceByName(service).methods_by_name[name].output_type)


api = Package("anneal.v1")
work = Package("anneal.worker.v1")
