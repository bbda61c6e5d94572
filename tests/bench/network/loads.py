#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""loads.py FUNCTION ARGUMENT...: runs in one of the lab's namespaces, and prints one figure in seconds or bytes/s."""
import concurrent.futures
import http.client
import os
import socket
import statistics
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

PORT = 9000
now = time.perf_counter


def median_seconds(action: Callable[[], Any], seconds: float) -> float:
    times, end = [], now() + seconds
    while (start := now()) < end:
        action()
        times.append(now() - start)
    return statistics.median(times)


def serve() -> None:
    """Responds to each 8-byte number with that many bytes."""
    block = memoryview(bytes(1 << 20))
    with socket.create_server(("", PORT)) as listener:
        while True:
            with listener.accept()[0] as peer:
                while request := peer.recv(8):
                    for left in range(int.from_bytes(request, "big"), 0, -len(block)):
                        peer.sendall(block[:left])


def connect(host: str) -> socket.socket:
    for _ in range(100):
        try:
            return socket.create_connection((host, PORT))
        except ConnectionRefusedError:
            time.sleep(0.05)
    sys.exit("The TCP server has not started")


def download(peer: socket.socket, n_bytes: int, room: bytearray) -> None:
    peer.sendall(n_bytes.to_bytes(8, "big"))
    while n_bytes > 0:
        n_bytes -= peer.recv_into(room) or sys.exit("The TCP server has gone")


def round_trip(host: str) -> float:
    peer, room = connect(host), bytearray(1)
    return median_seconds(lambda: download(peer, 1, room), 0.2)


def tcp_rate(host: str, n_bytes: str) -> float:
    peer, start = connect(host), now()
    download(peer, int(n_bytes), bytearray(1 << 20))
    return int(n_bytes) / (now() - start)


def receive_rate(n_bytes: str, *pids: str) -> float:
    """Watches this host and those of the processes until one has received n_bytes. The first 2% are not timed."""
    def received() -> list[int]:
        return [int(Path(f"/proc/{pid}/net/dev").read_text().split("delayed:")[1].split()[0])
                for pid in ("self", *pids)]

    def wait_until(n: float) -> tuple[int, float]:
        while (most := max(b - a for a, b in zip(before, received()))) < n:
            time.sleep(0.01)
        return most, now()

    before = received()
    print("ready", flush=True)
    first, start = wait_until(int(n_bytes) * 0.02)
    last, end = wait_until(int(n_bytes))
    return (last - first) / (end - start)


def command(seconds: str, *words: str) -> float:
    return median_seconds(lambda: subprocess.run(words, stdout=subprocess.DEVNULL, check=True), float(seconds))


def post(connection: http.client.HTTPConnection, topic: str, body: bytes) -> None:
    connection.request("POST", f"/topics/{topic}/produce", body, {"Content-Type": "application/x-ndjson"})
    response = connection.getresponse()
    text = response.read()
    if response.status != 200:
        sys.exit(f"The gateway responded with {response.status}: {text!r}")


def http_latency(where: str, topic: str, seconds: str) -> float:
    """Four connections send one message per request, each at its own pace."""
    def run(number: int) -> float:
        connection = http.client.HTTPConnection(where)
        times, end = [], now() + float(seconds)
        while (start := now()) < end:
            post(connection, topic, b'{"value":"x"}\n')
            times.append(now() - start)
            time.sleep(0.002 * (number + 1))
        return statistics.median(times)

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        return statistics.median(pool.map(run, range(4)))


def http_rate(where: str, topic: str, n_bytes: str) -> float:
    """Sixteen connections send 1,000 messages of 1 KiB per request."""
    body, n_requests = (b'{"value":"' + b"x" * 1024 + b'"}\n') * 1000, int(n_bytes) // 1024000 // 16

    def run(_: int) -> None:
        connection = http.client.HTTPConnection(where)
        for _ in range(n_requests):
            post(connection, topic, body)

    start = now()
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        list(pool.map(run, range(16)))
    return 16 * n_requests * 1024000 / (now() - start)


def job_queue(where: str, name: str) -> Any:
    sys.dont_write_bytecode = True
    sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "clients/python"))
    import drmq
    return drmq.Queue(name, url=f"http://{where}")


def job_send(where: str, name: str, seconds: str) -> float:
    queue = job_queue(where, name)
    queue.send(0)
    return median_seconds(lambda: queue.send(0), float(seconds))


