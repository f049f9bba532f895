"""Calls a provider over version 5 of the plugin protocol. Unlike a tool, this client need not validate."""

import contextlib
import json
import subprocess
from collections import defaultdict
from pathlib import Path
from typing import Any

import grpc
import msgpack

MAGIC_COOKIE = "d602bf8f470bc67ca7faa0386276bbdd4330efaf76d1a219cb4d6991ca9872b2"
CALL_SECONDS = 60
ERROR_SEVERITY = 1

# The values of each field of a Protocol Buffers message, by the field's number.
Message = defaultdict[int, list[Any]]


class ProviderError(Exception):
    """The provider returned an error diagnostic."""


def encode(fields: dict[int, bytes]) -> bytes:
    """Encodes a message whose fields are all strings, bytes or messages, with numbers below 16."""
    data = bytearray()
    for number, value in fields.items():
        data.append(number << 3 | 2)
        length = len(value)
        while length >= 0x80:
            data.append(length & 0x7F | 0x80)
            length >>= 7
        data += bytes([length]) + value
    return bytes(data)


def decode(data: bytes) -> Message:
    position = 0

    def varint() -> int:
        nonlocal position
        value = shift = 0
        while True:
            byte = data[position]
            position += 1
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return value

    fields: Message = defaultdict(list)
    while position < len(data):
        key = varint()
        value = varint()
        if key & 7 == 2:
            fields[key >> 3].append(data[position : position + value])
            position += value
        else:
            fields[key >> 3].append(value)
    return fields


def dynamic(value: object) -> bytes:
    return encode({1: msgpack.packb(value)})


class Block:
    """The schema of a provider's or a resource's arguments."""

    def __init__(self, data: bytes) -> None:
        fields = decode(data)
        attributes = [decode(it) for it in fields[2]]
        blocks = [decode(it) for it in fields[3]]
        self.types = {it[1][0].decode(): json.loads(it[2][0]) for it in attributes}
        self.blocks = {it[1][0].decode(): Block(it[2][0]) for it in blocks}
        self.required = {it[1][0].decode() for it in attributes + blocks if it[4]}

    def value(self, given: dict[str, Any]) -> dict[str, Any]:
        """Adds the arguments that `given` omits, as nulls."""
        value = {name: given.get(name) for name in self.types}
        for name, block in self.blocks.items():
            value[name] = [block.value(it) for it in given[name]] if name in given else None
        return value


class Plugin:
    def __init__(self, executable: Path, env: dict[str, str], cleanup: contextlib.ExitStack) -> None:
        env = env | {"TF_PLUGIN_MAGIC_COOKIE": MAGIC_COOKIE, "PLUGIN_PROTOCOL_VERSIONS": "5", "TF_LOG_SDK": "off"}
        process = subprocess.Popen([executable], env=env, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        cleanup.enter_context(process)
        cleanup.callback(process.kill)
        assert process.stdout
        socket = process.stdout.readline().split("|")[3]
        self.channel = grpc.insecure_channel(f"unix:{socket}", [("grpc.max_receive_message_length", -1)])
        self.schemas = self.call("GetSchema", {}, diagnostics=4)
        self.resources = {it[1][0].decode(): it[2][0] for it in map(decode, self.schemas[2])}

    def call(self, method: str, request: dict[int, bytes], diagnostics: int) -> Message:
        """`diagnostics` is the number of the response's field with the errors."""
        send = self.channel.unary_unary(f"/tfplugin5.Provider/{method}")
        response = decode(send(encode(request), timeout=CALL_SECONDS))
        for diagnostic in map(decode, response[diagnostics]):
            if diagnostic[1] == [ERROR_SEVERITY]:
                raise ProviderError(b" ".join(diagnostic[2] + diagnostic[3]).decode())
        return response

    def configure(self, settings: dict[str, Any]) -> None:
        config = dynamic(Block(decode(self.schemas[1][0])[2][0]).value(settings))
        self.call("Configure", {1: b"1.12.0", 2: config}, diagnostics=1)

    def block(self, type_name: str) -> Block:
        return Block(decode(self.resources[type_name])[2][0])

    def identities(self) -> dict[str, list[str]]:
        """Returns the identity attributes of each type that has an identity."""
        entries = map(decode, self.call("GetResourceIdentitySchemas", {}, diagnostics=2)[1])
        return {it[1][0].decode(): [decode(each)[1][0].decode() for each in decode(it[2][0])[2]] for it in entries}

    def exists(self, type_name: str, identity: dict[str, str]) -> bool:
        """Imports by identity and reads, as Anneal's lookup does."""
        name = type_name.encode()
        imported = self.call("ImportResourceState", {1: name, 4: encode({1: dynamic(identity)})}, diagnostics=2)
        stub = decode(imported[1][0])
        request = {1: name, 2: stub[2][0], 3: b"".join(stub[3]), 6: b"".join(stub[4])}
        [state] = self.call("ReadResource", request, diagnostics=2)[1]
        return msgpack.unpackb(decode(state)[1][0]) is not None

    def create(self, type_name: str, arguments: dict[str, Any]) -> None:
        config = dynamic(self.block(type_name).value(arguments))
        request = {1: type_name.encode(), 2: dynamic(None), 3: config, 4: config}
        plan = self.call("PlanResourceChange", request, diagnostics=4)
        self.call("ApplyResourceChange", request | {3: plan[1][0], 5: b"".join(plan[3])}, diagnostics=3)
