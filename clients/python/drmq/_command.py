# SPDX-License-Identifier: Apache-2.0
"""The command line of drmq-tasks."""

import argparse
import contextlib
import math
import os
import re
import sys
from pathlib import Path

from . import _outbox_command
from ._base.errors import Error
from ._base.log import log, log_to_stderr
from ._child import load
from ._worker.health import Health
from ._worker.sharing import SharingSupervisor
from ._worker.supervisor import Supervisor

EPILOG = """\
The gateway is that of the app, or else DRMQ_URL, with DRMQ_TOKEN or DRMQ_TOKEN_FILE, and DRMQ_CA.
SIGTERM, SIGINT or SIGHUP stops the worker when its running jobs are finished. A second signal interrupts them.
The exit status is 0 after a stop, 1 after an error, 2 for wrong usage, and 3 if jobs were interrupted.
"""


def count(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def size(text: str) -> int:
    if not (match := re.fullmatch(r"([1-9][0-9]*)([KMG])(?:I?B)?", text.upper())):
        raise argparse.ArgumentTypeError(f"{text!r} is not a size such as 500M or 2G")
    return int(match[1]) << (10 * " KMG".index(match[2]))


def address(text: str) -> tuple[str, int]:
    match = re.fullmatch(r"(?:(?:\[([\w:.]+)\]|([\w.-]*)):)?(\d{1,5})", text, re.ASCII)
    if not match or int(match[3]) > 65535:
        raise argparse.ArgumentTypeError(f"{text!r} is not a port or an address such as 127.0.0.1:8081")
    return match[1] or match[2] or "", int(match[3])


def cpu_quota() -> float:
    """Returns the CPUs that this process's control groups allow. A container may see its own group as the root."""
    quota, paths = math.inf, [Path()]
    with contextlib.suppress(OSError, ValueError):
        memberships = Path("/proc/self/cgroup").read_text()
        paths += map(Path, re.findall(r"(?m)^\d+:(?:(?:.*,)?cpu(?:,.*)?)?:/(.*)", memberships))
    for group in {group for path in paths for group in (path, *path.parents)}:
        for root, names in (".", ["cpu.max"]), ("cpu", ["cpu.cfs_quota_us", "cpu.cfs_period_us"]):  # versions 2 and 1
            with contextlib.suppress(OSError, ValueError):  # "max" and -1 mean no limit
                text = " ".join(Path("/sys/fs/cgroup", root, group, name).read_text() for name in names)
                allowed, period = map(int, text.split())
                quota = min(quota, allowed / period) if allowed > 0 and period > 0 else quota
    return quota


def prune_schedules(target: str) -> int:
    sys.path.insert(0, os.getcwd())
    app = load(target)
    log_to_stderr()
    try:
        if not app._schedules.app:
            raise Error(f"{target} has no option name, which marks its schedules")
        app._source(())  # this fails if the tasks have not been imported
        return 0 if app._schedules.reconcile(app.queue, [], prunes=True) else 1
    except (Error, ValueError) as error:
        log.error("Cannot prune the schedules: %s", error)
        return 1


def main() -> int:
    parser = argparse.ArgumentParser(
        "drmq-tasks", description="Run the tasks of a drmq.App in supervised processes.", epilog=EPILOG
    )
    option = parser.add_argument
    option("app", metavar="MODULE[:NAME]", help="the module that has the app and imports its tasks, or drmq.django")
    option("--processes", metavar="N", type=count, help="the number of children (default: one per available CPU)")
    option(
        "--concurrency",
        metavar="N",
        type=count,
        default=1,
        help="jobs that each child runs at once: async tasks on one event loop, and others in threads (default: 1)",
    )
    option("--queues", metavar="A,B", default="", help="serve only these queues (default: those of all tasks)")
    option("--max-jobs", metavar="N", type=count, default=0, help="replace a process after this many jobs")
    option("--max-memory", metavar="SIZE", type=size, default=0, help="replace a process that is larger after a job")
    option("--lease", metavar="TIME", default="30s", help="when the jobs of a lost machine run again (default: 30s)")
    option("--stop-timeout", metavar="TIME", default="25s", help="how long a stop waits for jobs (default: 25s)")
    option("--prefetch", metavar="N", type=int, default=8000, help="the most jobs to fetch ahead (default: 8000)")
    option("--health", metavar="[HOST:]PORT", type=address, help="answer HTTP probes at /live and /ready")
    option("--log-jobs", action="store_true", help="log each finished job with its duration")
    option(
        "--outbox",
        metavar=("VERB", "ROW"),
        nargs="+",
        help="run no tasks, but create, list or forward the outbox,"
        " or retry or drop its rows; list exits with 1 if rows have failed or are late",
    )
    option(
        "--prune-schedules",
        action="store_true",
        help="run no tasks, but declare the app's schedules, and remove those that its code no longer has",
    )
    given = parser.parse_args()
    if (file := given.app.partition(":")[0]).endswith(".py") and os.path.isfile(file):
        parser.exit(1, f'drmq-tasks: Cannot load {file}: name the module as in an import statement, without ".py"\n')
    if given.prune_schedules:
        if given.outbox or given.queues:
            parser.error("--prune-schedules applies to the whole app, and takes neither --queues nor --outbox")
        return prune_schedules(given.app)
    try:
        outbox = given.outbox and _outbox_command.parse(given.outbox)
        supervisor = (Supervisor if given.concurrency == 1 else SharingSupervisor)(
            given.app,
            [name.strip() for name in given.queues.split(",") if name.strip()],
            given.processes or math.ceil(min(os.process_cpu_count() or 1, cpu_quota())),
            given.max_jobs,
            given.max_memory,
            given.lease,
            given.prefetch,
            given.stop_timeout,
            given.concurrency,
        )
    except ValueError as error:
        parser.error(str(error))
    if outbox and outbox[0] != "forward":
        return _outbox_command.run(given.app, *outbox)
    try:
        health = Health(given.health)
    except (OSError, UnicodeError) as error:
        log_to_stderr()
        log.error("Cannot listen for probes: %s", error)
        return 1
    if outbox:  # it loads the app in this process, and the app may set up logging
        return _outbox_command.run(given.app, "forward", [], health=health)
    log_to_stderr()
    health.log_port()
    return supervisor.run(health, given.log_jobs, _outbox_command.supervise_forwarder)
