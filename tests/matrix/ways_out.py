# SPDX-License-Identifier: Apache-2.0
"""The ways to read a topic. Each gets the number of messages to wait for, and returns all that it has found."""
import ctypes
import dataclasses
import functools
import json
import struct
import tempfile
from pathlib import Path

import confluent_kafka
from kafka.record import MemoryRecords

import library
import share
from kinds import Message, from_json, headers_from_json
from node import Node, until

WAYS_OUT = {}
ALL = ("key", "value", "headers", "timestamp")


def way_out(is_group=False, fields=ALL, expect=lambda m: m):
    """is_group: delayed messages are held back. expect: what a message becomes, or None if it is left out."""
    def register(read):
        read.is_group, read.fields, read.expect = is_group, fields, expect
        return WAYS_OUT.setdefault(read.__name__, read)
    return register


def collect(poll, n):
    """Polls once more after n messages, so that a surplus is seen."""
    found = []
    until(lambda: found.extend(poll()) or len(found) >= n)
    return found + poll()


def recv(node, topic, *options):
    return [from_json(json.loads(line)) for line in node.run("drmq-recv", topic, "--json", *options).splitlines()]


@way_out()
def standalone(node, topic, n):
    return recv(node, topic, "-e")


@way_out(fields=("value",), expect=lambda m: Message(value=m.value or b""))
def framed(node, topic, n):
    data, found = node.run("drmq-recv", topic, "-e", "--framed"), []
    while data:
        end = 4 + struct.unpack_from(">I", data)[0]
        found, data = found + [Message(value=data[4:end])], data[end:]
    return found


@way_out()
def committed_offset(node, topic, n):
    return recv(node, topic, "-e", "--single", "-g", "single")


@way_out()
def peek(node, topic, n):
    node.run("drmq-recv", topic, "-n", "1", "-g", "peek", "--no-commit")
    return recv(node, topic, "-e", "--peek", "-g", "peek")


@way_out(is_group=True)
def lease_group(node, topic, n):
    return recv(node, topic, "-e", "-g", "lease")


@way_out(is_group=True)
def ordered_group(node, topic, n):
    return recv(node, topic, "-n", str(n), "--ordered", "-g", "ordered") + \
        recv(node, topic, "--idle", "200ms", "--ordered", "-g", "ordered")


def without_nul_key(m):
    return dataclasses.replace(m, key=None) if b"\0" in (m.key or b"") else m


@way_out(is_group=True, expect=without_nul_key)
def command(node, topic, n):
    with tempfile.TemporaryDirectory(dir=node.directory) as directory:
        node.run("drmq-recv", topic, "-e", "-g", "command", "--exec",
                 'cat >"$DRMQ_OFFSET.value"; env -0 >"$DRMQ_OFFSET.env"', cwd=directory)
        found = []
        for path in sorted(Path(directory).glob("*.env"), key=lambda p: int(p.stem)):
            env = dict(item.split(b"=", 1) for item in path.read_bytes().split(b"\0") if item)
            value = None if env.get(b"DRMQ_TOMBSTONE") == b"1" else path.with_suffix(".value").read_bytes()
            found.append(Message(env.get(b"DRMQ_KEY"), value, headers_from_json(json.loads(env[b"DRMQ_HEADERS"])),
                                 int(env[b"DRMQ_TIMESTAMP"])))
        return found


# A command without output sends nothing.
@way_out(is_group=True, fields=ALL[:3], expect=lambda m: m if m.value else None)
def pipeline(node, topic, n):
    node.run("drmq-recv", topic, "-e", "-g", "pipeline", "--exec", "cat", "--to", f"to-{topic}", "--keep-headers")
    return recv(node, f"to-{topic}", "-e")


@way_out(is_group=True, fields=ALL[:3], expect=lambda m: m if m.key is not None else None)
def pipeline_to_compacted(node, topic, n):
    target = f"compacted-{topic}"
    node.run("drmqctl", "topics", "create", target, "--with", topic, "--cleanup", "compact")
    # The target takes no message without a key. The binary key is not in DRMQ_KEY, but its message has a header.
    node.run("drmq-recv", topic, "-e", "-g", "compacted", "--exec", '[ "$DRMQ_HEADERS${DRMQ_KEY+set}" = "{}" ] || cat',
             "--to", target, "--keep-headers")
    return recv(node, target, "-e")


@way_out(is_group=True)
def json_copy(node, topic, n):
    node.run("drmq-send", f"copy-{topic}", "--json", "--ignore-topic",
             input=node.run("drmq-recv", topic, "-e", "--json"))
    return lease_group(node, f"copy-{topic}", n)


def reject_all(node, topic, n, group, *options):
    node.run("drmq-recv", topic, "-n", str(n), "-g", group, "--no-check", "--exec", "exit 100", *options)
    letters = recv(node, f"dlq.{group}.{topic}", "-n", str(n), "--idle", "30s")
    return [dataclasses.replace(m, headers=tuple(h for h in m.headers if not h[0].startswith("drmq-dead-")))
            for m in letters]


