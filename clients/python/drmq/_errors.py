# SPDX-License-Identifier: Apache-2.0
"""Dead letters, Django's results and pickles name these exceptions by this module."""

from ._base.errors import (
    Error,
    GatewayError,
    JobExpired,
    JobFailed,
    JobNotFound,
    NoResult,
    PermanentFailure,
    ResultTimeout,
    Retry,
    Snooze,
    SoftTimeout,
)

__all__ = [
    "Error",
    "GatewayError",
    "JobExpired",
    "JobFailed",
    "JobNotFound",
    "NoResult",
    "PermanentFailure",
    "ResultTimeout",
    "Retry",
    "Snooze",
    "SoftTimeout",
]
