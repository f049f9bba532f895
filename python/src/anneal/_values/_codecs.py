"""Conversions of scalar types, and the classes that stored data may refer to."""

from __future__ import annotations

import base64
import dataclasses
import datetime as dt
import decimal
import fractions
import ipaddress
import json
import pathlib
import re
import sys
import uuid
import weakref
import zoneinfo
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from ._format import OBJECT

if TYPE_CHECKING:
    from collections.abc import Callable

T = TypeVar("T")

#: Larger integers are stored in hexadecimal, because Python can be configured to reject more than 640 decimal digits.
_MAX_DECIMAL_BITS = 2_000
#: Classes that the program has annotated, registered or passed. Stored class names are never imported.
KNOWN_CLASSES: weakref.WeakValueDictionary[str, type[Any]] = weakref.WeakValueDictionary()


class Codec(NamedTuple):
    """Converts the instances of a class to and from a simpler value."""

    cls: type[Any]
    tag: str
    encode: Callable[[Any], Any]
    decode: Callable[[Any], Any]


def _format_time(value: dt.datetime | dt.time) -> str:
    """Format as ISO 8601, with the zone in brackets as in RFC 9557. Zones other than `ZoneInfo` keep only their offset."""
    zone = value.tzinfo.key if isinstance(value.tzinfo, zoneinfo.ZoneInfo) else None
    return value.isoformat() + (f"[{zone}]" if zone else "") + ("[fold=1]" if value.fold else "")


def _parse_time(cls: type[dt.datetime | dt.time], text: str) -> dt.datetime | dt.time:
    stamp, *suffixes = text.replace("]", "").split("[")
    # Python 3.10 accepts only three or six fractional digits.
    stamp = re.sub(r"(?<=:\d\d\.)\d+", lambda digits: digits[0][:6].ljust(6, "0"), stamp)
    value = written = cls.fromisoformat(stamp.replace("Z", "+00:00"))
    for suffix in suffixes:
        value = value.replace(fold=1) if suffix == "fold=1" else value.replace(tzinfo=zoneinfo.ZoneInfo(suffix))
    # The offset determines the instant. Other languages write no `fold`, and can combine `Z` with any zone.
    if isinstance(written, dt.datetime) and written.tzinfo and written.utcoffset() != value.utcoffset():
        return written.astimezone(value.tzinfo)
    return value


def _format_seconds(value: dt.timedelta) -> str:
    seconds, microseconds = divmod(abs(value // dt.timedelta.resolution), 1_000_000)
    return f"{'-' if value.days < 0 else ''}{seconds}.{microseconds:06}"


def _parse_seconds(seconds: str | float) -> dt.timedelta:
    return dt.timedelta(microseconds=round(fractions.Fraction(seconds) * 1_000_000))


def _format_bytes(value: bytes) -> str:
    return base64.b64encode(value).decode()


_STRING_CLASSES = (
    uuid.UUID,
    fractions.Fraction,
    complex,
    pathlib.PurePosixPath,
    pathlib.PureWindowsPath,
    pathlib.PurePath,
    pathlib.Path,
    ipaddress.IPv4Address,
    ipaddress.IPv6Address,
    ipaddress.IPv4Network,
    ipaddress.IPv6Network,
    ipaddress.IPv4Interface,
    ipaddress.IPv6Interface,
)
_CODECS = {
    codec.cls: codec
    for codec in (
        *(Codec(cls, cls.__name__, str, cls) for cls in _STRING_CLASSES),
        Codec(decimal.Decimal, "Decimal", str, lambda number: decimal.Decimal(str(number))),
        Codec(dt.datetime, "datetime", _format_time, lambda text: _parse_time(dt.datetime, text)),
        Codec(dt.time, "time", _format_time, lambda text: _parse_time(dt.time, text)),
        Codec(dt.date, "date", dt.date.isoformat, dt.date.fromisoformat),
        Codec(dt.timedelta, "timedelta", _format_seconds, _parse_seconds),
        Codec(bytes, "bytes", _format_bytes, lambda text: base64.b64decode(text, validate=True)),
        Codec(bytearray, "bytearray", _format_bytes, lambda text: bytearray(base64.b64decode(text, validate=True))),
    )
}
CODECS_BY_TAG = {
    codec.tag: codec
    for codec in (
        *_CODECS.values(),
        # Used only for large integers, non-finite floats and strings that are not valid Unicode.
        Codec(int, "int", lambda value: hex(value) if value.bit_length() > _MAX_DECIMAL_BITS else str(value), lambda text: int(text, 0)),
        Codec(float, "float", repr, float),
        Codec(str, "str", json.dumps, json.loads),
    )
}


def register_type(cls: type[T], *, encode: Callable[[T], Any], decode: Callable[[Any], T]) -> None:
    """Allow instances of `cls` and its subclasses as arguments, results and signal payloads.

    Register the class before defining the steps that return it, in every process that runs or calls those steps.

    Args:
        cls: The class. A registration takes precedence over built-in support.
        encode: Converts an instance to any supported value. Equal instances must produce equal values.
        decode: Converts that value back to an instance.

    """
    if not isinstance(cls, type) or cls in (object, type(None), bool, int, float, str, list, tuple, dict):
        raise TypeError(f"cannot register {cls!r}: expected a class other than the JSON types")
    _CODECS[cls] = Codec(cls, OBJECT, encode, decode)
    remember(cls)


def codec_for(cls: type[Any]) -> Codec | None:
    """Return the codec of a class or of its nearest base class."""
    for base in cls.__mro__:
        if codec := _CODECS.get(base):
            return codec
    if is_pydantic_secret(cls):
        return Codec(cls, OBJECT, cls.get_secret_value, cls)
    return None


def class_name(cls: type[Any]) -> str:
    """Return the name that identifies a class in stored data."""
    return f"{cls.__module__}.{cls.__qualname__}"


def remember(cls: type[Any]) -> str:
    """Allow stored data to refer to a class, and return the name of the class."""
    name = class_name(cls)
    KNOWN_CLASSES[name] = cls
    return name


def is_model(cls: type[Any]) -> bool:
    """Return whether a class is a pydantic 2 model, without importing pydantic."""
    return getattr(sys.modules.get("pydantic.main"), "BaseModel", None) in cls.__mro__ and hasattr(cls, "model_construct")


def is_pydantic_secret(cls: type[Any]) -> bool:
    """Return whether a class is one of pydantic's secret types, which pydantic itself would serialize as asterisks."""
    return "pydantic" in sys.modules and hasattr(cls, "get_secret_value")


def is_secret_class(name: str) -> bool:
    """Return whether a stored class name refers to one of pydantic's secret types, or to a known subclass."""
    return name.startswith("pydantic.types.Secret") or is_pydantic_secret(KNOWN_CLASSES.get(name, object))


def is_record(cls: type[Any]) -> bool:
    """Return whether the instances of a class are stored field by field."""
    return dataclasses.is_dataclass(cls) or is_model(cls)


def is_named_tuple(cls: type[Any]) -> bool:
    """Return whether a class is a named tuple."""
    return issubclass(cls, tuple) and hasattr(cls, "_fields")


def field_adapter(model: type[Any], name: str) -> Any:
    """Return pydantic's converter for a model field that has no codec, such as a URL."""
    return sys.modules["pydantic"].TypeAdapter(model.model_fields[name].rebuild_annotation())