def job_start(where: str, name: str, seconds: str) -> float:
    """From sending a job until the handler of an idle worker runs."""
    queue, started, times = job_queue(where, name), threading.Semaphore(0), []

    def handle(job: Any) -> None:
        times.append(now() - job.data)
        started.release()

    threading.Thread(target=queue.worker(handle).run).start()
    for _ in range(int(float(seconds) * 10)):
        queue.send(now())
        started.acquire()
        time.sleep(0.1)
    return statistics.median(times)


def job_receive(where: str, name: str, seconds: str) -> float:
    """One HTTP receive of one job from a backlog."""
    connection = http.client.HTTPConnection(where)
    job_queue(where, name).send_many([0] * int(float(seconds) * 1000))

    def receive() -> None:
        connection.request("POST", f"/consumer-groups/workers/topics/{name}/receive", b'{"wait_ms":10000}')
        if b'"lease"' not in (text := connection.getresponse().read()):
            sys.exit(f"The receive has returned {text!r}")

    receive()
    return median_seconds(receive, float(seconds))


def job_rate(where: str, name: str, n_jobs: str, seconds: str) -> float:
    """One worker takes a backlog of jobs of 1 KiB, until it is empty or the time is up. The first 2% are not timed."""
    queue, done, first = job_queue(where, name), 0, max(int(n_jobs) // 50, 1)
    queue.send_many(["x" * 1022] * int(n_jobs))
    start = timed = now()

    def handle(_: Any) -> None:
        nonlocal done, timed
        if (done := done + 1) == first:
            timed = now()
        if done == int(n_jobs) or now() > start + float(seconds):
            worker.stop()

    worker = queue.worker(handle)
    worker.run()
    return (done - first if done > first else done) * 1024 / (now() - timed)


def kafka_brokers(brokers: str) -> float:
    import confluent_kafka as kafka
    try:
        return len(kafka.Producer({"bootstrap.servers": brokers}).list_topics(timeout=1).brokers)
    except kafka.KafkaException:
        return 0


def kafka_producer(brokers: str, topic: str, settings: dict[str, Any]) -> Any:
    """Creates the topic, and returns a producer that is connected to its leader."""
    import confluent_kafka as kafka
    from confluent_kafka.admin import AdminClient, NewTopic
    admin = AdminClient({"bootstrap.servers": brokers})
    admin.create_topics([NewTopic(topic, 1, 3)])[topic].result()
    producer = kafka.Producer({"bootstrap.servers": brokers, "enable.idempotence": True, "linger.ms": 0, **settings})
    if "transactional.id" not in settings:
        producer.produce(topic, b"")
        producer.flush()
    return producer


def kafka_latency(brokers: str, topic: str, seconds: str, until: str) -> float:
    """The median time at 500/s until the "ack" or the "delivery". The first half of the run is a warm-up."""
    import confluent_kafka as kafka
    producer, n = kafka_producer(brokers, topic, {}), int(float(seconds) * 1000)
    consumer = kafka.Consumer({"bootstrap.servers": brokers, "group.id": topic, "enable.auto.commit": False})
    times: list[float] = []

    def note(error: Any, message: Any) -> None:
        if error:
            print(f"A message has failed: {error}", file=sys.stderr, flush=True)
            os._exit(1)  # the main thread would wait for it
        if message.value():
            times.append(now() - struct.unpack("d", message.value())[0])

    def collect() -> None:
        while len(times) < n:
            if until == "ack":
                producer.poll(0.1)
            elif (message := consumer.poll(0.1)) is not None and not message.error():
                note(None, message)

    if until != "ack":
        consumer.assign([kafka.TopicPartition(topic, 0, 0)])
        consumer.poll(10)
    collector = threading.Thread(target=collect)
    collector.start()
    start = now()
    for i in range(n):
        time.sleep(max(0, start + i / 500 - now()))
        producer.produce(topic, struct.pack("d", now()), on_delivery=note if until == "ack" else None)
    collector.join()
    return statistics.median(times[n // 2:])


def kafka_transaction(brokers: str, topic: str, seconds: str) -> float:
    producer = kafka_producer(brokers, topic, {"transactional.id": topic})
    producer.init_transactions()

    def commit() -> None:
        producer.begin_transaction()
        producer.produce(topic, b"x")
        producer.commit_transaction()

    producer.list_topics(topic)
    commit()
    return median_seconds(commit, float(seconds))


if __name__ == "__main__":
    print(globals()[sys.argv[1]](*sys.argv[2:]), flush=True)
    os._exit(0)  # closing the Kafka clients would only take time
