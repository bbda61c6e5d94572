# SPDX-License-Identifier: Apache-2.0
"""The five interfaces. Each translates the same operations, and knows nothing of the rules."""
import contextlib
import http.client
import json
import re
import subprocess
import uuid
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple
from urllib.parse import quote

import waiting
from cluster import LIMIT, Cluster, Proxy
from rules import Batch, Job, Position, Queue, Violation, require

HOUR_MS = 3_600_000  # longer than any example
TTL_MS = 300
SIZE_LIMIT = 2000
LISTED = "ready", "delayed", "running", "retrying", "dead"


class Rejected(Violation):
    """The request had no effect. This is a violation unless the caller expects it."""

    def __init__(self, status: int, text: object) -> None:
        super().__init__(f"Rejected with {status}: {text}")
        self.reason = {403: "denied", 404: "not-found", 409: "stale", 413: "large", 507: "full"}.get(status, "other")
        if status == 400 and "also the id of job" in str(text):
            self.reason = "ambiguous"


class Delivery(NamedTuple):
    name: str
    key: str | None
    attempt: int | None = None
    lease: str = ""
    snoozes: int | None = None


class Plan(NamedTuple):
    """What a worker's handler does with each job."""

    outcome: str  # ack, fail, reject, snooze, or opaque to return something other than JSON
    as_task: bool = False
    chain_to: str | None = None  # the follow-up has the job's key, and its name with a plus sign
    concurrency: int | None = None  # the limit that the worker supplies for its queue


def name_in(value: str) -> str:
    return str(json.loads(value)["args"][-1]).strip()


def data_of(name: str) -> dict[str, Any]:
    """Every job is also a task, so that any worker can run it. A job is large if its name says so."""
    return {"task": "job", "args": [name + " " * (2 * SIZE_LIMIT * name.endswith("large"))]}


def value_of(job: Job) -> str:
    """As the libraries write it."""
    return json.dumps(data_of(job.name), separators=(",", ":"))


def position_of(text: str) -> Position:
    partition, offset = text.split(":")
    return int(partition), int(offset)


def is_fifo(queue: Queue) -> bool:
    return queue.name.endswith(".fifo")


def present(**fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value}


class Interface:
    name = ""
    warning: object = None  # of the last command

    def __init__(self, cluster: Cluster, proxy: Proxy) -> None:
        self.cluster, self.proxy = cluster, proxy

    def __repr__(self) -> str:
        return self.name

    def request(self, method: str, path: str, body: object, headers: dict[str, str]) -> tuple[int, Any]:
        if method != "POST" or not self.proxy.on_loss:
            return self.cluster.request(method, path, body, headers)
        with contextlib.closing(http.client.HTTPConnection(self.proxy.address, timeout=LIMIT)) as connection:
            with contextlib.suppress(ConnectionError):
                self.cluster.request(method, path, body, headers, connection)
        return self.cluster.request(method, path, body, headers)


