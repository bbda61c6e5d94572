# SPDX-License-Identifier: Apache-2.0
"""Measures how fast a worker finishes jobs while it runs any.

Its concurrency and their duration do not show that, because jobs that compute in one process run one at a time.
"""


class Pace:
    def __init__(self) -> None:
        self._jobs = 0.0
        self._busy_seconds = 0.0
        self._last_end = 0.0

    def record(self, count: int, seconds: float, now: float, window: float) -> float:
        """Records jobs that took `seconds` in all, and returns how many end in `window` seconds at the recent pace."""
        self._jobs += count
        self._busy_seconds += max(min(seconds, now - self._last_end), 1e-9)
        self._last_end = now
        jobs = self._jobs * window / self._busy_seconds
        if self._busy_seconds > window:
            self._jobs = jobs
            self._busy_seconds = window
        return jobs
