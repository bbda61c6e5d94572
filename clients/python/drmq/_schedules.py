# SPDX-License-Identifier: Apache-2.0
"""The schedules that an app defines with its tasks. Each is named APP.TASK, and has the app's name in a header."""

import hashlib
import re
import threading
import time
from collections.abc import Callable
from typing import Any
from urllib.parse import quote

from ._base.errors import Error, GatewayError
from ._base.gateway import backoff
from ._base.log import log
from ._base.values import SCHEDULE_HEADER, Duration, encode, milliseconds
from ._jobs.job import CancelledJob, Job, UnknownTask
from ._queue import Queue
from ._worker.source import Source

APP_HEADER = "x-drmq-app"
NAME_MAX = 249
# The schedules are also checked at this interval, because a gateway can hide a short outage of its brokers.
CHECK_SECONDS = 60.0
PRUNE = "run the worker's command with --prune-schedules"


def check_name(app: str, cure: str = "") -> None:
    if not re.fullmatch("[A-Za-z0-9_-]{1,64}", app):
        raise ValueError(
            f"The name of an App must be 1 to 64 letters, digits, dashes or underscores, not {app!r}{cure}"
        )


def is_removed(queue: Queue, name: str) -> bool:
    try:
        queue._gateway.once("GET", f"/schedules/{quote(name, safe='')}")
    except GatewayError as error:
        if error.status == 404:
            return True
        raise
    return False


def remove(queue: Queue, row: dict[str, Any]) -> None:
    """Removes a schedule, and cancels its job if workers have declined that.

    A running job of the schedule may finish. Workers cancel its other jobs when they receive them.
    """
    queue.unschedule(row["name"])
    if row.get("last_state") == "declined":
        queue._cancel([row["unfinished_job"]])


