# SPDX-License-Identifier: Apache-2.0
"""The cases of messages.bats that need single requests or a client library."""
import os
import random
import socket
import struct
import subprocess

import confluent_kafka
import kafka
from kafka.protocol.metadata import MetadataRequest
from kafka.record.legacy_records import LegacyRecordBatchBuilder

from batches import CODECS, batch, fetch, fetch_request, fetched, list_offset, new_producer_id
from batches import produce, produce_request
from group_wire import Connection as GroupConnection, until
from waiting import flush
from wire import Connection

PADDING = b"." * 200


def numbers(first, last):
    return [b"%d" % i for i in range(first, last + 1)]


def python_kafka_produce(topic, codec):
    producer = kafka.KafkaProducer(
        bootstrap_servers=os.environ["KAFKA"], compression_type=None if codec == "none" else codec)
    sent = [producer.send(topic, value) for value in numbers(1, 1000)]
    assert [s.get(30).offset for s in sent] == list(range(1000))


def python_kafka_consume(topic):
    """Prints the messages up to the end offset, unless a gap comes last."""
    consumer = kafka.KafkaConsumer(bootstrap_servers=os.environ["KAFKA"], auto_offset_reset="earliest")
    partition = kafka.TopicPartition(topic, 0)
    consumer.assign([partition])
    end = consumer.end_offsets([partition])[partition]
    for message in consumer:
        print(message.value.decode())
        if message.offset + 1 == end:
            return


def confluent_round_trip(topic):
    config = {"bootstrap.servers": os.environ["KAFKA"]}
    producer = confluent_kafka.Producer({**config, "enable.idempotence": True})
    results = []
    producer.produce(topic, None, b"key", 0, lambda *r: results.append(r), headers={"a": b"b"}, timestamp=1234)
    flush(producer, 30)
    assert results[0][0] is None and results[0][1].offset() == 0
    consumer = confluent_kafka.Consumer({**config, "group.id": "unused", "enable.auto.commit": False})
    consumer.assign(consumer.offsets_for_times([confluent_kafka.TopicPartition(topic, 0, 1000)], 30))
    [m] = until(lambda: consumer.consume(1, 1))
    assert (m.key(), m.value(), m.headers(), m.timestamp()[1]) == (b"key", None, [("a", b"b")], 1234)


def odd_headers(topic):
    """As KafkaJS, aiokafka and sarama write them. The requests are pipelined, and some need a job."""
    c, time, pending = Connection(), 0, []
    for codec in CODECS:
        for header in [{"epoch": 0, "sequence": 0}, {"sequence": 0}, {"sequence": 0, "max_time": -1}]:
            time += 10
            request = produce_request(topic, batch([PADDING, PADDING], [time, time + 5], codec, **header))
            pending.append((request.RESPONSE_TYPE, c.send(request)))
    assert [c.receive(*p).topics[0][1][0][1:3] for p in pending] == [(0, 2 * i) for i in range(15)]
    for i in range(15):
        assert list_offset(c, topic, 10 * i + 11) == (0, 10 * i + 15, 2 * i + 1)
    assert len(fetch(c, topic, {0: 0})[0].records) == 30

    little_endian = batch([PADDING], codec="snappy", body=lambda b: b[:8] + struct.pack("<ii", 1, 1) + b[16:])
    assert produce(c, topic, little_endian) == (0, 30)


def bad_batches(topic):
    c, good = Connection(), batch([b"good"])
    legacy = LegacyRecordBatchBuilder(1, 0, 1000)
    legacy.append(0, 1000, None, b"old")
    bad = [
        (2, good[:-1] + b"!"),
        (87, good[:-1]),
        (87, batch([b"x"], count=2, last_delta=1)),
        (87, batch([b"x"], body=lambda b: b"\xff" * len(b))),
        (87, batch([PADDING], count=2, last_delta=1)),
        (87, batch([PADDING], codec="gzip", count=2**31 - 1, last_delta=2**31 - 2)),
        (10, batch([bytes(65 << 20)], codec="zstd")),
        (87, good + good),
        (87, b""),
        (76, batch([b"x"], attributes=7)),
        (43, bytes(legacy.build())),
    ]
    for i, (error, data) in enumerate(bad):
        results = c.call(produce_request(topic, {0: data, 1: good, 9: good})).topics[0][1]
        assert [r[:3] for r in results] == [(0, error, -1), (1, 0, i), (9, 3, -1)], (i, results)
    assert produce(c, "absent", good) == (3, -1)
    assert produce(c, topic, good, acks=2) == (21, -1)
    assert list_offset(c, topic, -1) == (0, -1, 0)


