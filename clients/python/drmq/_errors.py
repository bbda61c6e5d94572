# SPDX-License-Identifier: Apache-2.0
from typing import Any


class Error(Exception):
    """The base of this package's exceptions."""


class GatewayError(Error):
    """A request failed. `status` is 0 if there was no response, and `problem` is the gateway's error object."""

    def __init__(self, message: str, status: int = 0, problem: dict[str, Any] | None = None) -> None:
        super().__init__(message)
        self.status = status
        self.problem = problem or {}
        self.retriable = status in (0, 408, 429) or (status >= 500 and status != 501)


class JobFailed(Error):
    """The job is a dead letter. The message has the error of its last attempt."""


class NoResult(Error):
    """The job was cancelled, or has ended and has no stored result."""


class ResultTimeout(Error, TimeoutError):
    """The job has not ended in time. It stays queued."""


class PermanentFailure(Error):
    """Raise it in a handler to make the job a dead letter without further attempts."""
