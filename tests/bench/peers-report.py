#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Prints the results of peers.sh as a Markdown table or as an SVG chart."""

import argparse
import json
import math
import statistics
from collections import namedtuple
from xml.sax.saxutils import escape

BUSY_PERCENT = 90

# The name of each broker, and what its acknowledgement means.
BROKERS = {
    "drmq": ("DRMQ", "synced on a majority of the nodes"),
    "rabbitmq": ("RabbitMQ streams", "written on a majority of the nodes, not synced"),
    "nats": ("NATS JetStream", "written on a majority of the nodes, not synced (the default sync_interval)"),
    "redis": ("Redis streams", "synced (appendfsync always)"),
    "beanstalkd": ("beanstalkd", "synced (-f 0)"),
    "dd": ("dd", "1 MiB writes to a new file with oflag=direct,dsync"),
}

# The target limits the ratio of DRMQ to the peer, or DRMQ's figure if the row has no peer.
Metric = namedtuple("Metric", "read unit is_higher_better")
Row = namedtuple("Row", "title metric target")
Figure = namedtuple("Figure", "value cpu")
Result = namedtuple("Result", "name row drmq peer_name peer")

RATE = Metric(lambda r: r["messages_per_second"], "/s", True)
BANDWIDTH = Metric(lambda r: r["bytes_per_second"] / 1e6, " MB/s", True)
MEDIAN = Metric(lambda r: r["p50_usec"], " µs", False)
P99 = Metric(lambda r: r["p99_usec"], " µs", False)
MEMORY = Metric(lambda r: r["resident_bytes"] / 2**20, " MiB", False)
STEADINESS = Metric(lambda r: 100 * min(r["interval_rates"]) / max(r["interval_rates"][0], 1), "%", True)
ON_TIME = Metric(lambda r: 100 * r["within_deadline"] / r["sent"], "%", True)

ROWS = {
    "small-1": Row("100 B, one node", RATE, 7.6),
    "small-3": Row("100 B, three nodes", RATE, 4.7),
    "large-1": Row("1 KiB, one node", BANDWIDTH, 0.6),
    "large-3": Row("1 KiB, three nodes", BANDWIDTH, 2.5),
    "producers-1": Row("200 producers, one node", RATE, 1.5),
    "producers-3": Row("200 producers, three nodes", RATE, 3),
    "queue": Row("work queue, window of 100", RATE, 3),
    "single-1": Row("one in flight, one node, median", MEDIAN, 0.85),
    "single-3": Row("one in flight, three nodes, median", MEDIAN, 1.0),
    "delivery": Row("publish to delivery, three nodes, p99", P99, 0.4),
    "read": Row("read back, 100 B", RATE, 1.3),
    "memory": Row("node memory after the loads above", MEMORY, 32),
    "sustained": Row("{seconds} s of full load: slowest tenth against the first", STEADINESS, 90),
    "failover": Row("acknowledged within 1 s; leader kills: {kills} in {seconds} s", ON_TIME, 99.9),
}


def summarize(metric, runs):
    """The median of the rounds, and the highest CPU use of their load generators."""
    cpu = max((r["cpu_percent"] for r in runs if "cpu_percent" in r), default=None)
    return Figure(statistics.median(map(metric.read, runs)), cpu)


def results_of(document):
    for name, row in ROWS.items():
        runs = {}
        for run in document["runs"]:
            if run["row"] == name:
                runs.setdefault(run["who"], []).append(run["result"])
        if not runs:
            continue
        own = runs.pop("drmq")
        title = row.title.format(seconds=round(own[0].get("elapsed_usec", 0) / 1e6), kills=own[0].get("kills"))
        peer = next(iter(runs), None)
        yield Result(name, row._replace(title=title), summarize(row.metric, own), peer,
                     summarize(row.metric, runs[peer]) if peer else None)


def amount(value, metric):
    if metric.unit == "%":
        return f"{math.floor(value * 100) / 100:g}%"
    return f"{value:,.{0 if value >= 100 or metric.unit == ' µs' else 1}f}{metric.unit}"


def broker(document, who):
    return f"{BROKERS[who][0]} {document['versions'][who]}"