def lying_compressed_batch(topic, error):
    c = Connection()
    for data in [batch([PADDING], codec="lz4", count=2, last_delta=1), batch([b"x"], attributes=1)]:
        assert produce(c, topic, data)[0] == int(error)
    assert produce(c, topic, batch([PADDING], codec="zstd"))[0] == 0


def idempotence(topic):
    c = Connection()
    producer = new_producer_id(c)
    assert producer != new_producer_id(c)

    def send(sequence, count=1, epoch=0):
        return produce(c, topic, batch([b"x"] * count, producer=producer, epoch=epoch, sequence=sequence))
    assert send(5) == (45, -1)  # it is too young to have been forgotten
    assert [send(0), send(1), send(0), send(3)] == [(0, 0), (0, 1), (0, 0), (45, -1)]
    assert [send(0, epoch=1), send(2)] == [(0, 2), (47, -1)]

    # An id from two days ago, which the shard does not know. Its sequence then wraps around.
    producer -= (2 * 86400000) << 22
    assert [send(2**31 - 2, 3), send(2**31 - 2, 3), send(1), send(7)] == [(0, 3), (0, 3), (0, 6), (45, -1)]


def all_versions(topic):
    c = Connection()
    for version in range(8):
        assert produce(c, topic, batch([b"x"]), version=version) == ((0, version - 3) if version >= 3 else (43, -1))
    for version in range(4, 12):
        result = fetch(c, topic, {0: 0, 1: 0, 2: 1, 9: 0}, version=version)
        assert [(r.error, r.end, len(r.records)) for r in result.values()] == \
            [(0, 5, 5), (0, 0, 0), (1, -1, 0), (3, -1, 0)], result
    for version in range(1, 6):
        assert [list_offset(c, topic, t, version) for t in (-2, -1, 0)] == [(0, -1, 0), (0, -1, 5), (0, 1000, 0)]
        assert list_offset(c, "absent", -1, version) == (3, -1, -1)


def pipeline(topic):
    """The fetch at the end of each round must see what was produced before it, also with acks=0."""
    c, pending = Connection(), []
    for i in range(25):
        c.send(produce_request(topic, batch([b"silent"]), acks=0))
        for request in [produce_request(topic, batch([b"x"])), MetadataRequest[1]([f"{topic}-{i}"]),
                        produce_request("absent", batch([b"x"])), fetch_request(topic, {0: 2 * i})]:
            pending.append((request.RESPONSE_TYPE, c.send(request)))
    responses = [c.receive(*p) for p in pending]
    assert [len(fetched(r)[0].records) for r in responses[3::4]] == [2] * 25


def silent_then_close(topic):
    """The requests wait behind the creation of their topic when the client closes its side."""
    c = Connection()
    requests = [MetadataRequest[1]([topic])] + [produce_request(topic, batch([v]), acks=0) for v in numbers(1, 100)]
    c.socket.sendall(b"".join(c.frame(r.API_KEY, r.API_VERSION, r.encode()) for r in requests))
    c.socket.shutdown(socket.SHUT_WR)
    c.input.read()
    failing = Connection()
    failing.send(produce_request("absent", batch([b"x"]), acks=0))
    assert failing.is_closed()


def search_by_time(topic):
    """About 13 MB, so that later searches skip spans that earlier ones have read."""
    c, rng, times = Connection(), random.Random(1), []
    large = batch([b"." * 330000], [1])
    for i in range(40):
        chunk = [10000 + 100 * i + rng.randrange(-300, 300) for _ in range(20)]
        codec = rng.choice(list(CODECS))
        assert produce(c, topic, batch([PADDING] * 20, chunk, codec)) == (0, len(times))
        assert produce(c, topic, large)[0] == 0
        times += chunk + [1]

    def check(first):
        for time in [max(times) + 1, 0, max(times)] + [rng.randrange(9500, 14500) for _ in range(40)]:
            expected = next(((t, i) for i, t in enumerate(times) if t >= time and i >= first), (-1, -1))
            assert list_offset(c, topic, time) == (0, *expected), (time, expected)
        highest = max(times[first:])
        assert list_offset(c, topic, -3) == (0, highest, times.index(highest, first))
    check(0)
    subprocess.run(["drmqctl", "topics", "purge", topic, "--partition", "0", "--before", "410", "--yes"], check=True)
    check(410)


