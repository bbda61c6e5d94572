# SPDX-License-Identifier: Apache-2.0
"""The cases of transactions.bats and transactions-cluster.bats, with librdkafka."""
import contextlib
import os
import signal
import socket
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from group_wire import until
from waiting import flush

TIMEOUT = 60


def producer(name, **config):
    p = Producer({"bootstrap.servers": os.environ["KAFKA"], "transactional.id": name, "linger.ms": 0, **config})
    p.init_transactions(TIMEOUT)
    return p


def consumer(group, **config):
    return Consumer({"bootstrap.servers": os.environ["KAFKA"], "group.id": group, "enable.auto.commit": False,
                     "auto.offset.reset": "earliest", "fetch.wait.max.ms": 10, **config})


def begin(p, topic, value, partitions=(0,)):
    p.list_topics(topic, TIMEOUT)  # or else librdkafka may wait a second for the topic
    p.begin_transaction()
    for partition in partitions:
        p.produce(topic, value, partition=partition)
    flush(p, TIMEOUT)


def read(topic, partition=0, isolation="read_committed"):
    return subprocess.run(["kcat", "-b", os.environ["KAFKA"], "-C", "-t", topic, "-p", str(partition), "-e", "-q",
                           "-X", f"isolation.level={isolation}", "-X", "fetch.wait.max.ms=10"],
                          check=True, capture_output=True, text=True, timeout=TIMEOUT).stdout.split()


def error_of(function, *arguments, **keywords):
    try:
        function(*arguments, **keywords)
    except KafkaException as e:
        return e.args[0]
    raise AssertionError("it has succeeded")


def outcomes(topic, n_partitions):
    p, partitions = producer(topic), range(int(n_partitions))
    for value, end in ("a", p.commit_transaction), ("aborted", p.abort_transaction), ("b", p.commit_transaction):
        begin(p, topic, value, partitions)
        end(TIMEOUT)
    begin(p, topic, "open", partitions)
    for partition in partitions:
        assert read(topic, partition) == ["a", "b"]
        assert read(topic, partition, "read_uncommitted") == ["a", "aborted", "b", "open"]
    p.commit_transaction(TIMEOUT)
    for partition in partitions:
        assert read(topic, partition) == ["a", "b", "open"]


def fencing(topic):
    zombie = producer(topic)
    begin(zombie, topic, "zombie")
    p = producer(topic)
    assert error_of(zombie.commit_transaction, TIMEOUT).code() == KafkaError._FENCED
    begin(p, topic, "new")
    p.commit_transaction(TIMEOUT)
    assert read(topic) == ["new"]


def timeouts(topic):
    error = error_of(producer, topic, **{"transaction.timeout.ms": 16 * 60 * 1000})
    assert error.code() == KafkaError.INVALID_TRANSACTION_TIMEOUT and error.fatal(), error
    p = producer(topic, **{"transaction.timeout.ms": 4000})
    begin(p, topic, "late")
    subprocess.run(["drmq-send", "--partition", "0", topic, "next"], check=True)
    until(lambda: read(topic) == ["next"])
    assert error_of(p.commit_transaction, TIMEOUT).code() == KafkaError._FENCED


def start_lossy_proxy(losses: dict[bytes, threading.Event]) -> str:
    """Drops the connection in place of the first response to a request with a key of losses. Returns its address."""
    host, port = os.environ["KAFKA"].split(":")
    listener = socket.create_server((host, 0))
    own_port = listener.getsockname()[1]

    def frame(s: socket.socket) -> bytes:
        size = s.recv(4, socket.MSG_WAITALL)
        return size + s.recv(int.from_bytes(size, "big"), socket.MSG_WAITALL)

    def relay() -> None:
        client = listener.accept()[0]
        threading.Thread(target=relay, daemon=True).start()
        with client, socket.create_connection((host, int(port))) as node, contextlib.suppress(OSError):
            while request := frame(client):
                node.sendall(request)
                response = frame(node)
                for text, lost in losses.items():
                    if text in request and not lost.is_set():
                        client.close()
                        return lost.set()
                client.sendall(response.replace(*(host.encode() + n.to_bytes(4, "big") for n in (int(port), own_port))))

    threading.Thread(target=relay, daemon=True).start()
    return f"{host}:{own_port}"