class Http(Interface):
    name = "http"

    def call(self, user: str, method: str, path: str, body: object = None, key: str | None = None,
             has_token: bool = False) -> Any:
        headers = {"Authorization": f"Bearer {self.cluster.tokens[user]}"}
        headers |= present(**{"Idempotency-Key": key, "Drmq-Send-Key": has_token and uuid.uuid4().hex})
        status, reply = self.request(method, path, body, headers)
        if status >= 300:
            raise Rejected(status, f"{method} {path}: {reply}")
        return reply

    def in_group(self, user: str, queue: Queue, route: str, body: object = None, key: str | None = None) -> Any:
        return self.call(user, "POST", f"/consumer-groups/{queue.group}/topics/{queue}/{route}", body or {}, key)

    def message(self, job: Job) -> dict[str, Any]:
        return present(value=value_of(job), dedup_id=job.id, key=job.key, priority=job.priority,
                       delay_ms=job.delay * HOUR_MS, ttl_ms=job.expires * TTL_MS, replace=job.replace,
                       max_wait_ms=int(job.max_wait),
                       headers=job.keep_result and not job.batch and {"drmq-keep-result-ms": str(HOUR_MS)})

    def key(self, job: Job) -> str | None:
        """An ordinary id makes a repetition safe by itself."""
        return uuid.uuid4().hex if not job.id or (job.until_finished or job.replace) and self.proxy.on_loss else None

    def send(self, queue: Queue, job: Job, patience: float = LIMIT) -> tuple[Position | None, bool | None]:
        path = f"/topics/{queue}/produce" + "?dedup_until=finished" * job.until_finished
        reply = self.call(job.user, "POST", path, self.message(job), self.key(job), job.has_token)
        return (reply["partition"], reply["offset"]), "duplicate" in reply

    def send_many(self, queue: Queue, jobs: list[Job]) -> list[tuple[Position, bool]]:
        path = f"/topics/{queue}/produce" + "?dedup_until=finished" * jobs[0].until_finished
        first, messages = jobs[0], [self.message(job) for job in jobs]
        rows = self.call(first.user, "POST", path, messages, self.key(first), first.has_token)["results"]
        return [((row["partition"], row["offset"]), "duplicate" in row) for row in rows]

    def send_batch(self, user: str, queue: Queue, batch: Batch) -> str:
        body = {role: self.message(getattr(batch, role)) | {"topic": batch.target.name}
                for role in ("then", "on_failure")}
        for callback in body.values():
            callback["value"] = callback["value"].replace("[", "[null,")
        jobs = [self.message(job) for job in batch.jobs]
        return str(self.in_group(user, queue, "batches", body | {"jobs": jobs}, uuid.uuid4().hex)["batch"])

    def batch_status(self, user: str, queue: Queue, id: str) -> tuple[str, int]:
        reply = self.call(user, "GET", f"/topics/{queue}/batches/{id}")
        return reply["state"], reply.get("succeeded")

    def take(self, user: str, queue: Queue, waits: bool, limits: dict[str, Any] = {}) -> Delivery | None:
        body = {"wait_ms": waits * 20_000, "lease_ms": HOUR_MS} | {f"queue_{name}": limits[name] for name in limits}
        for m in self.in_group(user, queue, "receive", body)["messages"]:
            return Delivery(name_in(m["value"]), m.get("key"), m["attempt"], m["lease"], m.get("snoozes", 0))
        return None

    def ack(self, user: str, queue: Queue, lease: str, result: str | None, chain: list[tuple[Queue, Job]]) -> None:
        jobs = [self.message(job) | {"topic": target.name} for target, job in chain]
        self.in_group(user, queue, "ack", present(
            lease=lease, results=result and [{"value": json.dumps(result), "keep_ms": HOUR_MS}],
            follow_ups=jobs and [{"jobs": jobs}]))

    def fail(self, user: str, queue: Queue, lease: str, error: str, has_backoff: bool) -> None:
        self.in_group(user, queue, "nack", {"lease": lease, "reason": error} | ({} if has_backoff else {"delay_ms": 0}))

    def reject(self, user: str, queue: Queue, lease: str, error: str) -> None:
        self.in_group(user, queue, "nack", {"lease": lease, "reason": error, "reject": True})

    def snooze(self, user: str, queue: Queue, lease: str) -> None:
        self.in_group(user, queue, "nack", {"lease": lease, "snooze": True, "delay_ms": HOUR_MS})

    def set_limits(self, user: str, queue: Queue, limits: dict[str, Any]) -> None:
        self.call(user, "PATCH", f"/consumer-groups/{queue.group}/topics/{queue}/settings", limits)

    def release(self, user: str, queue: Queue, lease: str) -> None:
        self.in_group(user, queue, "release", {"lease": lease})

    def extend(self, user: str, queue: Queue, lease: str, ms: int) -> bool | None:
        """Returns whether the job is cancelled."""
        return bool(self.in_group(user, queue, "extend", {"lease": lease, "lease_ms": ms}).get("cancelled"))

    def listing(self, user: str, queue: Queue, state: str) -> list[dict[str, Any]]:
        path = f"/consumer-groups/{queue.group}/topics/{queue}/jobs?state={state}&limit=1000"
        page = self.call(user, "GET", path)
        jobs = list(page["jobs"])
        while page["next_cursor"]:
            page = self.call(user, "GET", f"{path}&cursor={quote(page['next_cursor'])}")
            jobs += page["jobs"]
        return jobs

    def history(self, user: str, queue: Queue) -> list[dict[str, Any]]:
        path = f"/topics/{queue}/jobs/history?group={queue.group}&limit=7"
        runs = list((page := self.call(user, "GET", path))["runs"])
        while page["next_cursor"]:
            runs += (page := self.call(user, "GET", f"{path}&cursor={quote(page['next_cursor'])}"))["runs"]
        return runs

    def counts(self, user: str, queue: Queue) -> list[dict[str, Any]]:
        return list(self.call(user, "GET", "/consumer-groups")["groups"])

    def list_batches(self, user: str, queue: Queue) -> list[dict[str, Any]]:
        return list(self.call(user, "GET", f"/topics/{queue}/batches")["batches"])

    def why(self, user: str, queue: Queue, position: Position, field: str = "state") -> str:
        path = f"/consumer-groups/{queue.group}/topics/{queue}/partitions/%d/messages/%d" % position
        return str(self.call(user, "GET", path)[field])

    def show(self, user: str, queue: Queue, text: str) -> dict[str, Any]:
        return dict(self.call(user, "GET", f"/topics/{queue}/jobs/find?job={quote(text)}"))

    def result(self, user: str, queue: Queue, text: str) -> tuple[str, Any]:
        partition, offset = position_of(text if re.fullmatch(r"\d+:\d+", text) else self.show(user, queue, text)["job"])
        reply = self.call(user, "GET", f"/topics/{queue}/partitions/{partition}/results/{offset}")
        if reply["state"] == "done":
            return "done", json.loads(reply["value"])
        return {"pending": ("pending", None), "dead": ("dead", reply.get("error"))}.get(reply["state"], ("none", None))

    def change(self, user: str, queue: Queue, route: str, text: str) -> str:
        if route == "jobs/cancel":
            return result_for(queue, self.call(user, "POST", f"/topics/{queue}/{route}", {"jobs": [text]})["results"])
        return result_for(queue, self.in_group(user, queue, route, {"jobs": [text]})["results"])

    def cancel(self, user: str, queue: Queue, text: str) -> str:
        return self.change(user, queue, "jobs/cancel", text)

    def run(self, user: str, queue: Queue, text: str) -> str:
        return self.change(user, queue, "jobs/run", text)

    def retry(self, user: str, queue: Queue, text: str) -> str:
        return self.change(user, queue, "dead-letters/retry", text)

    def delete_letter(self, user: str, queue: Queue, text: str) -> str:
        return self.change(user, queue, "dead-letters/delete", text)

    def retry_all(self, user: str, queue: Queue) -> int:
        return sum(row["result"] == "retried" for row in self.in_group(user, queue, "dead-letters/retry")["results"])

    def redrive(self, user: str, queue: Queue) -> int | None:
        return int(self.in_group(user, queue, "dead-letters/redrive", {"all_groups": True})["redriven"])

    def pause(self, user: str, queue: Queue, verb: str) -> None:
        self.in_group(user, queue, verb)

    def purge(self, user: str, queue: Queue) -> None:
        self.call(user, "POST", f"/topics/{queue}/purge", {})

    def create(self, user: str, queue: Queue, cleanup: str) -> None:
        group = {"group": queue.group} if queue.is_declared else {}
        self.call(user, "POST", f"/topics/{queue}", {"num_partitions": queue.partitions, "cleanup": cleanup} | group)

    def delete(self, user: str, queue: Queue) -> None:
        self.call(user, "DELETE", f"/topics/{queue}?dead_letters=true")


