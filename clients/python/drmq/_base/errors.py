# SPDX-License-Identifier: Apache-2.0
from typing import Any

from .values import DELAY_MS_MAX, Duration, milliseconds


class Error(Exception):
    """The base of this package's exceptions."""


class GatewayError(Error):
    """A request to the gateway failed.

    Attributes:
        status: The HTTP status, or 0 if there was no response.
        problem: The gateway's error object, which is empty if it sent none.
        retriable: Whether the same request may succeed later.
    """

    _was_repeated = False  # if the request was retried, an earlier attempt may have taken effect

    def __init__(self, message: str, status: int = 0, problem: dict[str, Any] | None = None) -> None:
        super().__init__(message)
        self.status = status
        self.problem = problem or {}
        self.retriable = status in (0, 408, 429) or (status >= 500 and status != 501)


class JobFailed(Error):
    """The job is a dead letter. The message has the error of its last attempt."""


class NoResult(Error):
    """The job was cancelled, or has ended and has no stored result."""


class JobNotFound(NoResult):
    """The queue has no job with the id, or no longer knows of it."""


class JobExpired(NoResult):
    """The job expired before any attempt succeeded."""


class ResultTimeout(Error, TimeoutError):
    """The job has not ended in time. It stays queued."""


class SoftTimeout(Error):
    """It is raised in a handler that has run for its `soft_timeout`. The handler can clean up until `timeout`."""

    def __init__(self, message: str = "The job exceeded its soft time limit") -> None:
        super().__init__(message)


class PermanentFailure(Error):
    """Raise it in a handler to make the job a dead letter without further attempts."""


class Retry(Error):
    """Raise it in a handler to choose the delay before the next attempt. It uses up an attempt, like other errors.

    Attributes:
        after_ms: The delay in milliseconds, or None for the usual back-off.
    """

    def __init__(self, message: str = "The handler asked for a retry", *, after: Duration | None = None) -> None:
        super().__init__(message)
        self.after_ms = None if after is None else milliseconds("after", after, 0, DELAY_MS_MAX)


class Snooze(Error):
    """Raise it in a handler to run the job again after this time. It is not a failure, and uses no attempt.

    Attributes:
        after_ms: The delay in milliseconds.
    """

    def __init__(self, after: Duration) -> None:
        super().__init__(after)
        self.after_ms = milliseconds("Snooze", after, 0, DELAY_MS_MAX)


def leaves_of(error: BaseException) -> list[BaseException]:
    if isinstance(error, BaseExceptionGroup):
        return [leaf for one in error.exceptions for leaf in leaves_of(one)]
    return [error]


def sole_error(error: BaseException) -> BaseException:
    """Returns the exception that decides a job's outcome if `error` is an exception group.

    That is the group's only exception, its first if all are PermanentFailure, or the longest Snooze if all are Snooze.
    Any other error is returned unchanged.
    """
    leaves = leaves_of(error)
    if len(leaves) == 1 or all(isinstance(leaf, PermanentFailure) for leaf in leaves):
        return leaves[0]
    snoozes = [leaf for leaf in leaves if isinstance(leaf, Snooze)]
    return max(snoozes, key=lambda snooze: snooze.after_ms) if len(snoozes) == len(leaves) else error


for kind in Error, *Error.__subclasses__(), *NoResult.__subclasses__():
    kind.__module__ = "drmq._errors"
