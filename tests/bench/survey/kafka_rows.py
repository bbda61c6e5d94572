# SPDX-License-Identifier: Apache-2.0
"""The options of librdkafka's producer and consumer, through kcat."""
from lab import PLAIN, Lab, family
from work import BATCHES, CODECS, QUEUES, TOPICS, Queue, create, fill, values


def kcat(lab: Lab, options: str, lines: str = "") -> None:
    lab.run("kcat", "-q", "-b", lab.env["DRMQ_BROKERS"], *options.split(), lines=lines)


@family("send-kafka", 50_000, {name: (queue, "-K:") for name, queue in TOPICS.items()} | {
    name: (Queue(), option) for name, option in ({codec: f"-z {codec}" for codec in CODECS} | {
        PLAIN: "", "keys": "-K:", "headers": "-H a=b", "acks=1": "-X acks=1", "linger=0": "-X linger.ms=0",
        "batch=16K": "-X batch.size=16384", "idempotence": "-X enable.idempotence=true",
        "transaction": "-X transactional.id=survey"}).items()})
def send(lab: Lab, option: tuple[Queue, str], n: int) -> None:
    topic, lines = create(lab, option[0]), "".join(f"{i}:{value}\n" for i, value in enumerate(values(n)))
    with lab.measure():
        kcat(lab, f"-P -t {topic} {option[1]}", lines)


@family("read-kafka", 50_000, {name: (queue, "-C -t {0}") for name, queue in (BATCHES | TOPICS | {
    name: QUEUES[name] for name in (PLAIN, "mixed-priorities", "mixed-ttls", "id")}).items()} | {
    "uncommitted": (Queue(), "-C -t {0} -X isolation.level=read_uncommitted"),
    "small-fetches": (Queue(), "-C -t {0} -X max.partition.fetch.bytes=65536"),
    "from-time": (Queue(), "-C -t {0} -o s@1"),
    "group": (Queue(), "-G {0} {0}")})
def read(lab: Lab, option: tuple[Queue, str], n: int) -> None:
    topic = fill(lab, option[0], n)
    with lab.measure():  # by default, librdkafka would pause for a second whenever its queue is full
        kcat(lab, f"-c {n} -X auto.offset.reset=earliest -X fetch.wait.max.ms=10 -X queued.min.messages=10000000 "
                  f"-X queued.max.messages.kbytes=2000000 {option[1].format(topic)}")
