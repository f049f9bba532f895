"""Converts between Python values and the JSON that a cluster stores. `_format` describes the format."""

from ._codecs import register_type
from ._decode import decode, decode_result
from ._encode import encode
from ._format import plain
from ._hints import check_annotation

__all__ = ["check_annotation", "decode", "decode_result", "encode", "plain", "register_type"]
