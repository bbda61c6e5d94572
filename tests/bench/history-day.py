#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""Prints as JSON what the history keeps of a realistic day, and what its shard writes when it is quiet afterwards."""

import argparse
import json
import random
import sys
import time
from pathlib import Path
from typing import Any

from results import record_turn

sys.path.insert(0, str(Path(__file__).parents[1] / "lib"))
import day  # noqa: E402

Figures = dict[str, Any]


def list_ids(node: day.Node, *arguments: str) -> set[str]:
    lines = node.drmqctl("jobs", "history", "--json", "--limit=10000000", *arguments).splitlines()
    return {json.loads(line)["id"] for line in lines}


def measure_day(node: day.Node, n_runs: int) -> Figures:
    n_hour, failed, busiest = 0, set(), []
    for minute, runs in node.live_day(n_runs):
        n_hour += len(runs) if minute < 60 else 0
        failed |= {run.id for run in runs if run.error}
        busiest.append((time.time() - 60 * minute, {run.id for run in runs if run.task == day.TASKS[0]}))
        if minute == 60:
            hour_ms = int(time.time() - 3590) * 1000
    whole, hour = node.request("/tasks?since=24h"), node.request(f"/tasks?since={hour_ms}")
    slow = node.request(f"/topics/{day.TOPIC}/jobs/history?min_duration_ms=60000&task={day.TASKS[0]}")
    since = (slow.get("complete_since") or 0) / 1000
    listed = list_ids(node, day.TOPIC, "--task", day.TASKS[0])
    return {
        "slow_runs_kept": len(slow["runs"]) / len(day.SLOW_MINUTES),
        "failures_kept": len(failed & list_ids(node, day.TOPIC, "--failed")) / max(len(failed), 1),
        "day_counted": sum(task["runs"] for task in whole["tasks"]) / n_runs,
        "day_in_histogram": sum(bucket["count"] for bucket in whole["histogram"]) / n_runs,
        "day_in_chart": sum(step["runs"] for step in whole["series"] if step["time"] % whole["step_ms"] == 0) / n_runs,
        "hour_counted": sum(task["runs"] for task in hour["tasks"]) / n_hour,
        "step_minutes": [report["step_ms"] // 60000 for report in (whole, hour)],
        "busiest_complete_minutes": round((time.time() - since) / 60) if since else None,
        "missing_since_then": sum(len(ids - listed) for end, ids in busiest if end > since + 60),
    }


def written_bytes(node: day.Node) -> int:
    """The field write_bytes would count a whole folio of the page cache for each small write."""
    return int(Path(f"/proc/{node.pid}/io").read_text().split("wchar:")[1].split()[0])


def measure_quiet(node: day.Node, n_periods: int) -> Figures:
    """One second stands for five minutes, because the cleaner does not follow the wall clock."""
    rng, written = random.Random(2), []
    # The commit journal would start only because of that speed.
    node.drmqctl("config", "set", "log.journal_size", "off")
    node.drmqctl("config", "set", "log.clean_within", "2s")
    for _ in range(10 + n_periods):  # the first ten clean up after the day
        end = time.monotonic() + 1
        for _ in range(30):
            node.work([day.new_run(rng)])
        time.sleep(max(0, end - time.monotonic()))
        written.append(written_bytes(node))
    return {"quiet_mib_in_5_minutes": round((written[-1] - written[9]) / n_periods / 2**20, 2)}


def measure_flood(node: day.Node, n_names: int) -> Figures:
    rng = random.Random(3)
    for topic in "neighbor", "flood":
        node.drmqctl("topics", "create", topic, "--partitions=1", "--with", day.TOPIC)
    node.work([day.new_run(rng)._replace(task=day.TASKS[i % 5]) for i in range(200)], "neighbor")
    node.work([day.new_run(rng)._replace(task=f"Write to patient{i}@example.com") for i in range(n_names)], "flood")
    reports = {topic: node.request(f"/tasks?topic={topic}") for topic in (day.TOPIC, "neighbor", "flood")}
    return {"neighbor_kept": len(list_ids(node, "neighbor")) / 200,
            "runs_after_flood": sum(task["runs"] for task in reports[day.TOPIC]["tasks"]),
            "incomplete_after_flood": [topic for topic, report in reports.items() if report["incomplete"]]}


def record_figures(figures: Figures) -> None:
    for share in "slow_runs_kept", "failures_kept", "day_counted", "hour_counted", "neighbor_kept":
        record_turn(f"day-{share.replace('_', '-')}", "DRMQ", 100 * figures[share])
    for row, name in ("day-complete", "busiest_complete_minutes"), ("day-quiet", "quiet_mib_in_5_minutes"):
        if figures.get(name) is not None:
            record_turn(row, "DRMQ", figures[name])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=1_000_000)
    parser.add_argument("--names", type=int, default=30_000, help="jobs with different names in another queue")
    parser.add_argument("--quiet-periods", type=int, default=50, help="of five minutes, with a job in ten seconds")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of the node")
    options = parser.parse_args()
    with day.Node(options.set) as node:
        figures = measure_day(node, options.runs)
        if options.quiet_periods:
            figures |= measure_quiet(node, options.quiet_periods)
        figures |= measure_flood(node, options.names)
    print(json.dumps(figures, indent=2))
    record_figures(figures)


if __name__ == "__main__":
    main()
