# SPDX-License-Identifier: Apache-2.0
"""Record batches with any header, and single Produce, Fetch and ListOffsets requests for them."""
import collections
import struct

from kafka.protocol.fetch import FetchRequest
from kafka.protocol.offset import OffsetRequest
from kafka.protocol.produce import ProduceRequest
from kafka.record import MemoryRecords
from kafka.record.default_records import DefaultRecordBatchBuilder
from kafka.record.util import calc_crc32c

CODECS = {"none": 0, "gzip": 1, "snappy": 2, "lz4": 3, "zstd": 4}
FIELDS = {
    "attributes": (21, ">h"), "last_delta": (23, ">i"), "max_time": (35, ">q"),
    "producer": (43, ">q"), "epoch": (51, ">h"), "sequence": (53, ">i"), "count": (57, ">i"),
}
Fetched = collections.namedtuple("Fetched", "error end records size")


def batch(values, times=None, codec="none", body=None, keys=None, **header):
    """body: a function that replaces the encoded records."""
    builder = DefaultRecordBatchBuilder(2, CODECS[codec], False, -1, -1, -1, 1 << 30)
    for i, value in enumerate(values):
        builder.append(i, times[i] if times else 1000, keys[i] if keys else None, value, [])
    data = builder.build()
    assert data[22] == CODECS[codec], "the values are too short to be compressed"
    if body:
        data[61:] = body(bytes(data[61:]))
    for name, value in header.items():
        struct.pack_into(FIELDS[name][1], data, FIELDS[name][0], value)
    if body or header:
        struct.pack_into(">i", data, 8, len(data) - 12)
        struct.pack_into(">I", data, 17, calc_crc32c(bytes(data[21:])))
    return bytes(data)


def produce_request(topic, batches, acks=-1, timeout=30000, version=7):
    """batches: a batch for partition 0, or a dict by partition."""
    partitions = list(batches.items()) if isinstance(batches, dict) else [(0, batches)]
    return ProduceRequest[version](*([None] if version >= 3 else []), acks, timeout, [(topic, partitions)])


def produce(connection, topic, data, **options):
    """Returns the error and the offset of partition 0."""
    return connection.call(produce_request(topic, data, **options)).topics[0][1][0][1:3]


def fetch_request(topic, offsets, version=11, wait=0, min_bytes=1, limit=1 << 20, total=1 << 26, isolation=0):
    partitions = [
        (index, *([-1] if version >= 9 else []), offset, *([-1] if version >= 5 else []), limit)
        for index, offset in offsets.items()
    ]
    return FetchRequest[version](
        -1, wait, min_bytes, total, isolation, *([0, -1] if version >= 7 else []), [(topic, partitions)],
        *([[]] if version >= 7 else []), *([""] if version >= 11 else []))


def fetched(response):
    """Returns a dict of Fetched by partition."""
    result = {}
    for index, error, end, *_, data in response.topics[0][1]:
        records, batches = [], MemoryRecords(data)
        while batches.has_next():
            one = batches.next_batch()
            assert len(data) > 100000 or one.validate_crc()
            records += list(one)
        result[index] = Fetched(error, end, records, len(data))
    return result


def fetch(connection, topic, offsets, **options):
    return fetched(connection.call(fetch_request(topic, offsets, **options)))


def list_offset(connection, topic, time, version=2):
    """Returns the error, the timestamp and the offset for partition 0. kafka-python 2.0.2 encodes the leader
    epoch of versions 4 and 5 wrongly, so only their responses are its own."""
    body = struct.pack(">i", -1) + (b"\0" if version >= 2 else b"")
    body += struct.pack(">ih", 1, len(topic)) + topic.encode() + struct.pack(">ii", 1, 0)
    body += (struct.pack(">i", -1) if version >= 4 else b"") + struct.pack(">q", time)
    connection.socket.sendall(connection.frame(2, version, body))
    return connection.receive(OffsetRequest[version].RESPONSE_TYPE, connection.correlation).topics[0][1][0][1:4]


def new_producer_id(connection):
    connection.socket.sendall(connection.frame(22, 1, struct.pack(">hi", -1, 0)))
    _, _, _, error, producer, epoch = struct.unpack(">iiihqh", connection.input.read(24))
    assert (error, epoch) == (0, 0)
    return producer
