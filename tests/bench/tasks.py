#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""tasks.py TREE...: empty tasks per second under drmq-tasks and drmq-tasks-node, with two children and one node.

Each TREE is a checkout with its programs in build/bin. The trees take turns, and the first is the reference.
$ROUNDS (3) and $JOBS (100000) set the length. It needs esbuild.
"""
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "clients/python"))
from drmq import GatewayError  # noqa: E402
from drmq.testing import TemporaryNode  # noqa: E402

ROUNDS, JOBS = int(os.environ.get("ROUNDS", 3)), int(os.environ.get("JOBS", 100_000))
WORKERS = {"python": [sys.executable, "-m", "drmq", "app"], "node": ["node", "command.js", "app.cjs"]}


def drain(node, worker, count):
    """The worker is stopped while the jobs are sent."""
    queue = node.queue("tasks")
    worker.send_signal(signal.SIGSTOP)
    subprocess.run(["drmq-send", "-b", node.brokers, "tasks"], input=b'{"task":"shop.empty","args":[]}\n' * count,
                   check=True)
    begin = time.monotonic()
    worker.send_signal(signal.SIGCONT)
    while worker.poll() is None:
        time.sleep(0.02)
        try:
            if (group := queue._request("GET", "/consumer-groups/workers"))["partitions"] and not group["lag"]:
                return count / (time.monotonic() - begin)
        except GatewayError as error:
            if error.status != 404:  # the worker has not created its group yet
                raise
    sys.exit("The worker has exited")


def measure(tree, command):
    os.environ["PATH"] = f"{tree}/build/bin:{os.environ['PATH']}"
    with tempfile.TemporaryDirectory() as directory, TemporaryNode("--set=log.segment_size=64M") as node:
        subprocess.run(["esbuild", *tree.glob("clients/node/src/**/*.ts"), "--format=cjs", "--platform=node",
                        "--target=node26", "--log-level=error", f"--outdir={directory}"], check=True)
        Path(directory, "app.py").write_text(
            'import drmq\n(app := drmq.App(queue="tasks")).task(name="shop.empty")(lambda: None)')
        Path(directory, "app.cjs").write_text(
            '(exports.app = new (require("./").App)({ queue: "tasks" })).task("shop.empty", () => {});')
        node.queue("tasks")._create()
        variables = os.environ | {"DRMQ_URL": node.url, "PYTHONPATH": f"{tree}/clients/python"}
        with subprocess.Popen([*command, "--processes=2"], cwd=directory, env=variables,
                              stderr=subprocess.DEVNULL) as worker:
            try:
                drain(node, worker, JOBS // 10)
                return drain(node, worker, JOBS)
            finally:
                worker.terminate()
                worker.send_signal(signal.SIGCONT)


trees = [Path(name).resolve() for name in sys.argv[1:]]
if not trees or not all((tree / "build/bin/drmqd").exists() for tree in trees):
    sys.exit(__doc__)
for name, command in WORKERS.items():
    results = list(zip(*([measure(tree, command) for tree in trees] for _ in range(ROUNDS))))
    for tree, rates in zip(trees, results):
        rate, reference = statistics.median(rates), statistics.median(results[0])
        print(f"{name:7}{rate:7.0f}/s ({min(rates):.0f} to {max(rates):.0f}) {rate / reference:5.2f} {tree}")
