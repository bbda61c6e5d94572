# SPDX-License-Identifier: Apache-2.0
"""Background jobs on DRMQ, through the HTTP API of drmq-gateway."""

from ._errors import Error, GatewayError, JobFailed, NoResult, PermanentFailure, ResultTimeout
from ._queue import NewJob, Queue, SentJob
from ._worker import Job, Worker

__all__ = [
    "Error", "GatewayError", "Job", "JobFailed", "NewJob", "NoResult", "PermanentFailure", "Queue", "ResultTimeout",
    "SentJob", "Worker",
]
