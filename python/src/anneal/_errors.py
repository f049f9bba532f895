"""Exceptions raised by flows, and exceptions that steps raise to control retries."""

from __future__ import annotations


class AnnealError(Exception):
    """Base class of this package's exceptions."""


class ClusterError(AnnealError):
    """The cluster rejected a request or is unreachable."""

    reason: str = ""
    """The stable code of the error, such as `stack_not_found`. Empty if no member responded."""

    problem_codes: tuple[str, ...] = ()
    """The codes of the template's problems, if `reason` is `invalid_template`."""


class StepFailed(AnnealError):
    """A step of a flow failed.

    If the step ran in this process, `__cause__` is the exception that the step raised. If that exception quotes a secret,
    `__cause__` has only its frames and the name of its type.
    """

    def __init__(self, step: str, message: str) -> None:
        """Store the name of the failed step and its error message."""
        super().__init__(f"{step}: {message}")
        self.step = step

    def __reduce__(self) -> tuple[object, ...]:
        """Support pickling, which process pools and task queues use to return exceptions."""
        return type(self), (self.step, str(self).removeprefix(f"{self.step}: ")), vars(self)


class Retry(AnnealError):
    """Raised by a step to report a transient failure and request a retry."""

    def __init__(self, message: str, after: float | None = None) -> None:
        """Store the error message and `after`, the delay before the retry in seconds."""
        super().__init__(message)
        self.after = after


class Pending(Retry):
    """Raised by a step that has had no effect and must be called again later. Unlike `Retry`, uses no attempt."""


class Fail(AnnealError):
    """Raised by a step to report a permanent failure that a retry would not fix."""


class FlowCancelled(AnnealError):
    """The flow was paused, rolled back or deleted before it finished."""
