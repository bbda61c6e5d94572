# SPDX-License-Identifier: Apache-2.0
"""A job whose last worker died may have killed it. It runs alone, so that it cannot cost other jobs an attempt."""

import enum
import math

from .._jobs.job import Job

ALONE_SECONDS = 60.0  # how long a job that must run alone waits for the others
# A dead worker leaves many jobs that it had only fetched, after those that it was running. If this many have run alone,
# or two for each that runs at once, the others run normally while they have attempts to spare.
ALONE_JOBS = 16
SPARE_ATTEMPTS = 3  # a job that arrives from a dead worker in a later attempt always runs alone


class Stage(enum.Enum):
    NONE = enum.auto()  # jobs run normally
    DRAINING = enum.auto()  # the job waits for the others to end
    DISPATCHED = enum.auto()  # the job is started or returned, and its outcome is not reported yet


class Isolation:
    def __init__(self) -> None:
        self.job: Job | None = None
        self.stage = Stage.NONE
        self.count = 0  # of the jobs that have run alone since the recent crashes began
        self._last_crash = -math.inf

    def note_crash(self, now: float) -> None:
        if now > self._last_crash + ALONE_SECONDS:
            self.count = 0
        self._last_crash = now

    def begin(self, job: Job) -> None:
        self.job = job
        self.stage = Stage.DRAINING

    def end(self) -> None:
        self.job = None
        self.stage = Stage.NONE