def cpu_of(figure):
    if not figure or figure.cpu is None:
        return "-"
    return f"{figure.cpu}%" + (" (!)" if figure.cpu >= BUSY_PERCENT else "")


def cells_of(result):
    metric, target = result.row.metric, result.row.target
    value = result.drmq.value / result.peer.value if result.peer else result.drmq.value
    is_reached = value >= target if metric.is_higher_better else value <= target
    return [
        result.name,
        result.row.title,
        amount(result.drmq.value, metric),
        f"{BROKERS[result.peer_name][0]}: {amount(result.peer.value, metric)}" if result.peer else "-",
        f"{value:.2f}" if result.peer else "-",
        f"{'≥' if metric.is_higher_better else '≤'} {target:g}{'' if result.peer else metric.unit}",
        "reached" if is_reached else "MISSED",
        f"{cpu_of(result.drmq)} / {cpu_of(result.peer)}",
    ]


def table(document):
    results = list(results_of(document))
    lines = [["row", "workload", "DRMQ", "peer", "ratio", "target", "verdict", "generator CPU"]]
    lines += map(cells_of, results)
    widths = [max(map(len, column)) for column in zip(*lines)]
    lines.insert(1, ["-" * width for width in widths])
    for line in lines:
        yield "| " + " | ".join(cell.ljust(width) for cell, width in zip(line, widths)) + " |"

    yield ""
    yield "Generator CPU is the share of one core, for DRMQ and for the peer."
    yield f"From {BUSY_PERCENT}% (!), the generator may have limited the result."
    yield ""
    for who, (_, durability) in BROKERS.items():
        if who == "drmq" or any(result.peer_name == who for result in results):
            yield f"- {broker(document, who)}: {durability}"
    yield ""
    yield ("Measured on {date} with {cores} cores ({cpu}), Linux {kernel} and {file_system}. "
           "The load average was {load} at the start.").format(date=document["date"], **document["machine"])


def chart(document):
    """Two bars for each row that has a peer. Each row has its own scale, which starts at zero."""
    results = [result for result in results_of(document) if result.peer]
    if not results:
        raise SystemExit("peers-report.py: no row of these results has a peer")
    width, left, longest, step, top = 940, 280, 290, 52, 44
    height = top + step * len(results)

    yield (f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" '
           'role="img" font-family="sans-serif" font-size="13" fill="#1f2328">')
    yield "<title>DRMQ against other brokers</title>"
    yield f'<rect width="{width}" height="{height}" fill="#fff"/>'
    yield '<text x="12" y="24" font-size="15" font-weight="bold">DRMQ (always synced) against other brokers</text>'
    for i, result in enumerate(results):
        y, metric = top + i * step, result.row.metric
        scale = longest / max(result.drmq.value, result.peer.value)
        unsynced = ", unsynced" if "not synced" in BROKERS[result.peer_name][1] else ""
        yield f'<text x="12" y="{y + 14}">{escape(result.row.title)}</text>'
        yield (f'<text x="12" y="{y + 32}" font-size="11" fill="#59636e">'
               f'{"longer" if metric.is_higher_better else "shorter"} is better</text>')
        for bar_y, figure, label, color in ((y, result.drmq, "DRMQ", "#0969da"),
                                            (y + 20, result.peer, broker(document, result.peer_name) + unsynced,
                                             "#afb8c1")):
            length = figure.value * scale
            yield f'<rect x="{left}" y="{bar_y}" width="{length:.1f}" height="18" fill="{color}"/>'
            yield (f'<text x="{left + length + 6:.1f}" y="{bar_y + 14}">'
                   f'{amount(figure.value, metric)} · {escape(label)}</text>')
    yield "</svg>"


def main():
    formats = {"table": table, "chart": chart}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("format", choices=formats)
    parser.add_argument("results", type=argparse.FileType(encoding="utf-8"))
    arguments = parser.parse_args()
    try:
        print("\n".join(formats[arguments.format](json.load(arguments.results))))
    except (KeyError, TypeError, ValueError) as error:
        parser.error(f"{arguments.results.name} does not hold results of peers.sh: {error!r}")


if __name__ == "__main__":
    main()
