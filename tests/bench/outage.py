#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""outage.py [LETTERS]: times the grouping, retry and deletion of an outage's dead letters, with tools from PATH."""

import collections
import json
import random
import sys
import time
from pathlib import Path

from results import record_turn

sys.path.insert(0, str(Path(__file__).parents[1] / "lib"))
import day  # noqa: E402

QUEUE = f"/consumer-groups/{day.GROUP}/topics/{day.TOPIC}"
LETTERS_PER_ERROR = 40


def fail_jobs(node: day.Node, n: int) -> None:
    rng = random.Random(1)
    node.drmqctl("topics", "create", day.TOPIC, "--partitions", str(day.PARTITIONS), "--cleanup", "acked")
    node.drmqctl("groups", "alter", day.GROUP, "--breaker", "off")
    for start in range(0, n, day.REQUEST_JOBS):
        runs = [day.new_run(rng) for _ in range(min(day.REQUEST_JOBS, n - start))]
        node.request(f"/topics/{day.TOPIC}/produce",
                     [{"value": json.dumps({"task": run.task}), "dedup_id": run.id} for run in runs])
    while messages := node.request(f"{QUEUE}/receive", {"max_messages": 1000, "wait_ms": 3000})["messages"]:
        for start in range(0, len(messages), LETTERS_PER_ERROR):
            leases = [message["lease"] for message in messages[start:start + LETTERS_PER_ERROR]]
            node.request(f"{QUEUE}/nack", {"leases": leases, "reject": True, "reason": day.new_error(rng)})


def retry_over_http(node: day.Node, kind: str) -> int:
    path, n = f"{QUEUE}/dead-letters/retry", 0
    reply = node.request(path, {"filter": {"kind": kind}, "dry_run": True}) | {"more": True}
    while reply["more"]:
        reply = node.request(path, {"filter": reply["filter"]})
        n += reply["count"]
    return n


def main() -> None:
    n = int(sys.argv[1]) if len(sys.argv) > 1 else 100_000
    with day.Node() as node:
        def dlq(verb: str, *options: str) -> list[str]:
            return node.drmqctl("dlq", verb, day.GROUP, day.TOPIC, *options).splitlines()

        fail_jobs(node, n)
        start = time.monotonic()
        kinds: collections.Counter[str] = collections.Counter()
        for row in map(json.loads, dlq("errors", "--json")):
            kinds[row["whole_kind"]] += row["count"]
        print(f"errors: {n} letters of {len(kinds)} kinds in {time.monotonic() - start:.1f} s", flush=True)
        record_turn("outage-errors", "DRMQ", time.monotonic() - start)
        assert kinds.total() == n, kinds
        for verb, name in zip(("http", "retry", "delete"), kinds, strict=True):
            start = time.monotonic()
            changed = retry_over_http(node, name) if verb == "http" else len(dlq(verb, "--kind", name, "--yes"))
            print(f"{verb}: {changed} letters in {time.monotonic() - start:.1f} s", flush=True)
            record_turn(f"outage-{verb}", "DRMQ", time.monotonic() - start)
            assert changed == kinds[name], name
        assert not dlq("errors")


if __name__ == "__main__":
    main()
