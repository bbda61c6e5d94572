# SPDX-License-Identifier: Apache-2.0
"""The cases of cluster.bats."""
import os
import select
import signal
import sys
import time

import confluent_kafka
import kafka
from kafka.protocol.metadata import MetadataRequest

from batches import batch, fetch, produce
from waiting import flush
from wire import Connection


def report(path, count):
    with open(path + ".new", "w") as f:
        print(count, file=f)
    os.rename(path + ".new", path)


def confluent_load(topic, directory, idempotent):
    """Produces 1, 2, 3, ... until the file "stop" exists, and reads them back meanwhile."""
    config = {"bootstrap.servers": os.environ["KAFKA"], "log_level": 0}
    exact = idempotent == "yes"
    producer = confluent_kafka.Producer({**config, **({"enable.idempotence": True} if exact else {})})
    consumer = confluent_kafka.Consumer(
        {**config, "group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error"})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    acknowledged, received, sent = {}, [], 0

    def on_delivery(error, message):
        assert error is None, error
        acknowledged[message.offset()] = int(message.value())

    def receive():
        for message in consumer.consume(10000, 0.005):
            assert message.error() is None, message.error()
            assert message.offset() == len(received), "Not what was acknowledged: an offset is out of turn"
            received.append(int(message.value()))

    while not os.path.exists(f"{directory}/stop"):
        while len(producer) < 200:
            sent += 1
            producer.produce(topic, b"%d" % sent, on_delivery=on_delivery)
        producer.poll(0)
        receive()
        report(f"{directory}/{topic}", len(acknowledged))
    flush(producer, 60)
    while len(received) <= max(acknowledged):
        receive()
    assert len(acknowledged) == sent and all(received[o] == n for o, n in acknowledged.items()), \
        "Not what was acknowledged: a message is not at its offset"
    assert not exact or received == list(range(1, sent + 1)), "Not what was acknowledged: doubled or reordered"


def python_kafka_load(topic, directory):
    """By default this client does not retry. Whatever it has had acknowledged must be there."""
    producer, acknowledged, sent = kafka.KafkaProducer(bootstrap_servers=os.environ["KAFKA"]), {}, 0
    while not os.path.exists(f"{directory}/stop"):
        sent += 1
        try:
            acknowledged[producer.send(topic, b"%d" % sent).get(60).offset] = sent
        except kafka.errors.KafkaError as e:
            assert e.retriable, e
        report(f"{directory}/{topic}", len(acknowledged))
    consumer = kafka.KafkaConsumer(topic, bootstrap_servers=os.environ["KAFKA"], auto_offset_reset="earliest")
    for message in consumer:
        assert acknowledged.pop(message.offset, None) in (None, int(message.value)), "Not what was acknowledged"
        if not acknowledged:
            return


def leader_of(connection, topic):
    """Returns the address of the leader of partition 0. The topic is created if necessary."""
    response = connection.call(MetadataRequest[1]([topic]))
    assert response.topics[0][0] == 0, response
    return {b[0]: f"{b[1]}:{b[2]}" for b in response.brokers}.get(response.topics[0][3][0][2])


def create_through_each_node():
    addresses = os.environ["KAFKA"].split(",")
    for i, address in enumerate(addresses * 2):
        topic = f"created-{i}"
        leader = leader_of(Connection(address), topic)
        for other in addresses:
            c = Connection(other)
            assert leader_of(c, topic) == leader
            assert produce(c, topic, batch([b"x"])) == ((0, 0) if other == leader else (6, -1))
            assert fetch(c, topic, {0: 0})[0].error == (0 if other == leader else 6)


def produce_without_quorum(topic, *followers):
    c = Connection()
    assert produce(c, topic, batch([b"x"])) == (0, 0)
    for pid in followers:
        os.kill(int(pid), signal.SIGSTOP)
        while open(f"/proc/{pid}/stat").read().rsplit(") ", 1)[1][0] != "T":
            os.sched_yield()
    assert produce(c, topic, batch([b"x"]), timeout=50) == (7, -1)


def longest_pause(topic):
    """For tests/bench/kafka.sh. Each input line asks for the longest time without an acknowledgement, in µs."""
    producer = confluent_kafka.Producer({"bootstrap.servers": os.environ["KAFKA"], "log_level": 0})
    last, longest = time.monotonic(), 0

    def on_delivery(error, _):
        nonlocal last, longest
        assert error is None, error
        longest, last = max(longest, time.monotonic() - last), time.monotonic()

    while True:
        producer.produce(topic, b"x" * 100, on_delivery=on_delivery)
        producer.poll(0)
        if select.select([sys.stdin], [], [], 0.001)[0]:
            if not sys.stdin.readline():
                return
            print(round(longest * 1e6), flush=True)
            longest = 0


def count_brokers(topic="", software="librdkafka"):
    """Prints the number of brokers in the response to Metadata version 13, which kafka-python cannot encode."""
    topics = b"\2" + bytes(16) + bytes([len(topic) + 1]) + topic.encode() + b"\0" if topic else b"\1"
    c = Connection()
    c.socket.sendall(c.frame(18, 3, bytes([0, len(software) + 1]) + software.encode() + b"\x021\0"))
    c.input.read(int.from_bytes(c.input.read(4), "big"))
    c.socket.sendall(c.frame(3, 13, b"\0" + topics + b"\0\0\0"))
    print(c.input.read(14)[13] - 1)  # after the size, the header and the throttle time