def limits(topic):
    c = Connection()
    small = batch([PADDING])
    for _ in range(5):
        produce(c, topic, {0: small, 1: small})
    produce(c, topic, {2: batch([PADDING * 100])})

    def counts(offsets, **options):
        return [len(r.records) for r in fetch(c, topic, offsets, **options).values()]
    assert counts({0: 0, 1: 0}) == [5, 5]
    assert all(1 <= n <= 2 for n in counts({0: 0, 1: 0}, limit=3 * len(small) - 1))
    assert sum(counts({0: 0, 1: 0}, total=7 * len(small) - 1)) in (5, 6)
    assert counts({0: 0, 1: 0}, limit=0) == counts({0: 0, 1: 0}, total=0) == [1, 0]
    assert counts({0: 5, 2: 0}, limit=100, total=100) == [0, 1]
    assert counts({0: 4, 2: 0}, limit=1000) == [1, 0]
    # The socket's timeout is shorter than the wait.
    assert counts({0: 0}, limit=len(small), min_bytes=100000, wait=300000) == [1]


def long_poll(topic):
    reader, writer, one = Connection(), Connection(), batch([PADDING])
    assert fetch(reader, topic, {0: 0}, wait=50)[0] == (0, 0, [], 0)
    for offset, count in (0, 1), (1, 10):
        request = fetch_request(topic, {0: offset, 1: 0}, wait=300000, min_bytes=count * len(one))
        reader.send(request)
        for _ in range(count):
            produce(writer, topic, one)
        assert len(fetched(reader.receive(request.RESPONSE_TYPE, reader.correlation))[0].records) == count
    assert len(fetch(reader, topic, {0: 0}, wait=50, min_bytes=100000)[0].records) == 11


def many_partitions(topic, count):
    """Like the real clients, it moves the partitions that it has received from to the end."""
    c, one, count = Connection(), batch([PADDING]), int(count)
    for first in range(0, count, 50):
        results = c.call(produce_request(topic, {i: one for i in range(first, first + 50)})).topics[0][1]
        assert all(r[1] == 0 for r in results)
    offsets = {i: 0 for i in range(count)}
    while 0 in offsets.values():
        result = fetch(c, topic, offsets, total=50 << 20)
        assert len(result) == count and all((r.error, r.end) == (0, 1) for r in result.values())
        received = [i for i, r in result.items() if r.records]
        assert received
        for i in received:
            del offsets[i]
            offsets[i] = 1


def queued_behind_a_poll(topic):
    """Together the queued requests are larger than the node's budget for small requests."""
    waiting = [Connection() for _ in range(8)]
    request = produce_request(topic, {1: batch([b"." * 3000])})
    for c in waiting:
        c.send(fetch_request(topic, {0: 0}, wait=300000))
        c.socket.sendall(c.frame(0, 7, request.encode()) * 300)
    assert produce(Connection(), topic, batch([b"x"])) == (0, 0)
    for c in waiting:
        assert fetched(c.receive(fetch_request(topic, {}).RESPONSE_TYPE, 1))[0].records
        assert all(c.receive(request.RESPONSE_TYPE, 2).topics[0][1][0][1] == 0 for _ in range(300))


def epochs_never_go_back(topic: str) -> None:
    """Fetches from every offset of a partition that has gaps."""
    c = Connection()
    for version in 4, 10, 11:
        epochs = []
        for offset in range(list_offset(c, topic, -2)[2], list_offset(c, topic, -1)[2]):
            data = c.call(fetch_request(topic, {0: offset}, version=version)).topics[0][1][0][-1]
            assert data, (version, offset)
            while data:
                base, size, epoch, last = struct.unpack_from(">qii7xi", data)
                epochs.append((base + last, epoch))
                data = data[12 + size:]
        assert min(e for _, e in epochs) > 0 and sorted(epochs) == sorted(epochs, key=lambda e: e[::-1]), epochs


