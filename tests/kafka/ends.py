# SPDX-License-Identifier: Apache-2.0
"""Partitions that end in something other than a message, and what readers get from them.

    ends.py make TOPIC [SHAPE]...   creates a topic with a partition of each shape, and prints its values
    ends.py wire TOPIC              creates one, and fetches from each of its offsets in each version
    ends.py clients < TABLE         runs the consumers of a table of scenario.py, each on a topic of its own

In a command of the table, {} stands for the name, and replaces the arguments "consume NAME". The guarantee "share"
marks a share consumer.
"""
import collections
import os
import shlex
import signal
import subprocess
import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from kafka.record import MemoryRecords

from batches import fetch_request
from waiting import flush, until
from wire import Connection

TIMEOUT = 240
CONFIG = {"bootstrap.servers": os.environ["KAFKA"], "log_level": 0}
ABORTED = "aborted"
# The steps of each partition before compaction, and after it. A step is a method of Writer.
SHAPES = {
    "marker": ("", "commit"),
    "aborted": ("", "send abort"),
    "expired": ("", "send expire"),
    "only-expired": ("", "expire"),
    "expired-inside": ("", "send expire send expire"),
    "tombstone": ("send delete delete", ""),
    "removed-tombstone": ("send delete expire", ""),
    "compacted-transactions": ("commit delete abort", ""),
    "message": ("", "send"),
}


def tool(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT).stdout


class Writer:
    """Writes the same to all topics. Values are numbers, and are their own keys."""

    def __init__(self, topics):
        self.topics, self.values = topics, []
        self.plain = Producer(CONFIG | {"enable.idempotence": True})
        self.atomic = Producer(CONFIG | {"transactional.id": topics[0]})
        self.atomic.init_transactions(TIMEOUT)

    def write(self, producer, partition, key, value):
        errors = []
        for topic in self.topics:
            producer.produce(topic, value, key, partition, lambda error, _: errors.append(error))
        flush(producer, TIMEOUT)
        assert not any(errors), errors

    def send(self, partition, producer=None):
        for _ in range(3):
            self.values.append(str(len(self.values)))
            self.write(self.plain if producer is None else producer, partition, self.values[-1], self.values[-1])

    def commit(self, partition):
        self.atomic.begin_transaction()
        self.send(partition, self.atomic)
        self.atomic.commit_transaction(TIMEOUT)

    def abort(self, partition):
        self.atomic.begin_transaction()
        self.write(self.atomic, partition, ABORTED, ABORTED)
        self.atomic.abort_transaction(TIMEOUT)

    def delete(self, partition):
        key = f"gone-{time.monotonic_ns()}"
        self.write(self.plain, partition, key, "deleted")
        self.write(self.plain, partition, key, None)

    def expire(self, partition):
        for topic in self.topics:
            tool("drmq-send", topic, "--partition", str(partition), "-k", "expired", "--ttl", "1ms", "expired")


def make(topics, shapes, before_writing=lambda: None):
    """Returns the Writer. Only the shape "tombstone" is left with one."""
    tool("drmqctl", "topics", "create", *topics, "--partitions", str(len(shapes)))
    before_writing()
    writer = Writer(topics)

    def alter(*options):
        for topic in topics:
            tool("drmqctl", "topics", "alter", topic, *options)

    def is_settled(cleans):
        if cleans:
            tool("drmqctl", "clean", "--wait")
        wanted = sorted(writer.values + [""] * shapes.count("tombstone"))
        return all(sorted(tool("drmq-recv", topic, "-e").splitlines()) == wanted for topic in topics)

    for phase in 0, 1:
        for partition, shape in enumerate(shapes):
            for step in SHAPES[shape][phase].split():
                getattr(writer, step)(partition)
        # A compacted topic takes no messages that expire.
        if phase == 0:
            alter("--cleanup", "compact", "--tombstone-retention", "1s")
        until(lambda: is_settled(phase == 0), TIMEOUT,
              lambda: tool("drmq-recv", topics[0], "-e", "-f", r"%p %o %k %v\n"))
        if phase == 0:
            alter("--cleanup", "delete", "--tombstone-retention", "default")
    return writer


