# SPDX-License-Identifier: Apache-2.0
"""Reports each job's task, times and parent job to the history of runs."""

import time

from .._base.values import PARENT_HEADER, SCHEDULE_HEADER, TASK_HEADER
from .._jobs.job import NAME_MAX, PLAIN_TASK, Job, reason_json


def origin(job: Job) -> str:
    if isinstance(headers := job._message["headers"], dict) and isinstance(parent := headers.get(PARENT_HEADER), str):
        return "," + reason_json(f"job:{parent[:NAME_MAX]}")
    return ""


def run_with_headers(job: Job, task: str, times: str) -> str:
    """A job without a task is named by its header, or else after its schedule."""
    if task == "null":
        headers = job.headers
        if name := headers.get(TASK_HEADER):
            task = reason_json(name[:NAME_MAX])
        elif name := headers.get(SCHEDULE_HEADER):
            return f'{reason_json(name[:NAME_MAX])},{times},"schedule"'
    return f"{task},{times}{origin(job)}"


def runs_field(jobs: list[Job], are_tasks: bool) -> str:
    """Jobs mostly have the same task as the one before, which costs only a comparison."""
    epoch = time.time() - time.monotonic()
    runs = []
    prefix = ""
    task = "null"
    for job in jobs:
        message = job._message
        began = job._began
        if are_tasks and not (prefix and (message.get("value") or "").startswith(prefix)):
            if match := PLAIN_TASK.match(message.get("value") or ""):
                prefix = match[0]
                task = f'"{match[1]}"'
            else:
                prefix = ""
                task = reason_json(job.task[:NAME_MAX]) if job.task else "null"
        times = f"{int((epoch + began) * 1e3)},{int((job._ended - began) * 1e6)}" if began else "null,null"
        times = f"{message.get('due_at') or 'null'},{times}"
        runs.append(run_with_headers(job, task, times) if message["headers"] else f"{task},{times}")
    return f',"runs":[[{"],[".join(runs)}]]'
