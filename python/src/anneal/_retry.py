"""Retry policies of steps."""

from __future__ import annotations

import math
from dataclasses import dataclass

_MIN_DELAY_SECONDS = 0.1
_MAX_DELAY_SECONDS = 365 * 24 * 60 * 60
_MAX_ATTEMPTS = 2**32 - 1
_DEFAULT_MAX_DELAY_SECONDS = 300.0
Errors = type[BaseException] | tuple[type[BaseException], ...]


@dataclass(frozen=True, kw_only=True)
class RetryPolicy:
    """How often, how soon and after which errors a step is retried. Pass it as the step's `retry` option.

    A policy also declares that the step is safe to repeat after a timeout or a dropped connection.
    """

    attempts: int = 5
    """The number of attempts, including the first. An attempt during which the worker stops counts too."""
    delay: float = 1.0
    """The seconds before the second attempt. The delay doubles after each further attempt."""
    max_delay: float | None = None
    """The longest delay in seconds. Defaults to five minutes, or to `delay` if that is longer."""
    on: Errors = ()
    """The exceptions to retry, besides `Retry`, `ConnectionError` and `TimeoutError`."""
    never: Errors = ()
    """The exceptions that fail the step at once, even if they would otherwise be retried."""

    def __post_init__(self) -> None:
        """Reject values that the cluster could not honour."""
        if type(self.attempts) is not int or not 1 <= self.attempts <= _MAX_ATTEMPTS:
            raise ValueError(f"attempts must be a positive integer, not {self.attempts!r}")
        for name, value, least in (("delay", self.delay, _MIN_DELAY_SECONDS), ("max_delay", self.max_delay, self.delay)):
            if value is None and name == "max_delay":
                continue
            if not (isinstance(value, (int, float)) and least <= value <= _MAX_DELAY_SECONDS):
                raise ValueError(f"{name} must be a number of seconds from {least} up to a year, not {value!r}")
        for name in ("on", "never"):
            given = getattr(self, name)
            errors = tuple(given) if isinstance(given, (tuple, list, set, frozenset)) else (given,)
            for error in errors:
                if not (isinstance(error, type) and issubclass(error, BaseException)):
                    raise TypeError(f"{name}: {error!r} is not an exception class")
            object.__setattr__(self, name, errors)


def declared_fields(policy: RetryPolicy) -> dict[str, int]:
    """Return the fields of the policy's declaration for the cluster."""
    longest = policy.max_delay or max(policy.delay, _DEFAULT_MAX_DELAY_SECONDS)
    return {"attempts": policy.attempts, "delay_ms": math.ceil(policy.delay * 1000), "max_delay_ms": math.ceil(longest * 1000)}