@way_out(is_group=True)
def dead_letter(node, topic, n):
    return reject_all(node, topic, n, "dead")


@way_out(is_group=True)
def ordered_dead_letter(node, topic, n):
    return reject_all(node, topic, n, "ordered-dead", "--ordered")


@way_out()
def libdrmq_consumer(node, topic, n):
    with library.opened(node, "consumer") as call:
        call("subscribe", topic.encode(), None, ctypes.c_size_t(0), 0, ctypes.c_int64(0))
        return collect(lambda: library.poll(call), n)


@way_out(is_group=True)
def libdrmq_member(node, topic, n):
    def poll():
        found, lease = library.poll(call), ctypes.create_string_buffer(32)
        for i in range(len(found)):
            call("lease", ctypes.c_size_t(i), lease)
            call("ack", lease, ctypes.c_size_t(1))
        return found

    with library.opened(node, "member", b"member") as call:
        call("subscribe", topic.encode(), 0, ctypes.c_int64(0))
        return collect(poll, n)


@way_out()
def kafka_group(node, topic, n):
    def poll():
        found = consumer.consume(100, 0.1)
        assert not any(m.error() for m in found), [m.error() for m in found]
        return [Message(m.key(), m.value(), tuple(m.headers() or ()), m.timestamp()[1]) for m in found]

    consumer = confluent_kafka.Consumer({"bootstrap.servers": node.address, "group.id": "classic", "check.crcs": True,
                                         "auto.offset.reset": "earliest", "fetch.wait.max.ms": 50})
    try:
        consumer.subscribe([topic])
        return collect(poll, n)
    finally:
        consumer.close()


@way_out(is_group=True)
def kafka_share_group(node, topic, n):
    member, acks = share.Member(topic, node.address), []

    def poll():
        response = member.request("share_fetch", {0: acks.copy()}, wait=100)
        assert response.error == 0, response.message
        found, acks[:] = [], []
        for p in (p for t in response.topics for p in t.partitions):
            assert p.error == 0, p.message
            batches, records = MemoryRecords(p.records), {}
            while batches.has_next():
                records |= {r.offset: r for r in batches.next_batch()}
            acks.extend((a.first, a.last, share.ACCEPT) for a in p.acquired)
            found += [records[o] for a in p.acquired for o in range(a.first, a.last + 1) if o in records]
        return [Message(r.key, r.value, tuple(r.headers), r.timestamp) for r in found]

    return collect(poll, n)


@way_out()
def http_consume(node, topic, n):
    offset = 0

    def poll():
        nonlocal offset
        page = node.get(f"/topics/{topic}/partitions/0/consume?offset={offset}")
        offset = page["next_offset"]
        return [from_json(m) for m in page["messages"]]

    return collect(poll, n)


@way_out()
def http_stream(node, topic, n):
    with node.request("GET", f"/topics/{topic}/partitions/0/stream?offset=0") as response:
        events = (line for line in response if line.startswith(b"data: "))
        return [from_json(json.loads(next(events)[6:])) for _ in range(n)]


@way_out(is_group=True)
def http_receive(node, topic, n):
    queue = f"/consumer-groups/http/topics/{topic}"

    def poll():
        found = node.post(f"{queue}/receive", {"max_messages": 100, "wait_ms": 100})["messages"]
        if found:
            node.post(f"{queue}/ack", {"leases": [m["lease"] for m in found]})
        return [from_json(m) for m in found]

    return collect(poll, n)


@way_out()
def data_directory(node, topic, n):
    return recv(node, topic, "-e", "--dir", node.data)


@functools.cache
def restored(node):
    copy, archive = Node(node.directory / "restored"), node.directory / "backup.tar.zst"
    node.run("drmq-snapshot", "create", "--to", archive)
    node.run("drmq-snapshot", "restore", archive, "--data-dir", copy.data)
    return copy


@functools.cache
def salvaged(node):
    copy = Node(node.directory / "salvaged")
    node.run("drmqctl", "log", "salvage", restored(node).data, "--to", copy.data)
    return copy


# A group shows that the delays were kept too.
@way_out(is_group=True)
def restore(node, topic, n):
    with restored(node).running() as copy:
        return recv(copy, topic, "-e", "-g", "restored")


@way_out(is_group=True)
def salvage(node, topic, n):
    with salvaged(node).running() as copy:
        return recv(copy, topic, "-e", "-g", "salvaged")


@way_out()
def cleaned(node, topic, n):
    node.run("drmqctl", "topics", "alter", topic, "--retention", "30d")
    node.run("drmqctl", "clean", "--wait")
    return recv(node, topic, "-e")


# Last, because it appends to the topic.
@way_out(is_group=True, fields=ALL[:3])
def redrive(node, topic, n):
    reject_all(node, topic, n, "redrive")
    node.run("drmqctl", "dlq", "redrive", "redrive", topic, "--all-groups")
    node.run("drmqctl", "groups", "resume", "redrive")
    return recv(node, topic, "-e", "-g", "redrive")
