# SPDX-License-Identifier: Apache-2.0
"""The ways to send a message. Each names the kinds that it has no means to express."""
import ctypes
import json
import time
import urllib.parse

import confluent_kafka

import library
from kinds import CODECS, Message, to_json
from node import until

WAYS_IN = {}
TIMED = {"expiring", "expired", "due", "delayed"}
COMPRESSED = set(CODECS[1:])


def way_in(cannot=frozenset()):
    def register(send):
        send.cannot = cannot
        return WAYS_IN.setdefault(send.__name__, send)
    return register


@way_in(cannot={"binary", "null header", "timestamp"})
def arguments(node, topic, m):
    command = ["drmq-send", topic, "-z", m.codec] + [b"--header=%s=%s" % (n.encode(), v) for n, v in m.headers]
    command += [b"--key=" + m.key] if m.key is not None else []
    command += [f"--delay={m.delay_ms}ms"] if m.delay_ms else []
    command += [f"--ttl={m.ttl_ms}ms"] if m.ttl_ms else []
    if m.value is None:
        node.run(*command, "--tombstone")
    elif len(m.value) > 100_000:  # more than the kernel allows in an argument
        node.run(*command, input=m.value)
    else:
        node.run(*command, m.value)


@way_in()
def json_input(node, topic, m):
    node.run("drmq-send", topic, "--json", "-z", m.codec, input=json.dumps(to_json(m)).encode())


@way_in()
def libdrmq(node, topic, m):
    now = int(time.time() * 1000)
    headers = (library.Header * len(m.headers))(*((n.encode(), v, len(v or b"")) for n, v in m.headers))
    outgoing = library.Outgoing(topic.encode(), 0, m.key, len(m.key or b""), m.value, len(m.value or b""), headers,
                                len(headers), m.timestamp or 0, 0, now + m.delay_ms if m.delay_ms else 0,
                                now + m.ttl_ms if m.ttl_ms else 0)
    with library.opened(node, "producer") as call:
        call("set_codec", CODECS.index(m.codec), 0)
        call("send", ctypes.byref(outgoing))
        call("flush")


def kafka_producer(node, topic, m, **config):
    producer = confluent_kafka.Producer({"bootstrap.servers": node.address, "compression.codec": m.codec,
                                         "message.max.bytes": 16 << 20, "linger.ms": 0, **config})
    producer.list_topics(topic, 30)
    return producer


def kafka_send(producer, topic, m):
    errors = []
    producer.produce(topic, m.value, m.key, headers=list(m.headers), timestamp=m.timestamp or 0,
                     on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)
    assert errors == [None], errors


@way_in(cannot=TIMED)
def kafka(node, topic, m):
    kafka_send(kafka_producer(node, topic, m), topic, m)


@way_in(cannot=TIMED)
def kafka_transaction(node, topic, m):
    """An aborted message comes first. No way out may show it, or the markers."""
    producer = kafka_producer(node, topic, m, **{"transactional.id": topic})
    producer.init_transactions(60)
    for message, end in (Message(m.key, b"aborted"), producer.abort_transaction), (m, producer.commit_transaction):
        producer.begin_transaction()
        kafka_send(producer, topic, message)
        end(60)


@way_in(cannot=COMPRESSED)
def http_json(node, topic, m):
    node.post(f"/topics/{topic}/produce", to_json(m))


@way_in(cannot=COMPRESSED | {"tombstone", "binary", "null header", "timestamp"})
def http_bytes(node, topic, m):
    query = [("key", m.key), ("delay_ms", m.delay_ms), ("ttl_ms", m.ttl_ms)]
    query = [p for p in query if p[1] is not None] + [("header." + n, v) for n, v in m.headers]
    with node.request("POST", f"/topics/{topic}/produce?{urllib.parse.urlencode(query)}", m.value,
                      {"Content-Type": "application/octet-stream"}):
        pass


@way_in(cannot=COMPRESSED | {"tombstone", "binary", "headers", "null header", "timestamp", "largest"})
def follow_up(node, topic, m):
    def end():
        return node.get(f"/topics/{topic}/partitions/0")["next_offset"]

    optional = {"key": None if m.key is None else m.key.decode(), "delay_ms": m.delay_ms, "ttl_ms": m.ttl_ms}
    job = {"topic": topic, "value": m.value.decode()} | {k: v for k, v in optional.items() if v is not None}
    before, queue = end(), "/consumer-groups/chain/topics/parents"
    node.post("/topics/parents/produce", {"value": "parent"})
    lease = node.post(f"{queue}/receive", {"wait_ms": 60_000})["messages"][0]["lease"]
    node.post(f"{queue}/ack", {"lease": lease, "follow_ups": [{"jobs": [job]}]})
    until(lambda: end() > before)
