"""Keeps a flow's secrets out of the text that this process prints itself: warnings, and the cause of a failed step."""

from __future__ import annotations

import base64
import traceback
from typing import TYPE_CHECKING, Any

from anneal._bounded import BoundedDict
from anneal._errors import AnnealError
from anneal._values._format import RECORD, entries, split_sequence, tag_of

if TYPE_CHECKING:
    from collections.abc import Iterator

MASK = "******"
# In characters. A shorter string occurs in most texts by chance, and the cluster does not search for it either.
_MIN_SECRET_LENGTH = 3
# After an eviction, only the secrets of the step that is running are certain to be known.
_MAX_SECRETS = 100_000
#: The flow and the text of each secret argument that this process has declared or received.
_KNOWN: BoundedDict[tuple[str, str], None] = BoundedDict(_MAX_SECRETS)


class HiddenError(AnnealError):
    """Stands in for an exception that quotes a secret."""


def remember_secret(flow: str, data: Any) -> None:
    """Record the stored form of a secret argument. Any step of the flow may receive its value through a result."""
    for text in _texts(data):
        if len(text) >= _MIN_SECRET_LENGTH:
            _KNOWN[flow, text] = None


def masked(flow: str, text: str) -> str:
    """Return `text` without the known secrets of `flow`."""
    # Other threads add entries, so iterate over a copy.
    secrets = [secret for owner, secret in list(_KNOWN) if owner == flow]
    for secret in sorted(secrets, key=len, reverse=True):
        text = text.replace(secret, MASK).replace(repr(secret)[1:-1], MASK)
    return text


def without_secrets(flow: str, error: BaseException) -> BaseException:
    """Return `error`, or a stand-in if `error` or one of its causes quotes a known secret of `flow`."""
    text = "".join(traceback.TracebackException.from_exception(error, limit=0).format())
    return error if masked(flow, text) == text else without_text(error)


def without_text(error: BaseException) -> BaseException:
    """Return a stand-in with only the frames of `error`, and the name of its type."""
    if isinstance(error, HiddenError):
        return error
    return HiddenError(f"{type(error).__name__}, whose text is hidden because it quotes a secret").with_traceback(error.__traceback__)


def _texts(data: Any) -> Iterator[str]:
    """Yield the strings by which a message would quote the parts of a stored value."""
    if tag_of(data) in ("bytes", "bytearray"):
        content = base64.b64decode(data["value"])
        yield from (data["value"], repr(content)[2:-1], content.decode(errors="replace"))
    elif isinstance(data, list):
        for item in split_sequence(data)[0]:
            yield from _texts(item)
    elif tag_of(data) not in (None, RECORD):
        yield from _texts(data.get("value"))
    elif isinstance(data, dict):
        for item in entries(data).values():
            yield from _texts(item)
    elif isinstance(data, (str, int, float)) and not isinstance(data, bool):
        yield str(data)
