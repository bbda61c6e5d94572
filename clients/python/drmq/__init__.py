# SPDX-License-Identifier: Apache-2.0
"""Background jobs on DRMQ, through the HTTP API of drmq-gateway."""

from ._app import App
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
from ._base.threads import call_async
from ._batch import Batch
from ._dead import DeadJob
from ._jobs.job import Job, current_job
from ._jobs.messages import NewJob
from ._monitor import FailedJob, QueueCounts
from ._queue import JobInfo, JobStatus, Queue, SentJob
from ._sent_task import SentTask
from ._task import Task
from ._worker.worker import Worker

__all__ = [
    "App",
    "Batch",
    "DeadJob",
    "Error",
    "FailedJob",
    "GatewayError",
    "Job",
    "JobExpired",
    "JobFailed",
    "JobInfo",
    "JobNotFound",
    "JobStatus",
    "NewJob",
    "NoResult",
    "PermanentFailure",
    "Queue",
    "QueueCounts",
    "ResultTimeout",
    "Retry",
    "SentJob",
    "SentTask",
    "Snooze",
    "SoftTimeout",
    "Task",
    "Worker",
    "call_async",
    "current_job",
]