class Schedules:
    """It holds only plain values, because the parent process of drmq-tasks gets a copy."""

    def __init__(self, app: str | None, group: str | None) -> None:
        self.app, self._group = app, group
        self._wanted: dict[str, tuple[str, dict[str, Any]]] = {}  # the queue, and the arguments of Queue.schedule

    def timing(self, cron: str | None, zone: str | None, every: Duration | None, no_overlap: bool) -> dict[str, Any]:
        """Validates these options of a task. The result is empty if the task has no schedule."""
        if cron is None and zone is None and every is None and not no_overlap:
            return {}
        if (cron is None) == (every is None) or (zone is not None and cron is None):
            raise ValueError("A scheduled task needs either cron, which can have a zone, or every")
        if not isinstance(cron, str | None) or not isinstance(zone, str | None):
            raise TypeError('cron and zone must be strings, such as "0 3 * * *" and "Europe/Berlin"')
        if self.app is None:
            raise ValueError("A scheduled task needs the option name, which marks the schedules of this app")
        check_name(self.app, ". A scheduled task needs one, so pass App(name=...)")
        interval = None if every is None else f"{milliseconds('every', every, 1000)}ms"
        return {"cron": cron, "zone": zone, "every": interval, "no_overlap": bool(no_overlap)}

    def add(self, task: str, queue: str, options: dict[str, Any]) -> None:
        name = f"{self.app}.{task}"
        if (valid := re.sub("[^A-Za-z0-9._-]+", "-", name)) != name or len(name) > NAME_MAX:
            name = f"{valid[: NAME_MAX - 9]}-{hashlib.sha256(task.encode()).hexdigest()[:8]}"
        job = {"data": {"task": task, "args": []}, "headers": {APP_HEADER: self.app}}
        self._wanted[name] = queue, options | job | {"priority": int(options["priority"] or 0)}

    def check_job(self, job: Job, queue_of: Callable[[str], Queue]) -> None:
        """Declines a job if its schedule belongs to another app or is missing from this code.

        A worker with newer code may have the schedule. But if this app's schedule is gone from the cluster too, the job
        is cancelled, because no worker would ever run it.
        """
        if APP_HEADER not in (job._message["headers"] or ()):
            return
        owner, name = job.headers.get(APP_HEADER), job.headers.get(SCHEDULE_HEADER, "")
        if not owner or not name.startswith(f"{owner}."):
            return
        if owner != self.app:
            raise UnknownTask(
                f"Schedule {name[:NAME_MAX]} belongs to another app. Give each app its own queue. If this app was "
                "renamed, delete that schedule and cancel its jobs"
            )
        if name in self._wanted or name in map(self._copy_of, self._wanted):
            return
        try:
            if is_gone := is_removed(queue := queue_of(job.queue), name):
                queue._cancel([job.id])
        except Error as error:
            is_gone = False
            log.warning("Cannot cancel job %s if schedule %s has been removed: %s", job, name, error)
        if is_gone:
            raise CancelledJob(f"schedule {name} has been removed")
        raise UnknownTask(f"This worker has no schedule {name}. If it was deleted from the code, {PRUNE}")

    def maintain(self, source: Source, stopping: threading.Event, had_outage: threading.Event) -> None:
        """Declares a worker's schedules, and then warns if any of them disappear.

        It checks after each outage, because the cluster may have lost its data. It does not declare a missing schedule
        again, because newer code may have removed it on purpose.
        """
        self.declare(source, stopping)
        own, missing = {name for name, (queue, _) in self._wanted.items() if queue in source.attempts}, set[str]()
        last_check = time.monotonic()
        while own and not stopping.wait(0.5):
            if not had_outage.is_set() and time.monotonic() < last_check + CHECK_SECONDS:
                continue
            had_outage.clear()
            last_check = time.monotonic()
            try:
                stored = {row["name"] for row in source.gateway.once("GET", "/schedules")["schedules"]}
            except GatewayError as error:
                if not error.retriable:
                    log.warning("Cannot check whether the schedules still exist: %s", error)
                    return
                had_outage.set()
                continue
            for name in sorted(own - stored - missing):
                log.warning("Schedule %s is missing, and sends no jobs. To declare it again, restart the worker", name)
            missing = own - stored

    def declare(self, source: Source, stopping: threading.Event) -> None:
        """Declares the schedules of a worker's queues. It waits through an outage, and only logs errors."""

        def queue_of(name: str) -> Queue:
            queue = Queue(name, url=source.gateway.url, token="", ca="", group=self._group, timeout=0)
            queue._own_gateway, queue._is_exempt = source.gateway, True
            queue._serve()
            return queue

        failures = 0
        while self.app and not stopping.wait(backoff(failures) if failures else 0):
            try:
                self.reconcile(queue_of, list(source.attempts), prunes=False)
                return
            except Exception as error:
                if not isinstance(error, GatewayError) or not error.retriable:
                    log.error("Cannot declare the schedules: %s", error)
                    return
                if not failures:
                    log.warning("Cannot declare the schedules yet, and will try again: %s", error)
                failures += 1

    def reconcile(self, queue_of: Callable[[str], Queue], served: list[str], prunes: bool) -> bool:
        """Returns whether all succeeded. Workers never prune, because they may be older than a schedule."""
        stored = {row["name"]: row for row in queue_of("tasks")._request("GET", "/schedules")["schedules"]}

        def attempt(verb: str, name: str, action: Callable[..., None], *arguments: object) -> bool:
            try:
                action(*arguments)
            except GatewayError as error:
                if error.retriable:
                    raise
                log.error("Cannot %s schedule %s: %s", verb, name, error)
                return False
            return True

        is_declared = is_complete = all(
            [
                attempt("declare", name, self._store, queue_of, name, stored, prunes)
                for name, (queue, _) in self._wanted.items()
                if prunes or queue in served
            ]
        )
        for name, row in stored.items():
            if name in self._wanted or not self._owns(row):
                continue
            if not prunes:
                log.warning("Schedule %s is no longer in the code. To remove it, %s", name, PRUNE)
            elif not is_declared:  # its task may have been renamed
                log.warning("Schedule %s is kept until all others can be declared", name)
            elif attempt("remove", name, remove, queue_of(row["topic"]), row):
                log.info("Removed schedule %s", name)
            else:
                is_complete = False
        return is_complete

    def _owns(self, row: dict[str, Any]) -> bool:
        mark = headers.get(APP_HEADER) if isinstance(headers := row.get("headers"), dict) else None
        return bool(mark == self.app and row["name"].startswith(f"{self.app}."))

    def _copy_of(self, name: str) -> str:
        """The name of the schedule's temporary copy, while it moves to the queue that this code wants."""
        return f"{self.app}.moving-{hashlib.sha256(f'{name}/{self._wanted[name][0]}'.encode()).hexdigest()[:8]}"

    def _store(self, queue_of: Callable[[str], Queue], name: str, stored: dict[str, Any], moves: bool) -> None:
        """A schedule cannot change its queue. A temporary copy proves the new definition, and runs if a move fails."""
        topic, options = self._wanted[name]
        copy = self._copy_of(name)
        queue, old = queue_of(topic), stored.get(name) or stored.get(copy, {})
        if old and not self._owns(old) and old.get("value") != encode(options["data"]):
            raise GatewayError(f"The name is used by another schedule, of queue {old['topic']}", 409)
        if (is_moved := old.get("topic", topic) != topic) and not moves:
            raise GatewayError(f"It still uses queue {old['topic']}. To move it, {PRUNE}", 409)
        has_copy = is_moved or copy in stored

        def put(target: str) -> None:
            # This bypasses the method of Django's queue, which would wait for the current transaction.
            Queue.schedule(queue, target, **options)
            if has_copy and "paused" in (old["state"], stored.get(copy, old)["state"]):
                queue._request("POST", f"/schedules/{target}/pause")

        if is_moved:
            put(copy)
            try:
                queue_of(old["topic"]).unschedule(name)
            except GatewayError as error:
                if not error.retriable:
                    queue.unschedule(copy)
                raise
        put(name)
        if has_copy:
            queue.unschedule(copy)
            stored.pop(copy, None)