def lost_responses(topic: str) -> None:
    losses = {b"retried": threading.Event(), b"abandoned": threading.Event()}
    errors: list[KafkaError] = []
    p = producer(topic, **{"bootstrap.servers": start_lossy_proxy(losses), "retry.backoff.ms": 1000,
                           "error_cb": errors.append})
    begin(p, topic, "retried")
    p.commit_transaction(TIMEOUT)

    errors.clear()
    p.begin_transaction()
    p.produce(topic, "abandoned", partition=0)
    assert losses[b"abandoned"].wait(TIMEOUT)
    until(lambda: p.poll(0.1) == 0 and errors)  # the batch now waits for its retry
    p.abort_transaction(TIMEOUT)
    try:
        begin(p, topic, "next")
        p.commit_transaction(TIMEOUT)
    except KafkaException as e:
        assert e.args[0].txn_requires_abort(), e
        p.abort_transaction(TIMEOUT)
        begin(p, topic, "next")
        p.commit_transaction(TIMEOUT)
    assert read(topic) == ["retried", "next"], read(topic)


def poll(c):
    message = c.poll(TIMEOUT)
    assert message and not message.error(), message and message.error()
    return message


def offsets(topic):
    subprocess.run(["drmq-send", "--partition", "1", topic, "in"], check=True)
    p, c, where = producer(topic), consumer(topic), [TopicPartition(topic, 1)]
    c.subscribe([topic])
    poll(c)
    for end, expected in (p.abort_transaction, -1001), (p.commit_transaction, 1):
        p.begin_transaction()
        p.send_offsets_to_transaction(c.position(where), c.consumer_group_metadata(), TIMEOUT)
        assert error_of(consumer(topic).committed, where, 0.5).code() in \
            (KafkaError._TIMED_OUT, KafkaError.UNSTABLE_OFFSET_COMMIT)
        assert consumer(topic, **{"isolation.level": "read_uncommitted"}).committed(where, TIMEOUT)[0].offset < 0
        end(TIMEOUT)
        assert c.committed(where, TIMEOUT)[0].offset == expected

    membership = c.consumer_group_metadata()
    c.close()
    p.begin_transaction()
    error = error_of(p.send_offsets_to_transaction, [TopicPartition(topic, 1, 0)], membership, TIMEOUT)
    assert error.code() == KafkaError.UNKNOWN_MEMBER_ID and error.txn_requires_abort(), error


def failover(topic, n_partitions, name, pid):
    """Kills a node in the middle of a transaction, which then commits."""
    p, c, partitions = producer(name), consumer(topic), range(int(n_partitions))
    begin(p, topic, "before", partitions)
    p.send_offsets_to_transaction([TopicPartition(topic, i, 1) for i in partitions], c.consumer_group_metadata(),
                                  TIMEOUT)
    os.kill(int(pid), signal.SIGKILL)
    for partition in partitions:
        p.produce(topic, "after", partition=partition)
    p.commit_transaction(TIMEOUT)
    assert {t.offset for t in c.committed([TopicPartition(topic, i) for i in partitions], TIMEOUT)} == {1}
    for partition in partitions:
        until(lambda: read(topic, partition) == ["before", "after"])


def backups(topic, directory):
    """Each restore exits with 7 if its backup may have split a transaction."""
    stop = threading.Event()

    def write(p):
        while not stop.is_set():
            begin(p, topic, "x", (0, 1))
            p.commit_transaction(TIMEOUT)

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, producer(f"{topic}-{i}", **{"retry.backoff.ms": 1})) for i in range(4)]
        try:
            until(lambda: read(topic))
            for i in range(5):
                archive = f"{directory}/{i}.tar.zst"
                subprocess.run(["drmq-snapshot", "create", "--own-shards", "--to", archive], check=True)
        finally:
            stop.set()
        for writer in writers:
            writer.result()
    for i in range(5):
        data = f"{directory}/{i}"
        subprocess.run(["drmq-snapshot", "restore", f"{data}.tar.zst", "--data-dir", data], check=True)
        partitions = subprocess.check_output(["drmq-recv", topic, "-e", "--dir", data, "-f", "%p"])
        assert partitions.count(b"0") == partitions.count(b"1") > 0