def gap_at_the_end(topic, offset):
    """The partition's last three messages, from the offset on, have expired."""
    end, address = int(offset) + 3, os.environ["KAFKA"]
    assert all(r.offset < int(offset) for r in fetch(Connection(), topic, {0: int(offset)}, version=10)[0].records)

    python = kafka.KafkaConsumer(bootstrap_servers=address, auto_offset_reset="earliest")
    partition = kafka.TopicPartition(topic, 0)
    python.assign([partition])
    values = []
    until(lambda: values.extend(m.value for m in python.poll(100).get(partition, [])) or
          python.position(partition) == end)
    assert values == [b"kept"], values

    consumer = confluent_kafka.Consumer({"bootstrap.servers": address, "group.id": topic,
                                         "auto.offset.reset": "earliest", "auto.commit.interval.ms": 50})
    partition = confluent_kafka.TopicPartition(topic, 0)
    consumer.assign([partition])
    values = []
    until(lambda: values.extend(m.value() for m in consumer.consume(10, 0.1)) or
          consumer.committed([partition], 30)[0].offset == end)
    assert values == [b"kept"], values
    consumer.close()


def recreated_topic(topic):
    producer = confluent_kafka.Producer({"bootstrap.servers": os.environ["KAFKA"], "enable.idempotence": True})
    results = []

    def send(value):
        producer.produce(topic, value, on_delivery=lambda error, message: results.append(error or message.offset()))
        flush(producer, 60)

    for value in "old", "new":
        subprocess.run(["drmqctl", "topics", "create", topic], check=True)
        send(value)
        send(value)
        assert subprocess.check_output(["drmq-recv", topic, "-e"], text=True).split() == [value] * 2, results
        subprocess.run(["drmqctl", "topics", "delete", topic, "--yes"], check=True)
    assert results == [0, 1, 0, 1], results


def sequence(topic, producer, number, error):
    """Sends one batch of an idempotent producer."""
    result = produce(Connection(), topic, batch([b"x"], producer=int(producer), epoch=0, sequence=int(number)))
    assert result[0] == int(error), result


def print_producer_id():
    print(new_producer_id(Connection()))


def largest_message(topic):
    c, limit = Connection(), 8 << 20
    stored = [produce(c, topic, batch(values)) for values in ([b"x", bytes(limit + 1)], [bytes(limit)])]
    assert stored == [(10, -1), (0, 0)], stored


def behind_a_rejection(topic):
    """The first batch is rejected, and the cause is gone when the next ones arrive."""
    c, large = Connection(), batch([bytes(500000)])

    def run(*command):
        subprocess.run(["drmqctl", *command], check=True)

    def send(name, sequence):
        return produce(c, name, batch([b"x"], producer=producer, epoch=0, sequence=sequence))[0]

    def rejected_for_space(sequence):
        until(lambda: produce(c, topic, large)[0] == 56)
        error = send(topic, sequence)
        run("topics", "purge", topic, "--yes")
        until(lambda: produce(c, topic, batch([b"probe"]))[0] == 0)
        return error

    producer = new_producer_id(c)
    assert [send(topic, 0), rejected_for_space(1), send(topic, 2), send(topic, 3)] == [0, 56, 56, 56]
    assert [send(topic, i) for i in (1, 2, 3, 5)] == [0, 0, 0, 45]

    # A producer that never fills the gap is told so.
    assert [rejected_for_space(4), send(topic, 5), send(topic, 5)] == [56, 56, 45]

    assert send("late", 0) == 3
    run("topics", "create", "late")
    assert [send("late", i) for i in (1, 0, 1)] == [3, 0, 0]


def store_past_the_end(topic):
    assert GroupConnection().commit("g", topic, {0: 5, 1: 5, 2: 1}) == [0, 0, 0]


def commit_past_the_end(topic, other):
    c = GroupConnection()
    assert c.commit("g", topic, {0: 0, 1: 0}) == [0, 0]
    assert produce(Connection(), topic, {1: batch([b"x"])}) == (0, 0)
    assert c.commit("g", topic, {0: 5, 1: 1}) == [0, 0]
    assert [p.offset for p in c.offsets("g", topic, [0, 1]).topics[0].partitions] == [0, 1]
    assert c.commit("g", other, {0: 5}) == [0]
    assert c.offsets("g", other, [0]).topics[0].partitions[0].offset == 5