def result_for(queue: Queue, rows: list[dict[str, Any]]) -> str:
    require(rows, "A command that changes a job printed no result")
    return str(next((row for row in rows if row["group"] == queue.group), rows[0])["result"])


class Sqs(Interface):
    name = "sqs"
    STATUS = {"AccessDenied": 403, "ServiceUnavailable": 507, "MessageNotInflight": 409, "InvalidParameterValue": 413}

    def call(self, user: str, action: str, queue: Queue, **fields: Any) -> Any:
        headers = {"X-Amz-Target": f"AmazonSQS.{action}", "X-Amz-Security-Token": self.cluster.tokens[user],
                   "Content-Type": "application/x-amz-json-1.0"}
        which = {"QueueName": queue.name} if action == "CreateQueue" else {"QueueUrl": f"http://sqs/0/{queue}"}
        status, reply = self.request("POST", "/", which | fields, headers)
        if status >= 300:
            raise Rejected(self.STATUS.get(reply["__type"].split("#")[-1], 400), f"{action}: {reply}")
        return reply

    def send(self, queue: Queue, job: Job, patience: float = LIMIT) -> tuple[Position | None, bool | None]:
        self.call(job.user, "SendMessage", queue, MessageBody=value_of(job),
                  **present(MessageGroupId=job.key, DelaySeconds=job.delay * 900,
                            MessageDeduplicationId=is_fifo(queue) and job.name))
        return None, None

    def take(self, user: str, queue: Queue, waits: bool) -> Delivery | None:
        reply = self.call(user, "ReceiveMessage", queue, WaitTimeSeconds=waits * 20, AttributeNames=["All"])
        for m in reply.get("Messages", []):
            return Delivery(name_in(m["Body"]), m["Attributes"].get("MessageGroupId"), None, m["ReceiptHandle"])
        return None

    def ack(self, user: str, queue: Queue, lease: str, result: None, chain: object) -> None:
        self.call(user, "DeleteMessage", queue, ReceiptHandle=lease)

    def fail(self, user: str, queue: Queue, lease: str, error: str, has_backoff: bool) -> None:
        self.call(user, "ChangeMessageVisibility", queue, ReceiptHandle=lease, VisibilityTimeout=0)

    def extend(self, user: str, queue: Queue, lease: str, ms: int) -> None:
        self.call(user, "ChangeMessageVisibility", queue, ReceiptHandle=lease, VisibilityTimeout=ms // 1000)

    def purge(self, user: str, queue: Queue) -> None:
        self.call(user, "PurgeQueue", queue)

    def create(self, user: str, queue: Queue, cleanup: str) -> None:
        attributes = present(VisibilityTimeout=str(HOUR_MS // 1000), FifoQueue=is_fifo(queue) and "true")
        self.call(user, "CreateQueue", queue, Attributes=attributes)

    def delete(self, user: str, queue: Queue) -> None:
        self.call(user, "DeleteQueue", queue)


class Tools(Interface):
    name = "tools"
    ERRORS = {"is full": 507, "too large": 413, "max-message-bytes": 413, "size limit": 413,
              "has ended": 409, "no job": 404, "No job": 404}

    def run_tool(self, user: str, *command: Any) -> Any:
        """The position 0:1 may also be an id, which drmqctl would reject."""
        return self.cluster.tool(user, *("00:1" if word == "0:1" else word for word in command))

    def call(self, user: str, *command: Any, statuses: tuple[int, ...] = (0,)) -> str:
        done = self.run_tool(user, *command)
        self.warning, self.status = done.stderr, done.returncode
        if done.returncode and not (done.returncode in statuses and done.stdout):
            known = (status for text, status in self.ERRORS.items() if text in done.stderr)
            raise Rejected(403 if done.returncode == 6 else next(known, 400), f"{command}: {done.stderr}")
        return done.stdout

    def rows(self, user: str, *command: object, statuses: tuple[int, ...] = (0,)) -> list[dict[str, Any]]:
        output = self.call(user, "drmqctl", "--json", *command, statuses=statuses)
        return [json.loads(line) for line in output.splitlines()]

    def send(self, queue: Queue, job: Job, patience: float = LIMIT) -> tuple[Position | None, bool | None]:
        options = present(id=job.id, key=job.key, priority=job.priority, delay=job.delay and "1h",
                          ttl=job.expires and f"{TTL_MS}ms", **{"keep-result": job.keep_result and "1h"})
        flags = [f"--{name}={value}" for name, value in options.items()] + ["--until-finished"] * job.until_finished
        flags += ["--replace"] * job.replace + ["--max-wait=1ms"] * job.max_wait
        _, partition, offset = self.call(
            job.user, "drmq-send", "--offsets", *flags, queue, value_of(job)).split()
        return (int(partition), int(offset)), "duplicate" in str(self.warning)

    def take(self, user: str, queue: Queue, waits: bool) -> Delivery | None:
        output = self.call(user, "drmq-recv", queue, "-g", queue.group, "--no-commit", "--json", "-n1",
                           "--idle=20s" if waits else "--idle=20ms")
        m = json.loads(output or "null")
        return m and Delivery(name_in(m["value"]), m.get("key"), None, m["lease"])

    def ack(self, user: str, queue: Queue, lease: str, result: None, chain: object) -> None:
        self.call(user, "drmqctl", "groups", "ack", lease)

    def fail(self, user: str, queue: Queue, lease: str, error: str, has_backoff: bool) -> None:
        self.call(user, "drmqctl", "groups", "nack", lease, "--reason", error, *["--delay=0"] * (not has_backoff))

    @contextlib.contextmanager
    def work(self, user: str, queue: Queue, plan: Plan, *options: str) -> Iterator[Callable[[], list[Delivery]]]:
        seen, log = self.cluster.directory / "seen", self.cluster.directory / "worker.log"
        seen.write_text("")
        end = {"ack": 'echo "\\"result of $name\\""', "fail": 'echo "error of $name" >&2; exit 1',
               "reject": 'echo "error of $name" >&2; exit 100', "snooze": "exit 75"}[plan.outcome]
        options += ("--snooze-status=75:1h",) * (plan.outcome == "snooze")
        script = f'read -r v; v=${{v%\\"*}}; name=${{v##*\\"}}; echo "$name ${{DRMQ_KEY-}}" >>{seen}; {end}'

        def deliveries() -> list[Delivery]:
            require(worker.poll() is None, f"drmq-recv has exited with {worker.returncode}: {log.read_text()}")
            lines = seen.read_text().split("\n")[:-1]
            return [Delivery(name, key or None) for name, key in (line.split(" ") for line in lines)]

        command = self.cluster.arguments(user, "drmq-recv", queue, "-g", queue.group, "--exec", script, *options)
        with log.open("w") as errors, subprocess.Popen(
            command, env=self.cluster.environment, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=errors
        ) as worker:
            try:
                yield deliveries
            finally:
                worker.terminate()

    def worker_log(self) -> str:
        return (self.cluster.directory / "worker.log").read_text()

    def listing(self, user: str, queue: Queue, state: str) -> list[dict[str, Any]]:
        return self.rows(user, "jobs", "list", queue.group, queue, "--state", state)

    def history(self, user: str, queue: Queue) -> list[dict[str, Any]]:
        return self.rows(user, "jobs", "history", queue, "--group", queue.group, "--limit=1000")

    def counts(self, user: str, queue: Queue) -> list[dict[str, Any]]:
        return self.rows(user, "groups", "list")

    def list_batches(self, user: str, queue: Queue) -> list[dict[str, Any]]:
        return self.rows(user, "batches", "list", queue)

    def why(self, user: str, queue: Queue, position: Position, field: str = "state") -> str:
        return str(self.rows(user, "groups", "why", queue.group, queue, "%d:%d" % position)[0][field])

    def set_limits(self, user: str, queue: Queue, limits: dict[str, Any]) -> None:
        flags = (f"--{name}={value or 'default'}" for name, value in limits.items())
        self.call(user, "drmqctl", "groups", "alter", queue.group, "--queue", queue, *flags)

    def pause_group(self, user: str, group: str, verb: str) -> None:
        self.call(user, "drmqctl", "groups", verb, group)

    def show(self, user: str, queue: Queue, text: str) -> dict[str, Any]:
        return self.rows(user, "jobs", "show", queue, text)[0]

    def wait(self, user: str, queue: Queue, ends: bool, *arguments: str) -> tuple[int, dict[str, Any]]:
        """A short time limit also cuts off requests on a busy machine. The command then prints nothing."""
        command = "drmqctl", "--json", "jobs", "wait", queue, *arguments, f"--timeout={'40s' if ends else '30ms'}"
        for _ in range(LIMIT):
            done = self.run_tool(user, *command)
            if done.stdout or ends or done.returncode not in (4, 5):
                break
        require(done.stdout, f"{command} has exited with {done.returncode}: {done.stderr}")
        return done.returncode, json.loads(done.stdout)

    def change(self, user: str, queue: Queue, *command: object) -> str:
        result = result_for(queue, self.rows(user, *command, statuses=(1, 7)))
        require(self.status == 0 or result not in ("cancelled", "due", "retried", "deleted"), f"{command} failed")
        require(self.status != 0 or result not in ("not-found", "not-dead"), f"{command} succeeded, but is {result}")
        return result

    def cancel(self, user: str, queue: Queue, text: str) -> str:
        return self.change(user, queue, "jobs", "cancel", queue, text)

    def run(self, user: str, queue: Queue, text: str) -> str:
        return self.change(user, queue, "jobs", "run", queue.group, queue, text)

    def retry(self, user: str, queue: Queue, text: str) -> str:
        return self.change(user, queue, "dlq", "retry", queue.group, queue, text)

    def delete_letter(self, user: str, queue: Queue, text: str) -> str:
        return self.change(user, queue, "dlq", "delete", queue.group, queue, text)

    def retry_all(self, user: str, queue: Queue) -> int:
        rows = self.rows(user, "dlq", "retry", queue.group, queue, statuses=(1, 7))
        return sum(row["result"] == "retried" for row in rows)

    def redrive(self, user: str, queue: Queue) -> None:
        done = self.cluster.tool(user, "drmqctl", "dlq", "redrive", queue.group, queue, "--all-groups")
        require(done.returncode == 0 or "unfinished" in done.stderr, f"dlq redrive: {done.stderr}")

    def purge_letters(self, user: str, queue: Queue) -> None:
        self.call(user, "drmqctl", "dlq", "purge", queue.group, queue, "--yes")

    def pause(self, user: str, queue: Queue, verb: str) -> None:
        self.call(user, "drmqctl", "groups", verb, queue.group, queue)

    def purge(self, user: str, queue: Queue) -> None:
        self.call(user, "drmqctl", "topics", "purge", queue, "--yes")

    def create(self, user: str, queue: Queue, cleanup: str) -> None:
        self.call(user, "drmqctl", "topics", "create", queue, "--partitions", queue.partitions, "--cleanup", cleanup,
                  *["--group", queue.group] * queue.is_declared)

    def delete(self, user: str, queue: Queue) -> None:
        self.call(user, "drmqctl", "topics", "delete", queue, "--yes", "--dead-letters")

    def add_partition(self, user: str, queue: Queue) -> None:
        self.call(user, "drmqctl", "topics", "alter", queue, "--partitions", queue.partitions + 1, "--move-keys")


class Library(Interface):
    """Passes each operation to library.py or library.cjs, which use only the public API."""

    def call(self, operation: str, user: str, queue: Queue, patience: float = LIMIT, **arguments: Any) -> Any:
        login = {"url": f"http://{self.proxy.address}", "token": self.cluster.tokens[user], "group": queue.group}
        request = dict(operation=operation, queue=queue.name, login=login, seconds=patience, **arguments)
        assert self.process.stdin and self.process.stdout
        print(json.dumps(request), file=self.process.stdin, flush=True)
        with self.cluster.timing():
            reply = json.loads(self.process.stdout.readline() or '{"error": "The process has ended"}')
        if "error" in reply:
            raise Rejected(reply.get("status") or 400, reply["error"])
        return reply.get("value")

    @contextlib.contextmanager
    def running(self, *command: Any) -> Iterator["Library"]:
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as self.process:
            try:
                yield self
            finally:
                self.process.kill()

    def new_job(self, job: Job) -> dict[str, Any]:
        return present(data=data_of(job.name), id=job.id, until_finished=job.until_finished, key=job.key,
                       priority=job.priority, delay=job.delay and "1h", expires=job.expires and f"{TTL_MS}ms",
                       keep_result=job.keep_result and "1h", replace=job.replace, max_wait=job.max_wait and "1ms")

    def send(self, queue: Queue, job: Job, patience: float = LIMIT) -> tuple[Position | None, bool | None]:
        id, is_duplicate = self.call("send", job.user, queue, patience, job=self.new_job(job))
        return position_of(id), is_duplicate

    def send_many(self, queue: Queue, jobs: list[Job]) -> list[tuple[Position, bool]]:
        sent = self.call("send_many", jobs[0].user, queue, jobs=[self.new_job(job) for job in jobs])
        return [(position_of(id), is_duplicate) for id, is_duplicate in sent]

    def send_batch(self, user: str, queue: Queue, batch: Batch) -> str:
        return str(self.call("batch", user, queue, names=[job.name for job in batch.jobs], target=batch.target.name,
                             then=batch.then.name, on_failure=batch.on_failure.name))

    def batch_status(self, user: str, queue: Queue, id: str) -> tuple[str, int]:
        state, succeeded = self.call("batch_status", user, queue, id=id)
        return state, succeeded

    def cancel_batch(self, user: str, queue: Queue, id: str) -> int:
        return int(self.call("cancel_batch", user, queue, id=id))

    @contextlib.contextmanager
    def work(self, user: str, queue: Queue, plan: Plan) -> Iterator[Callable[[], list[Delivery]]]:
        receives, self.proxy.worked_queue = self.proxy.receives, queue.name
        self.call("work", user, queue, **plan._asdict())
        try:
            waiting.until(lambda: self.call("seen", user, queue) or self.proxy.receives > receives, LIMIT)
            yield lambda: [Delivery(*row) for row in self.call("seen", user, queue)]
        finally:
            self.call("stop", user, queue)
            self.proxy.worked_queue = None
            waiting.until(lambda: not self.proxy.active, LIMIT)

    @contextlib.contextmanager
    def on_dead(self, user: str, queue: Queue, target: str) -> Iterator[None]:
        self.proxy.worked_queue = f"dlq.{queue.group}.{queue}"
        self.call("on_dead", user, queue, target=target)
        try:
            yield
        finally:
            self.call("stop", user, queue)
            self.proxy.worked_queue = None
            waiting.until(lambda: not self.proxy.active, LIMIT)

    def show(self, user: str, queue: Queue, text: str | int) -> dict[str, Any]:
        return dict(self.call("show", user, queue, id=text))

    def result(self, user: str, queue: Queue, text: str | int) -> tuple[str, Any]:
        state, value = self.call("result", user, queue, id=text)
        return state, value

    def cancel(self, user: str, queue: Queue, text: str | int) -> bool:
        return bool(self.call("cancel", user, queue, id=text))


class Python(Library):
    name = "python"


class Node(Library):
    name = "node"
