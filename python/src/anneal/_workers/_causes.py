"""Keeps secrets out of the exceptions that tracebacks show as the cause of a failed step."""

from __future__ import annotations

import traceback
from typing import TYPE_CHECKING, Any

from anneal._errors import AnnealError

if TYPE_CHECKING:
    from collections.abc import Iterator


def without_secrets(error: BaseException, secrets: Any) -> BaseException:
    """Return `error`, or a stand-in if `error` or one of its causes quotes a string of the JSON value `secrets`."""
    text = "".join(traceback.TracebackException.from_exception(error, limit=0).format())
    is_quoted = any(secret in text or repr(secret)[1:-1] in text for secret in _strings(secrets))
    return without_text(error) if is_quoted else error


def without_text(error: BaseException) -> BaseException:
    """Return a stand-in with only the frames of `error`, and the name of its type."""
    if isinstance(error, HiddenError):
        return error
    return HiddenError(f"{type(error).__name__}, whose text is hidden because it quotes a secret").with_traceback(error.__traceback__)


class HiddenError(AnnealError):
    """Stands in for an exception that quotes a secret."""


def _strings(value: Any) -> Iterator[str]:
    if isinstance(value, str) and value:
        yield value
    elif isinstance(value, (dict, list)):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _strings(item)
