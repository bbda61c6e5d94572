# SPDX-License-Identifier: Apache-2.0
"""Compares the stored settings of a group with those in a worker's code."""

from collections.abc import Iterator
from typing import Any

from .source import Source

LIMIT_WARNINGS = {  # by who has stored a limit, and whether this worker has its own value
    ("administrator", True): "because drmqctl groups alter overrides the code",
    ("worker", False): "which another or an earlier worker has set. To remove it, pass 0",
}


def differences(source: Source, settings: dict[str, Any]) -> Iterator[str]:
    """Yields a warning for each stored setting that differs from the worker's code."""
    yield from other_attempts(source, settings)
    yield from group_limits(source.group, settings)
    for stored in settings.get("queues", []):
        if stored["topic"] in source.attempts:
            yield from queue_limits(source, stored)


def other_attempts(source: Source, settings: dict[str, Any]) -> Iterator[str]:
    wanted = max(count or 0 for count in source.attempts.values())
    stored = settings.get("max_attempts")
    if not wanted or not stored or settings.get("set_by", {}).get("max_attempts") != "administrator":
        return
    has_tasks = source.task_attempts is not None  # tasks count their own attempts, so a higher limit does no harm
    if stored < wanted or (stored > wanted and not has_tasks):
        yield f"The option attempts is overridden: drmqctl groups alter has set it to {stored} for group {source.group}"


def group_limits(group: str, settings: dict[str, Any]) -> Iterator[str]:
    for name in "rate", "concurrency", "per_key":
        if settings.get(name) in (None, "none"):
            continue
        is_by_worker = settings.get("set_by", {}).get(name) == "worker"
        if name == "per_key" and not is_by_worker:
            # The libraries have no option for per_key, so an administrator's setting contradicts nothing in the code.
            continue
        option = name.replace("_", "-")
        author = "another worker" if is_by_worker else "an administrator"
        yield (
            f"All queues of group {group} have the limit --{option}={settings[name]}, which {author} has set. "
            f"To remove it, run: drmqctl groups alter {group} --{option}=default"
        )


def queue_limits(source: Source, stored: dict[str, Any]) -> Iterator[str]:
    for name in "rate", "concurrency":
        is_declared = f"queue_{name}" in source.limits.get(stored["topic"], {})
        if cause := LIMIT_WARNINGS.get((stored["set_by"].get(name), is_declared)):
            yield f"Queue {stored['topic']} has the {name} {stored[name]}, {cause}"
