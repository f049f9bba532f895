"""Converts between Python values and the JSON that a cluster stores. `_values_format` describes the format."""

from ._values_codecs import register_type
from ._values_decode import decode, decode_result
from ._values_encode import encode
from ._values_format import plain
from ._values_hints import check_annotation

__all__ = ["check_annotation", "decode", "decode_result", "encode", "plain", "register_type"]
