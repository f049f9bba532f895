"""What steps raise to say how a failure is to be taken, and what flows raise."""

from __future__ import annotations


class AnnealError(Exception):
    """Whatever this package raises by itself."""


class ClusterError(AnnealError):
    """The cluster has refused something, or does not answer."""

    reason: str = ""
    """The stable code of the error, such as `stack_not_found`. Empty if no member responded."""

    problem_codes: tuple[str, ...] = ()
    """The codes of the template's problems, if `reason` is `invalid_template`."""


class StepFailed(AnnealError):
    """A step of a flow has failed. Its own exception, if it was raised in this process, is the cause."""

    def __init__(self, step: str, message: str) -> None:
        """Name the step, and what it said."""
        super().__init__(f"{step}: {message}")
        self.step = step


class Retry(AnnealError):
    """Raised by a step: it may go well later. `after` is when to try again, in seconds."""

    def __init__(self, message: str, after: float | None = None) -> None:
        """Say why, and when."""
        super().__init__(message)
        self.after = after


class Fail(AnnealError):
    """Raised by a step: to try again would change nothing."""
