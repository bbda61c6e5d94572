# SPDX-License-Identifier: Apache-2.0
"""The messages and the queues that the families of all interfaces share."""
import functools
import json
import random
from collections.abc import Callable
from typing import Any, NamedTuple

from lab import PLAIN, Lab

Fields = Callable[[int], dict[str, Any]]

# What the message with a number has besides its value. The gateway and `drmq-send --json` take the same fields.
FIELDS: dict[str, Fields] = {
    PLAIN: lambda i: {},
    "one-key": lambda i: {"key": "k"},
    "keys": lambda i: {"key": f"k{i % 100}"},
    "unique-keys": lambda i: {"key": f"k{i}"},
    "headers": lambda i: {"headers": {"trace": f"{i:032}"}},
    "timestamp": lambda i: {"timestamp": 1_700_000_000_000 + i},
    "task": lambda i: {"headers": {"drmq-task": f"task{i % 10}"}},
    "keep-result": lambda i: {"headers": {"drmq-keep-result-ms": "60000"}},
    "priority": lambda i: {"priority": 2},
    "mixed-priorities": lambda i: {"priority": i % 4},
    "delay": lambda i: {"delay_ms": 1},
    "mixed-delays": lambda i: {"delay_ms": 1 + i % 50},
    "ttl": lambda i: {"ttl_ms": 3_600_000},
    "mixed-ttls": lambda i: {"ttl_ms": 3_600_000 + i},
    "id": lambda i: {"dedup_id": f"id{i}"},
}
CODECS = "gzip", "snappy", "lz4", "zstd"


class Queue(NamedTuple):
    """The options of `drmqctl topics create`, `drmqctl groups alter` and `drmq-send`, and a name in FIELDS."""
    topic: str = ""
    group: str = ""
    send: str = ""
    fields: str = PLAIN


TOPICS = {
    "partitions": Queue(topic="--partitions=12", fields="keys"),
    "cleanup-acked": Queue(topic="--cleanup=acked"),
    "cleanup-compact": Queue(topic="--cleanup=compact", fields="unique-keys"),
    "retention": Queue(topic="--retention=1h --retention-bytes=1G"),
    "append-time": Queue(topic="--timestamps=append"),
    "limits": Queue(topic="--max-message-bytes=1M --max-partition-bytes=10G --timestamp-after=1h"),
}
BATCHES = {codec: Queue(send=f"--compress={codec} --batch=1M --linger=1s") for codec in CODECS} | {
    "small-batches": Queue(send="--batch=1K"),
    "atomic": Queue(send="--atomic"),
}
QUEUES = {name: Queue(fields=name) for name in FIELDS} | TOPICS | BATCHES | {
    "until-finished": Queue(send="--until-finished", fields="id"),
    "lease": Queue(group="--lease=1h"),
    "one-try": Queue(group="--tries=1"),
    "backoff": Queue(group="--backoff=1ms:1s"),
    "no-breaker": Queue(group="--breaker=off"),
    "per-key": Queue(group="--per-key=1", fields="keys"),
    "per-key-unique": Queue(group="--per-key=1", fields="unique-keys"),
    "per-key-gzip": Queue(group="--per-key=1", send=BATCHES["gzip"].send, fields="keys"),
    "fair": Queue(group="--fair", fields="keys"),
    "fair-unique": Queue(group="--fair", fields="unique-keys"),
    "rate": Queue(group="--rate=10000000/s"),
    "concurrency": Queue(group="--concurrency=100000"),
}


@functools.cache
def values(n: int) -> list[str]:
    """Texts of about 200 bytes, which compress to a third."""
    chance = random.Random(1)
    words = ["".join(chance.choices("abcdefghijklmnopqrstuvwxyz", k=chance.randint(3, 9))) for _ in range(2000)]
    return [" ".join(chance.choices(words, k=28)) for _ in range(n)]


def messages(fields: Fields, n: int) -> list[dict[str, Any]]:
    return [{"value": value} | fields(i) for i, value in enumerate(values(n))]


@functools.lru_cache(maxsize=2)
def json_lines(fields: str, n: int) -> str:
    return "".join(json.dumps(message) + "\n" for message in messages(FIELDS[fields], n))


def create(lab: Lab, queue: Queue = Queue()) -> str:
    """Returns the name of a new topic, which is also the name of its group."""
    name = lab.name()
    lab.run("drmqctl", "topics", "create", name, "--partitions=1", *queue.topic.split())
    if queue.group:
        lab.run("drmqctl", "groups", "alter", name, *queue.group.split())
    return name


def fill(lab: Lab, queue: Queue, n: int) -> str:
    name = create(lab, queue)
    lab.run("drmq-send", name, "--json", *queue.send.split(), lines=json_lines(queue.fields, n))
    return name
