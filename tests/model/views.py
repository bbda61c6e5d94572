#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Takes jobs and groups of each kind through their states, and compares every view of them with the model."""
import contextlib
import http.client
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import waiting
from cluster import LIMIT, NODES, Cluster
from rules import UNFINISHED, Job, Queue, require

BUILD = Path(os.environ.get("DRMQ_BUILD", Path(__file__).resolve().parents[2] / "build"))
HOUR_MS = 3_600_000
TASKS = {"Drmq-Tasks": "1"}
KINDS = {"queue": "shared", "ordered": "ordered", "offsets": "single"}
METRICS = {"group_lag_messages": "lag", "offset_group_lag_messages": "lag", "group_members": "members",
           "offset_group_members": "members", "group_leases_messages": "leased", "group_delayed_messages": "delayed",
           "group_retrying_messages": "retrying", "group_due_messages": "due", "group_dead_total": "dead",
           "group_redelivered_total": "redelivered"}
Row = dict[str, Any]
Rows = dict[tuple[str, str], Row]


def same(what: str, found: object, expected: object) -> None:
    require(found == expected, f"{what} is {found}, not {expected}")


class World:
    """The cluster, and what the model expects of it."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.node = cluster, NODES[0]
        self.queues: list[Queue] = []
        self.readers: Rows = {}  # the groups that commit offsets
        self.holders: dict[Job, tuple[str, str]] = {}  # the worker and the lease of each running job
        self.pollers: set[tuple[Queue, str]] = set()
        self.deliveries: dict[str, list[str]] = {}  # for each queue, the addresses of its jobs

    def call(self, method: str, path: str, body: object = None, headers: dict[str, str] | None = None) -> Any:
        status, reply = self.cluster.request(method, path, body, headers or {})
        require(status < 300, f"{method} {path}: {reply}")
        return reply

    def tool(self, *arguments: object, status: int = 0, node: str | None = None) -> list[Row]:
        socket = f"--brokers=unix:{self.cluster.directory}/{node or self.node}.socket"
        done = self.cluster.tool(None, "drmqctl", *arguments, "--json", socket)
        require(done.returncode == status, f"drmqctl {arguments} has exited with {done.returncode}: {done.stderr}")
        return [json.loads(line) for line in done.stdout.splitlines()]

    # Operations, on both the cluster and the model

    def create(self, name: str, partitions: int = 1, **more: object) -> Queue:
        self.call("POST", f"/topics/{name}", {"num_partitions": partitions, "cleanup": "acked"} | more, TASKS)
        self.cluster.await_metadata()
        self.queues.append(Queue(name, "workers", partitions, tries=5, per_key=False))
        return self.queues[-1]

    def in_group(self, queue: Queue, route: str, body: Row, headers: dict[str, str] | None = None) -> Any:
        return self.call("POST", f"/consumer-groups/{queue.group}/topics/{queue}/{route}", body, headers)

    def send(self, queue: Queue, name: str, partition: int = 0, **options: Any) -> Job:
        job = queue.send(Job(name, "", **options))
        body = {"value": name, "partition": partition} | ({"dedup_id": job.id} if job.id else {})
        body |= ({"delay_ms": HOUR_MS} if job.delay else {}) | ({"ttl_ms": 1} if job.expires else {})
        reply = self.call("POST", f"/topics/{queue}/produce", body)
        queue.place(job, (reply["partition"], reply["offset"]))
        if job.expires:
            queue.expire(job)
        return job

    def take(self, queue: Queue, worker: str) -> Job:
        body = {"lease_ms": HOUR_MS, "consumer_id": worker, "wait_ms": 60_000}
        [message] = self.in_group(queue, "receive", body, TASKS)["messages"]
        job = next(job for job in queue.jobs if job.name == message["value"])
        queue.place(job, (message["partition"], message["offset"]))
        queue.take(job)
        self.holders[job] = worker, message["lease"]
        self.deliveries.setdefault(queue.name, []).append(job.address)
        return job

    def settle(self, queue: Queue, job: Job, route: str, headers: dict[str, str] | None = None, **body: object) -> None:
        self.in_group(queue, route, {"lease": self.holders.pop(job)[1]} | body, headers)

    def acknowledge(self, queue: Queue, job: Job) -> None:
        self.settle(queue, job, "ack")
        queue.acknowledge(job, None, [])

    def reject(self, queue: Queue, job: Job, headers: dict[str, str] | None = None) -> None:
        self.settle(queue, job, "nack", headers, reject=True, reason="no")
        queue.fail(job, "no", has_backoff=False, is_rejected=True)
        path = f"/topics/{queue}/jobs/find?job={job.address}"
        waiting.until(lambda: self.call("GET", path)["has_dead_letter"], LIMIT)

    def retry(self, queue: Queue, job: Job) -> None:
        [row] = self.tool("dlq", "retry", queue.group, queue, job.address)
        same("The result", row["result"], queue.retry(job))
        partition, offset = map(int, row["new_job"].split(":"))
        queue.place(job, (partition, offset))

    def cancel(self, queue: Queue, job: Job) -> None:
        same("The result", self.tool("jobs", "cancel", queue, job.address)[0]["result"], queue.cancel(job))

    def pause(self, queue: Queue, is_paused: bool) -> None:
        self.tool("groups", "pause" if is_paused else "resume", queue.group, queue)
        queue.is_paused = is_paused

    @contextlib.contextmanager
    def polling(self, queue: Queue, worker: str) -> Iterator[None]:
        """Polls as the libraries do, which rest for a moment after each report of a pause. No job must be available."""
        connection, stop = http.client.HTTPConnection(self.cluster.gateway, timeout=LIMIT), threading.Event()
        body = json.dumps({"consumer_id": worker, "wait_ms": 60_000})

        def poll() -> None:
            with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(connection):
                while not stop.wait(0.25):
                    path = f"/consumer-groups/{queue.group}/topics/{queue}/receive"
                    connection.request("POST", path, body, TASKS | {"Drmq-Report-Pause": "1"})
                    connection.getresponse().read()

        connection.connect()
        thread = threading.Thread(target=poll, daemon=True)
        thread.start()
        self.pollers.add((queue, worker))
        try:
            yield
        finally:
            stop.set()
            self.pollers.clear()
            with contextlib.suppress(OSError):  # the thread may have closed it
                if sock := connection.sock:
                    sock.shutdown(2)
            thread.join()

    # The views

    def expected(self) -> Rows:
        rows = dict(self.readers)
        for queue in self.queues:
            workers = {self.holders[job][0] for job in queue.having("running")}
            workers |= {worker for polled, worker in self.pollers if polled is queue}
            deliveries = self.deliveries.get(queue.name, [])
            lag, leased, delayed = queue.counts()[0]
            rows[queue.group, queue.name] = {
                "kind": "shared", "members": len(workers), "lag": lag, "leased": leased, "delayed": delayed,
                "retrying": len(queue.having("retrying")), "due": len(queue.having("ready")), "dead": len(queue.deaths),
                "redelivered": len(deliveries) - len(set(deliveries)), "paused": queue.is_paused}
        return rows

    def over_http(self, query: str = "") -> list[Row]:
        return [row | {"kind": KINDS[row["kind"]]} for row in self.call("GET", f"/consumer-groups{query}")["groups"]]

    def in_metrics(self) -> list[Row]:
        rows: Rows = {}
        for node in self.cluster.processes.keys() & set(NODES):
            for sample in self.tool("metrics", node=node):
                fact, labels = METRICS.get(sample["name"].removeprefix("drmq_")), sample["labels"]
                if fact and "group" in labels:
                    row = rows.setdefault((labels["group"], labels["topic"]), dict(labels))
                    values = row.get(fact, 0), sample["value"]
                    row[fact] = max(values) if fact == "members" else sum(values)
        return list(rows.values())

    def views(self, status: int = 0) -> dict[str, Callable[[], list[Row]]]:
        return {"groups list": lambda: self.tool("groups", "list", status=status),
                "top": lambda: self.tool("top", "--count=1", "--interval=200ms")[0]["groups"],
                "HTTP": self.over_http,
                "the dashboard's queues": lambda: self.over_http("?all=false&assumed=true"),
                "the metrics": self.in_metrics}

    def compare_groups(self, name: str, rows: list[Row]) -> None:
        found = {(row["group"], row["topic"]): row for row in rows}
        for key, facts in self.expected().items():
            require(key in found and "lag" in found[key], f"{name} lacks {key}")
            for fact in facts.keys() & found[key].keys():
                same(f"In {name}, {fact} of {key}", found[key][fact] or 0, facts[fact] or 0)

    def compare_descriptions(self) -> None:
        expected = self.expected()
        for group in {group for group, _ in expected}:
            lag = sum(row["lag"] for key, row in expected.items() if key[0] == group)
            [shown], served = self.tool("groups", "describe", group), self.call("GET", f"/consumer-groups/{group}")
            same(f"The lag of {group}", (shown["lag"], served["lag"]), (lag, lag))
            same(f"The workers of {group}", shown.get("members", 0), served["workers"])

    def compare_jobs(self, queue: Queue) -> None:
        path = f"/consumer-groups/{queue.group}/topics/{queue}/jobs?state="
        served = [row for state in (*UNFINISHED, "dead") for row in self.call("GET", path + state)["jobs"]]
        for rows in self.tool("jobs", "list", queue.group, queue), served:
            same(f"The list of {queue}", {r["value"]: (r["state"], r["attempts"]) for r in rows}, queue.listing())
        for job in queue.jobs:
            [shown] = self.tool("jobs", "show", queue, job.address)
            for view in shown, self.call("GET", f"/topics/{queue}/jobs/find?job={job.address}"):
                same(f"Job {job}", [view[name] for name in ("state", "attempts", "retries", "has_dead_letter")],
                     [job.state, job.attempts, len(job.earlier_positions), job.has_letter])

    def compare(self, *queues: Queue) -> None:
        """Waits for background work with the first view. All others must then agree at once."""
        problem = [""]

        def agrees() -> bool:
            try:
                self.compare_groups("HTTP", self.over_http())
            except AssertionError as error:
                problem[0] = str(error)
                return False
            return True

        waiting.until(agrees, 10, lambda: problem[0])
        for name, view in self.views().items():
            self.compare_groups(name, view())
        self.compare_descriptions()
        for queue in queues:
            self.compare_jobs(queue)


def before_the_first_worker(w: World) -> None:
    queue = w.create("jobs", partitions=2)
    w.send(queue, "first")
    w.send(queue, "later", delay=True)
    w.cancel(queue, w.send(queue, "unwanted", partition=1))
    w.pause(queue, True)
    w.compare(queue)
    with w.polling(queue, "anna"):
        w.compare()
        for _ in range(40):  # longer than a poll and its rest
            w.compare_groups("HTTP", w.over_http())
            waiting.let_time_pass(0.04, "the worker must count during its poll and its rest")
    w.pause(queue, False)

    # Without a guess, the pause is for the first group that comes.
    w.tool("topics", "create", "plain", "--cleanup=acked")
    w.cluster.await_metadata()
    w.call("POST", "/topics/plain/produce", [{"value": "a"}, {"value": "b", "delay_ms": HOUR_MS}])
    require(all(row["topic"] != "plain" for row in w.over_http()), "An assumed group is listed")
    [row] = waiting.until(lambda: [row for row in w.over_http("?assumed=true") if row["topic"] == "plain"], LIMIT)
    same("The plain queue", (row["due"], row["delayed"], row["awaited"]), (1, 1, True))
    w.tool("groups", "pause", "workers", "plain")
    same("Its jobs", w.call("POST", "/consumer-groups/billing/topics/plain/receive", {})["messages"], [])
    same("Its groups", [(r["group"], r["paused"]) for r in w.over_http() if r["topic"] == "plain"], [("billing", True)])


def busy_workers(w: World) -> None:
    queue = w.queues[0]
    w.take(queue, "anna")
    for name, partition, worker in ("second", 0, "anna"), ("third", 1, "anna"):
        w.send(queue, name, partition)
        w.take(queue, worker)
    with w.polling(queue, "anna"):
        w.compare(queue)


def ages(w: World) -> None:
    queue = w.queues[0]
    first, second, _ = queue.having("running")
    for job, body in (first, {"snooze": True}), (second, {}):
        due = time.time() + 1
        w.settle(queue, job, "nack", None, delay_ms=1000, **body)
        queue.snooze(job) if body else queue.fail(job, None, has_backoff=True)
        queue.run(job)
        row = waiting.until(lambda: next((r for r in w.over_http() if r["topic"] == "jobs" and r["due"]), None), LIMIT)
        require(row["oldest_due_ms"] <= (time.time() - due) * 1000 + 10, f"The age includes the wait: {row}")
        w.take(queue, "anna")
    w.settle(queue, first, "nack", delay_ms=HOUR_MS, snooze=True)
    queue.snooze(first)
    w.settle(queue, second, "nack", delay_ms=HOUR_MS)
    queue.fail(second, None, has_backoff=True)
    w.compare(queue)


def cancellations_and_retries(w: World) -> None:
    queue = w.create("ends")
    w.cancel(queue, w.send(queue, "cancelled", id="cancelled"))
    w.cancel(queue, w.send(queue, "anonymous"))
    w.send(queue, "expired", id="expired", expires=True)
    w.send(queue, "expired without an id", expires=True)
    for name, id in ("stopped", None), ("stopped by id", "stopped"):
        w.send(queue, name, id=id)
        job = w.take(queue, "ben")
        w.cancel(queue, job)
        reply = w.call("POST", f"/topics/{queue}/jobs/cancel", {"jobs": [job.address]})
        require(all(row["ok"] for row in reply["results"]), f"The cancellation has failed: {reply}")
        w.settle(queue, job, "nack")
        queue.fail(job, None, has_backoff=True)

    retried = w.send(queue, "retried")
    for _ in range(2):
        w.reject(queue, w.take(queue, "ben"))
        w.retry(queue, retried)
    w.acknowledge(queue, w.take(queue, "ben"))
    runs = w.call("GET", f"/topics/{queue}/jobs/history?job={retried.address}")["runs"]
    for view in runs, w.tool("jobs", "history", queue, retried.address):
        same("The runs", [(run["attempt"], run["retries"]) for run in view], [(1, 2), (1, 1), (1, 0)])

    for name, headers in ("exhausted", {"Drmq-Last-Attempt": "1"}), ("deleted", None):
        w.send(queue, name)
        job = w.take(queue, "ben")
        w.reject(queue, job, headers)
    letters = w.call("GET", f"/consumer-groups/workers/topics/{queue}/dead-letters")["dead_letters"]
    same("The reasons", [letter["reason"] for letter in letters], ["failed", "rejected"])
    same("The result", w.tool("dlq", "delete", "workers", queue, job.address)[0]["result"], queue.delete_letter(job))
    w.compare(queue)


def retried_batch(w: World) -> None:
    queue = w.create("batches")
    jobs = [queue.send(Job(name, "")) for name in ("early", "late")]
    for offset, job in enumerate(jobs):
        queue.place(job, (0, offset))
    body = {"jobs": [{"value": job.name} for job in jobs]}
    path = f"/topics/{queue}/batches/" + w.in_group(queue, "batches", body, {"Idempotency-Key": "key"})["batch"]
    early, late = w.take(queue, "ben"), w.take(queue, "ben")
    w.reject(queue, early)
    w.retry(queue, early)
    w.acknowledge(queue, w.take(queue, "ben"))
    w.reject(queue, late)
    outcome = waiting.until(lambda: (reply := w.call("GET", path))["state"] == "failed" and reply, LIMIT)
    same("The batch", (outcome["succeeded"], outcome["failed"], outcome.get("retried")), (1, 1, None))
    w.retry(queue, late)
    same("The batch", w.call("GET", path), outcome | {"retried": {"pending": 1, "succeeded": 0, "failed": 0}})
    w.acknowledge(queue, w.take(queue, "ben"))
    same("The batch", w.call("GET", path), outcome | {"retried": {"pending": 0, "succeeded": 1, "failed": 0}})


@contextlib.contextmanager
def reading_from_the_end(w: World, group: str) -> Iterator[None]:
    """Runs a Kafka consumer that commits nothing."""
    log = w.cluster.directory / "kcat"
    command = ["kcat", "-b", w.cluster.addresses["1"], "-Xenable.auto.offset.store=false", "-G", group, "stream"]
    with log.open("w") as file, subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file) as kcat:
        try:
            waiting.until(lambda: log.read_text().count("Reached end") >= 2, LIMIT, log.read_text)
            yield
        finally:
            kcat.terminate()
            w.readers.pop((group, "stream"), None)


def readers_by_offset(w: World) -> None:
    def terms() -> list[int]:
        return [row["term"] for row in w.tool("status")[0]["shards"]]

    def send(n: int) -> None:
        w.call("POST", "/topics/stream/produce", [{"value": "x", "partition": i % 2} for i in range(n)])

    w.call("POST", "/topics/stream", {"num_partitions": 2})
    send(10)
    require(w.cluster.tool(None, "drmq-recv", "stream", "--single", "-g", "single", "-e").returncode == 0, "No reader")
    member = {"consumer_id": "a", "topics": ["stream"], "session_timeout_ms": HOUR_MS}
    w.call("POST", "/consumer-groups/ordered/register", member)
    w.call("POST", "/consumer-groups/ordered/topics/stream/partitions/0/commit", {"offset": 4, "consumer_id": "a"})

    # Only the leader knows where a Kafka group without a commit has begun, so a new leader needs a new group.
    for attempt in 1, 2, 3:
        before, group = terms(), f"kafka{attempt}"
        try:
            with reading_from_the_end(w, group):
                send(4)
                for name, kind, members, lag in (("single", "single", 0, 4 * attempt), (group, "ordered", 1, 4),
                                                 ("ordered", "ordered", 1, 6 + 4 * attempt)):
                    w.readers[name, "stream"] = {"kind": kind, "members": members, "lag": lag, "due": lag}
                w.compare()
            return
        except AssertionError, TimeoutError:
            if terms() == before or attempt == 3:
                raise
            print(f"# A leader has changed: {before} became {terms()}")


def restart(w: World) -> None:
    def is_deleted() -> bool:
        [partition] = w.tool("topics", "describe", "ends")[0]["partitions"]
        return bool(partition["first_offset"] == partition["next_offset"])

    def indexes(node: str, name: str) -> dict[int, int]:
        return {row["shard"]: row[name] for row in w.tool("status", node=node)[0]["shards"]}

    waiting.until(is_deleted, LIMIT)
    # If all nodes stop at once, a leader can lose its quorum before it has written a checkpoint.
    for node in NODES:
        applied = indexes(node, "applied_index")
        w.cluster.stop(node, kill=False)
        w.cluster.start(node)
        socket = f"--brokers=unix:{w.cluster.directory}/{node}.socket"
        waiting.until(lambda: w.cluster.tool(None, "drmqctl", "status", socket).returncode == 0, LIMIT)
        saved = indexes(node, "checkpoint_index")
        require(all(saved[shard] >= applied[shard] for shard in applied), f"Checkpoints {saved} precede {applied}")
    w.cluster.stop(*NODES, kill=False)
    w.cluster.start(*NODES)
    w.compare(*w.queues[:2])


def lost_shard(w: World) -> None:
    w.tool("shards", "add", "--replicas=1")
    w.tool("topics", "create", "fragile", "--partitions=1", "--replicas=1")
    w.cluster.await_metadata()
    w.call("POST", "/topics/fragile/produce", {"value": "x"})
    member = {"consumer_id": "a", "topics": ["fragile"], "session_timeout_ms": HOUR_MS}
    w.call("POST", "/consumer-groups/unlucky/register", member)
    [partition] = w.tool("topics", "describe", "fragile")[0]["partitions"]
    lost = str(partition["leader"])
    w.node = next(node for node in NODES if node != lost)
    w.cluster.stop(lost, kill=False)
    for name, view in w.views(status=7).items():
        rows = view()
        w.compare_groups(name, rows)
        [row] = (row for row in rows if row["group"] == "unlucky")
        same(f"In {name}, the group of the lost shard", (row["members"], row.get("lag")), (1, None))


STAGES = (before_the_first_worker, busy_workers, ages, cancellations_and_retries, retried_batch, readers_by_offset,
          restart, lost_shard)


def main() -> int:
    print(f"1..{len(STAGES)}", flush=True)
    failures = 0
    with tempfile.TemporaryDirectory(prefix="views.") as path, Cluster(BUILD, Path(path)).running() as cluster:
        world = World(cluster)
        for number, stage in enumerate(STAGES, 1):
            try:
                stage(world)
                result = "ok"
            except Exception:
                print(*(f"# {line}" for line in traceback.format_exc().splitlines()), sep="\n")
                result, failures = "not ok", failures + 1
            print(f"{result} {number} - all views agree with the model: {stage.__name__.replace('_', ' ')}", flush=True)
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
