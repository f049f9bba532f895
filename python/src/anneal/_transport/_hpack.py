"""HTTP/2 header compression (RFC 7541) for a client that has disabled the dynamic table, so that decoding is stateless."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any

import hpack

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

# Successful responses repeat the same few blocks.
_MAX_CACHED_BLOCKS = 64
MAX_HEADER_BYTES = 1 << 20
#: Starts a connection's first block. A server that reduces its table size requires this update (RFC 9113, section 4.3.1).
DISABLE_DYNAMIC_TABLE = b"\x20"


def encode(headers: Iterable[tuple[str, str]]) -> bytes:
    """Encode headers as literals. `hpack.Encoder` would pass the headers, which include the token, to the debug log."""
    return b"".join(b"\0" + _encode_string(name) + _encode_string(value) for name, value in headers)


def _encode_string(text: str) -> bytes:
    data = text.encode()
    prefix, rest = [min(len(data), 0x7F)], len(data) - 0x7F
    if rest >= 0:
        while rest >> 7:
            prefix.append(rest & 0x7F | 0x80)
            rest >>= 7
        prefix.append(rest)
    return bytes(prefix) + data


@functools.lru_cache(_MAX_CACHED_BLOCKS)
def decode(block: bytes) -> Mapping[str, str]:
    """Decode a header block."""
    headers: Iterable[Any] = hpack.Decoder(MAX_HEADER_BYTES).decode(block, raw=True)
    return {name.decode("latin-1"): value.decode("latin-1") for name, value in headers}