def wire(topic):
    make([topic], list(SHAPES))
    stored = collections.defaultdict(dict)
    for line in tool("drmq-recv", topic, "-e", "-f", r"%p %o %v\n").splitlines():
        partition, offset, value = line.split(" ")
        stored[int(partition)][int(offset)] = value.encode() or None

    c = Connection()
    for partition, shape in enumerate(SHAPES):
        def fetch(offset, version):
            request = fetch_request(topic, {partition: offset}, version=version, isolation=1)
            _, error, end, *_, data = c.call(request).topics[0][1][0]
            assert error == 0, (shape, offset, version, error)
            return end, list(iter(MemoryRecords(data).next_batch, None))

        end = fetch(0, 11)[0]
        if shape == "tombstone":
            assert stored[partition][end - 1] is None
        for version in range(4, 12):
            for first in range(end):
                case, offset, received = (shape, first, version), first, {}
                while offset < end:
                    batches = fetch(offset, version)[1]
                    for batch in batches:
                        records = list(batch)
                        assert records and (version >= 11 or not batch.is_control_batch), case
                        if not batch.is_control_batch:
                            received |= {r.offset: r.value for r in records if r.offset >= offset}
                    after = batches[-1].base_offset + batches[-1].last_offset_delta + 1
                    assert offset < after <= end, case
                    offset = after
                assert received == {o: v for o, v in stored[partition].items() if o >= first}, (case, received)


class Client:
    def __init__(self, name, guarantee, *command):
        self.name, self.is_share, self.command = name, guarantee == "share", command

    def create_group(self):
        """By default most clients start a new group at the end."""
        if self.is_share:
            tool("drmq-recv", self.name, "-g", self.name, "-e")
            return
        group = Consumer(CONFIG | {"group.id": self.name})
        group.commit(offsets=[TopicPartition(self.name, p, 0) for p in range(len(SHAPES))], asynchronous=False)
        group.close()

    def start(self):
        command = [self.name if word == "{}" else word for word in self.command]
        with open(f"{self.name}.consume.out", "w") as out, open(f"{self.name}.consume.err", "w") as err:
            self.child = subprocess.Popen(
                command if "{}" in self.command else command + ["consume", self.name], stdin=subprocess.DEVNULL,
                stdout=out, stderr=err, env=os.environ | {"IDEMPOTENT": ""}, start_new_session=True)

    def lacks(self, values):
        """A client that reads uncommitted messages may get the aborted one. Each prints a tombstone in its own way."""
        assert self.child.poll() is None, f"{self.name} has exited"
        with open(f"{self.name}.consume.out") as out:
            received = collections.Counter(line.split(" ")[0] for line in out.read().split("\n")[:-1])
        wrong = received - collections.Counter(values + [ABORTED, "", "null", "undefined"])
        assert not wrong, f"{self.name} has received too much: {wrong.most_common(5)}"
        return [value for value in values if value not in received]


def run_clients():
    # Rows that differ only in their producers have the same command.
    clients = list({c.command: c for c in reversed([Client(*shlex.split(row)) for row in sys.stdin])}.values())
    writer = make([c.name for c in clients], list(SHAPES), lambda: [c.create_group() for c in clients])

    def wait_for_clients():
        until(lambda: not any([c.lacks(writer.values) for c in clients]), TIMEOUT,
              lambda: f"Not received: {({c.name: c.lacks(writer.values) for c in clients})}")

    started = []
    try:
        for c in clients:
            c.start()
            started.append(c.child)
        wait_for_clients()
        # These round trips let each client fetch at the other partitions' ends, before new messages follow there.
        for _ in range(5):
            writer.send(list(SHAPES).index("message"))
            wait_for_clients()
        for partition in range(len(SHAPES)):
            writer.send(partition)
        wait_for_clients()
    finally:
        for child in started:
            if child.poll() is None:
                os.killpg(child.pid, signal.SIGKILL)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("Terminated"))
    if sys.argv[1] == "make":
        print(*make([sys.argv[2]], sys.argv[3:] or list(SHAPES)).values)
    elif sys.argv[1] == "wire":
        wire(sys.argv[2])
    else:
        run_clients()
