# SPDX-License-Identifier: Apache-2.0
"""The options of sends and of leases over HTTP, and of the SQS API."""
import json
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from lab import PLAIN, Lab, family
from work import FIELDS, QUEUES, Fields, Queue, create, fill, messages, values

Json = dict[str, Any]


class Send(NamedTuple):
    fields: Fields = FIELDS[PLAIN]
    query: str = ""
    key_header: str = ""


SENDS = {name: Send(fields) for name, fields in FIELDS.items()} | {
    "until-finished": Send(FIELDS["id"], "?dedup_until=finished"),
    "replace": Send(lambda i: {"dedup_id": f"id{i % 100}", "replace": True, "delay_ms": 3_600_000}),
    "idempotency-key": Send(key_header="Idempotency-Key"),
}


def send(lab: Lab, option: Send, n: int, per_request: int) -> None:
    topic, all_messages = create(lab), messages(option.fields, n)
    with lab.measure():
        for i in range(0, n, per_request):
            lab.call("POST", f"/topics/{topic}/produce{option.query}", all_messages[i:i + per_request],
                     {option.key_header: f"{topic}-{i}"} if option.key_header else {})


family("send-http", 150, SENDS)(lambda lab, option, n: send(lab, option, n, 1))
family("send-http-100", 5000, SENDS)(lambda lab, option, n: send(lab, option, n, 100))


def receive(lab: Lab, name: str, n: int, options: Json = {}) -> Iterator[list[str]]:
    """Yields the leases of the first `n` jobs, ten at a time."""
    while n > 0:
        jobs = lab.call("POST", f"/consumer-groups/{name}/topics/{name}/receive",
                        {"max_messages": min(n, 10), "wait_ms": 20_000} | options)["messages"]
        assert jobs, "A receive has returned no job"
        n -= len(jobs)
        yield [job["lease"] for job in jobs]


@family("group-http", 1000, QUEUES)
def group(lab: Lab, queue: Queue, n: int) -> None:
    name = fill(lab, queue, 5 * n)  # a backlog makes the batches large
    with lab.measure():
        for leases in receive(lab, name, n):
            lab.call("POST", f"/consumer-groups/{name}/topics/{name}/ack", {"leases": leases})


class Ending(NamedTuple):
    verb: str = "ack"
    body: Callable[[int], Json] = lambda n: {}  # for so many leases
    receive: Json = {}
    queue: Queue = Queue()


def rejection(n: int) -> Json:
    return {"reject": True, "reason": "Failed"}


def results(n: int) -> Json:
    return {"results": [{"value": "1", "keep_ms": 60_000}] * n}


@family("lease-http", 1000, {
    PLAIN: Ending(),
    "lease": Ending(receive={"lease_ms": 3_600_000}),
    "max-attempts": Ending(receive={"max_attempts": 1}),
    "consumer-id": Ending(receive={"consumer_id": "worker"}),
    "queue-rate": Ending(receive={"queue_rate": "10000000/s"}),
    "queue-concurrency": Ending(receive={"queue_concurrency": 100_000}),
    "results": Ending(body=results, queue=QUEUES["keep-result"]),
    "results-gzip": Ending(body=results, queue=QUEUES["gzip"]._replace(fields="keep-result")),
    "follow-ups": Ending(body=lambda n: {"follow_ups": [{"jobs": [{"topic": "first", "value": "x"}]}] * n}),
    "nack": Ending("nack", lambda n: {"delay_ms": 3_600_000, "reason": "Failed"}),
    "snooze": Ending("nack", lambda n: {"delay_ms": 3_600_000, "snooze": True}),
    "reject": Ending("nack", rejection),
    "reject-gzip": Ending("nack", rejection, queue=QUEUES["gzip"]),
    "release": Ending("release"),
    "extend": Ending("extend", lambda n: {"lease_ms": 3_600_000}),
    "progress": Ending("extend", lambda n: {"lease_ms": 3_600_000, "progress": ["50%"] * n}),
})
def lease(lab: Lab, ending: Ending, n: int) -> None:
    name = fill(lab, ending.queue._replace(group="--breaker=off"), 5 * n)
    with lab.measure():
        for leases in receive(lab, name, n, ending.receive):
            lab.call("POST", f"/consumer-groups/{name}/topics/{name}/{ending.verb}",
                     {"leases": leases} | ending.body(len(leases)))


def sqs(lab: Lab, action: str, **parameters: Any) -> Json:
    response = lab.call("POST", "/", parameters, {"X-Amz-Target": f"AmazonSQS.{action}",
                                                  "Content-Type": "application/x-amz-json-1.0"})
    assert not (response or {}).get("Failed"), response["Failed"]
    return response


class Sqs(NamedTuple):
    attributes: dict[str, str] = {}
    fields: Fields = FIELDS[PLAIN]
    receive: Json = {}


FIFO = {"FifoQueue": "true"}


@family("sqs", 500, {
    PLAIN: Sqs(),
    "attributes": Sqs(fields=lambda i: {"MessageAttributes": {"a": {"DataType": "String", "StringValue": str(i)}}},
                      receive={"MessageAttributeNames": ["All"]}),
    "system-attributes": Sqs(receive={"MessageSystemAttributeNames": ["All"]}),
    "delay": Sqs(fields=lambda i: {"DelaySeconds": 1}),
    "visibility": Sqs(receive={"VisibilityTimeout": 3600}),
    "retention": Sqs({"MessageRetentionPeriod": "3600"}),
    "redrive": Sqs({"RedrivePolicy": ""}),
    "fair": Sqs(fields=lambda i: {"MessageGroupId": f"g{i % 100}"}),
    "fifo": Sqs(FIFO, lambda i: {"MessageGroupId": f"g{i % 100}", "MessageDeduplicationId": str(i)}),
    "fifo-one-group": Sqs(FIFO, lambda i: {"MessageGroupId": "g", "MessageDeduplicationId": str(i)}),
    "fifo-by-content": Sqs(FIFO | {"ContentBasedDeduplication": "true"}, lambda i: {"MessageGroupId": f"g{i % 100}"}),
})
def send_receive_delete(lab: Lab, option: Sqs, n: int) -> None:
    attributes = dict(option.attributes)
    if "RedrivePolicy" in attributes:
        dead = sqs(lab, "GetQueueAttributes", AttributeNames=["QueueArn"],
                   **sqs(lab, "CreateQueue", QueueName=lab.name()))["Attributes"]["QueueArn"]
        attributes["RedrivePolicy"] = json.dumps({"deadLetterTargetArn": dead, "maxReceiveCount": 3})
    queue = sqs(lab, "CreateQueue", QueueName=lab.name() + ".fifo" * ("FifoQueue" in attributes), Attributes=attributes)
    entries = [{"Id": str(i), "MessageBody": value} | option.fields(i) for i, value in enumerate(values(n))]
    with lab.measure():
        for i in range(0, n, 10):
            sqs(lab, "SendMessageBatch", **queue, Entries=entries[i:i + 10])
        while n > 0:
            got = sqs(lab, "ReceiveMessage", **queue, **option.receive, MaxNumberOfMessages=10,
                      WaitTimeSeconds=20)["Messages"]
            sqs(lab, "DeleteMessageBatch", **queue,
                Entries=[{"Id": str(i), "ReceiptHandle": m["ReceiptHandle"]} for i, m in enumerate(got)])
            n -= len(got)
