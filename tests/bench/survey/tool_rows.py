# SPDX-License-Identifier: Apache-2.0
"""The options of drmq-send, drmq-recv and the shell worker."""
import shlex

from lab import PLAIN, Lab, family
from work import BATCHES, CODECS, FIELDS, QUEUES, TOPICS, Queue, create, fill, json_lines, values

SEND_OPTIONS = (
    "--key=k", "--key-separator=:", "--header=a=b", "--partition=0", "--partitioner=round-robin", "--acks=leader",
    "--acks=none", "--linger=0", "--batch=16K", "--rate=10000000", "--delay=1h", "--at=+1h", "--ttl=1h", "--priority=2",
    "--task=t", "--atomic", "--offsets", "--keep-result=1h", "--progress", r"--delimiter=\n",
    *(f"--compress={codec}" for codec in CODECS))
READ_OPTIONS = (
    "--json", "--format=%o:%k:%v", "--framed", "--null", "--until=now", "--from=-1h", "--read-from=leader",
    "--progress", "-g g --single", "-g g --ordered", "-g g --peek", "-g g", "-g g --ack-after=write", "-g g --take=100")
WORKER_OPTIONS = (
    "--parallel=1", "--parallel=32", "--to=output", "--to=output --keep-headers", "--time-limit=1h",
    "--snooze-status=75", "--stop-timeout=1h", "--feed=line", "--end-cancelled", "--pause-if-broken=1h",
    "--take=1", "--ordered")


def named(options: tuple[str, ...]) -> dict[str, str]:
    return {PLAIN: ""} | {",".join(word.lstrip("-") for word in o.replace("-g g", "group").split()): o for o in options}


@family("send-tool", 100_000, named(SEND_OPTIONS))
def send(lab: Lab, option: str, n: int) -> None:
    topic, lines = create(lab), "".join(f"{i % 100}:{value}\n" for i, value in enumerate(values(n)))
    with lab.measure():
        lab.run("drmq-send", topic, *option.split(), lines=lines)


@family("send-json", 20_000, {name: Queue(fields=name) for name in FIELDS} | TOPICS | {
    "until-finished": QUEUES["until-finished"],
    "replace": Queue("--cleanup=acked", send="--replace --delay=1h", fields="id")})
def send_json(lab: Lab, queue: Queue, n: int) -> None:
    topic, lines = create(lab, queue), json_lines(queue.fields, n)
    with lab.measure():
        lab.run("drmq-send", topic, "--json", *queue.send.split(), lines=lines)


@family("read-tool", 100_000, {name: (Queue(), option) for name, option in named(READ_OPTIONS).items()} | {
    name: (queue, "") for name, queue in BATCHES.items()})
def read(lab: Lab, option: tuple[Queue, str], n: int) -> None:
    topic = fill(lab, option[0], n)
    arguments = [topic if word == "g" else word for word in option[1].split()]
    if "--peek" in arguments:  # it needs a group
        lab.run("drmq-recv", topic, "-g", topic, "--count=1")
        n -= 1
    with lab.measure():
        lab.run("drmq-recv", topic, f"--count={n}", *arguments)


@family("group-tool", 20_000, QUEUES)
def group(lab: Lab, queue: Queue, n: int) -> None:
    topic = fill(lab, queue, n)
    with lab.measure():
        lab.run("drmq-recv", topic, "-g", topic, f"--count={n}")


@family("shell-worker", 150, {name: (queue, "") for name, queue in QUEUES.items()} | {
    name: (Queue(), option) for name, option in named(WORKER_OPTIONS).items()} | {
    "feed=arg": (Queue(), """--feed=arg --exec 'echo "$1"'"""),
    "failures": (Queue(group="--breaker=off --backoff=1ms"), "--no-check --exec 'echo $$ >&2; exit 1'"),
    "dead-letters": (Queue(group="--breaker=off"), "--no-check --exec 'echo $$ >&2; exit 100'")})
def worker(lab: Lab, option: tuple[Queue, str], n: int) -> None:
    topic, arguments = fill(lab, option[0], n), shlex.split(option[1])
    command = [] if "--exec" in arguments else ["--exec", "echo"]
    with lab.measure():
        lab.run("drmq-recv", topic, "-g", topic, f"--count={n}", "--parallel=4", *command, *arguments)
