# SPDX-License-Identifier: Apache-2.0
"""The job of a task as its sender sees it."""

import contextlib
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any, cast

from ._base import threads
from ._base.codec import Codec
from ._base.errors import Error, GatewayError, JobNotFound, NoResult, ResultTimeout
from ._base.values import (
    Duration,
)
from ._jobs.result_waits import Report
from ._models import Typed
from ._outbox import sending
from ._queue import JobInfo, JobStatus, SentJob, is_position

OUTBOX_POLL_SECONDS = 0.05
IN_OUTBOX = "It is still in the outbox, or its transaction has not committed"


@contextlib.contextmanager
def unless_unknown() -> Iterator[None]:
    """Suppresses the error of a look-up if there is no such job, or if the user lacks the right to read jobs."""
    try:
        yield
    except JobNotFound:
        pass
    except GatewayError as error:
        if error.status != 403:
            raise


@dataclass(frozen=True)
class SentTask[R](SentJob):
    """A sent job whose result has the type that the task returns."""

    _codec: Codec | Typed = field(default_factory=Codec, repr=False, compare=False)
    _task: str | None = field(default=None, repr=False, compare=False)  # None: it is known to be the job's
    _was_in_outbox: bool = field(default=False, repr=False, compare=False)
    _has_row: Callable[[], bool | None] | None = field(default=None, repr=False, compare=False)
    _is_id_chosen: bool = field(default=False, repr=False, compare=False)  # so an earlier job may have it
    _reuses_id: bool = field(default=False, repr=False, compare=False)  # it has replace or until_finished
    _commit: sending.Commit | None = field(default=None, repr=False, compare=False)  # in a transaction of Django
    # The id without the task's prefix, under which the job is stored if it was sent without ids_per_task.
    _bare_id: str | None = field(default=None, repr=False, compare=False)
    # If the caller passed a text such as "0:5", it is taken as a position. This is the same text as a job's id, so that
    # `_check_rival` can report an ambiguity.
    _rival_id: str | None = field(default=None, repr=False, compare=False)

    def _check_commit(self) -> None:
        """Raises an error in place of a wait that would never end."""
        if not self._commit or self._commit.is_seen:
            return
        if self._commit.is_pending():
            raise Error(
                f"Cannot wait for job {self.id}, because its transaction has not committed. Wait after the "
                "atomic block, or send the task at once with options(connection=False)"
            )
        # Django also skips a hook if an earlier one fails. A row is deleted only after its job is stored.
        if self._has_row and self._has_row() is False:
            try:
                SentJob._info(self, self.queue._seconds)
            except JobNotFound:
                raise NoResult(f"Job {self.id} was not sent, because its transaction was rolled back") from None

    def status(self) -> JobStatus:
        """Returns the job's state and progress. A job that is still in the outbox is pending."""
        try:
            return super().status()
        except JobNotFound:
            if not self._was_in_outbox:
                raise
            return JobStatus("pending")

    def cancel(self) -> bool:
        """Keeps the job from running, or asks its handler to stop. Returns False if it has already finished.

        A job in the outbox must be forwarded first. If that takes too long, it raises ResultTimeout.
        """
        self._check_commit()
        deadline = time.monotonic() + self.queue._seconds
        while True:
            try:
                return super().cancel()
            except JobNotFound as error:
                if not self._was_in_outbox:
                    raise
                if time.monotonic() >= deadline:
                    raise ResultTimeout(f"The job was not cancelled. {error}. {IN_OUTBOX}") from None
            threads.pause(OUTBOX_POLL_SECONDS)

    def _find(self, seconds: float) -> JobInfo:
        """Looks up the job by its id, and then by `_bare_id`, in case it was sent before the app had `ids_per_task`."""
        try:
            return super()._info(seconds)
        except JobNotFound:
            with contextlib.suppress(JobNotFound):
                if self._bare_id and (info := SentJob(self.queue, self._bare_id)._info(seconds)).task == self._task:
                    return info
            raise

    def _info(self, seconds: float) -> JobInfo:
        info = self._find(seconds)
        is_same = info.state in ("ready", "delayed", "running", "retrying") and self._replaces is None
        if not self._has_row or not self._is_id_chosen or is_position(self.id) or is_same:
            return info
        # It may be an earlier job with the same id. A row is deleted only after its job is stored.
        has_row = self._has_row()
        if has_row is None and (self._reuses_id or info.state in ("cancelled", "expired")):
            raise Error(
                f"Cannot read the outbox, so job {self.id} cannot be told from an earlier one with the same id. The "
                "App's outbox needs SELECT on drmq_outbox"
            )
        if has_row:
            raise JobNotFound(f"Job {self.id} of queue {self.queue.name} has not been forwarded")
        return super()._info(seconds)

    def _poll(self, found: list[str], deadline: float, wait: float, reply: Report | None = None) -> tuple[Any] | None:
        try:
            return super()._poll(found, deadline, wait, reply)
        except JobNotFound as error:
            if not self._was_in_outbox:
                raise
            if time.monotonic() >= deadline:
                raise ResultTimeout(f"{error}. {IN_OUTBOX}") from None
        self.queue._check_wait(f"job {self.id}")
        threads.pause(min(wait, OUTBOX_POLL_SECONDS))
        return None

    def info(self) -> JobInfo:
        """Returns the job's state, attempts, error, times and worker. Raises JobNotFound or GatewayError."""
        self._check_rival(self.queue._seconds)
        self._check_task((info := super().info()).task)
        return info

    def _stored_task(self, seconds: float) -> str | None:
        """Returns the task of the job in the queue, or None if it cannot be found out."""
        with unless_unknown():
            info = self._info(seconds)
            return info.task or (None if info.attempts_known else self._with_last_run(info).task)
        return None

    def _other_task(self, seconds: float) -> str | None:
        """Returns the job's task if that is known to be another one."""
        task = self._task and self._stored_task(seconds)
        return None if task == self._task else task

    def _check_task(self, task: str | None) -> None:
        if task and self._task and task != self._task:
            raise NoResult(f"Job {self.id} of queue {self.queue.name} belongs to task {task}, not to {self._task}")

    def _check_rival(self, seconds: float) -> None:
        with unless_unknown():
            rival = SentJob(self.queue, self._rival_id)._info(seconds) if self._rival_id else None
            if rival and rival.task in (None, self._task) and self.id not in (rival.job, rival.first_job):
                raise Error(
                    f"{self.id} is a position in queue {self.queue.name}, but also the id of job {rival.job}. "
                    f"For that job, pass {self._rival_id!r}. For the position, use Queue.job"
                )

    def _position(self, seconds: float) -> str:
        self._check_rival(seconds)
        job = self if is_position(self.id) else replace(self, id=self._info(seconds).job)
        self._check_task(job._other_task(seconds))
        return job.id

    def result(self, timeout: Duration | None = None) -> R:
        """Waits for the task's return value, which needs `keep_result`. It raises the errors of `SentJob.result`."""
        self._check_commit()
        return cast(R, self._codec.unpack(super().result(timeout)))

    async def result_async(self, timeout: Duration | None = None) -> R:
        """Like `result`, for a coroutine."""
        if self._commit:
            await self.queue._in_thread(self._check_commit)
        return cast(R, self._codec.unpack(await super().result_async(timeout)))
