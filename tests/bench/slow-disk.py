#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""The syncs of the node that leads all shards take 200 ms. Prints how soon sends are quick again, and the elections.

The cluster is that of docs/production.md, and the sends go through a gateway. DRMQ_BUILD selects the build.
"""
import http.client
import importlib
import ssl
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from results import record_turn

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "bystanders"))
Cluster = importlib.import_module("cluster").Cluster
WINDOW = 20  # sends, of which the median counts


def time_sends(cluster: Any, seconds: float) -> list[tuple[float, float]]:
    """Returns the start and the duration of each send."""
    settings, sends, begun = cluster.variables("jobs.env"), [], time.monotonic()
    gateway = http.client.HTTPSConnection(cluster.machines[0].host, cluster.https_port,
                                          context=ssl.create_default_context(cafile=settings["DRMQ_CA"]))
    while (start := time.monotonic()) < begun + seconds:
        gateway.request("POST", "/topics/shop-t/produce", '{"value": "x"}',
                        {"Authorization": f"Bearer {settings['DRMQ_TOKEN']}", "Content-Type": "application/json"})
        if (response := gateway.getresponse()).status != 200:
            sys.exit(f"A send failed: {response.read()!r}")
        response.read()
        sends.append((start - begun, time.monotonic() - start))
        time.sleep(0.02)
    return sends


def terms(cluster: Any) -> dict[int, int]:
    return {row["shard"]: row["term"] for row in cluster.json("leader")}


def measure(cluster: Any) -> None:
    cluster.create()
    cluster.ctl("topics", "create", "shop-t", "--partitions", 1)
    slow = cluster.machines[-1]
    control = slow.restart_with_slow_disk()
    for shard in terms(cluster):
        cluster.ctl("transfer-leader", shard, "--to", slow.id)
    usual = statistics.median(took for _, took in time_sends(cluster, 3))
    before = terms(cluster)

    control.write_text("200")
    sends = time_sends(cluster, 25)
    control.unlink()
    windows = [sends[i:i + WINDOW] for i in range(len(sends) - WINDOW)]
    quick = [w for w in windows if max(w[0][1], statistics.median(took for _, took in w)) < 2 * usual]
    print(f"a send takes {usual * 1000:.1f} ms before, {sends[1][1] * 1000:.0f} ms on the slow disk, "
          f"and {statistics.median(took for _, took in sends[-5 * WINDOW:]) * 1000:.1f} ms at the end")
    print(f"under twice the usual after {quick[0][0][0]:.1f} s" if quick else "never under twice the usual")
    if quick:
        record_turn("slow-disk", "DRMQ", quick[0][0][0])
    print("elections by shard:", {shard: term - before[shard] for shard, term in terms(cluster).items()})


with tempfile.TemporaryDirectory(dir="/tmp") as directory:  # the paths of the sockets must be short
    nodes = Cluster(Path(directory))
    try:
        measure(nodes)
    finally:
        nodes.close()
