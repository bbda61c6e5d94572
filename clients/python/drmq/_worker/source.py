# SPDX-License-Identifier: Apache-2.0
"""What a worker needs of its queue or its app."""

import threading
from collections.abc import Mapping
from typing import NamedTuple, Protocol

from .._base.gateway import Gateway
from .._base.values import Limits
from .letters import Callbacks


class Source(NamedTuple):
    """The queues of a worker, each with the attempts that it sets for the group."""

    gateway: Gateway
    group: str
    attempts: dict[str, int | None]
    limits: dict[str, Limits]
    # The key None has the attempts of the tasks that are not loaded until their first job arrives.
    attempts_by_task: Mapping[str | None, int] = frozendict()
    task_attempts: int | None = None  # the fewest that any of their tasks has; None: the jobs are not tasks
    callbacks: Callbacks | None = None  # for on_dead

    def serves(self, url: str, group: str, queue: str) -> bool:
        return queue in self.attempts and group == self.group and url == self.gateway.url


class ScheduleOwner(Protocol):
    """What a worker needs of the schedules of its app."""

    def maintain(self, source: Source, stopping: threading.Event, had_outage: threading.Event) -> None: ...
