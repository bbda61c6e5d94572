# SPDX-License-Identifier: Apache-2.0
"""A request about one object among few, and among a hundred times as many."""
import socket
import struct
from collections.abc import Callable

from lab import PLAIN, TIMEOUT_SECONDS, Lab, family, wait_for
from work import Queue, create, fill

FACTORS = {PLAIN: 1, "hundredfold": 100}
REPEATS = 5


def fill_with_letters(lab: Lab, n: int) -> str:
    """All jobs become dead letters, except for the first few, which succeed."""
    name = fill(lab, Queue(group="--breaker=off"), n)
    path = f"/consumer-groups/{name}/topics/{name}"
    lab.run("drmq-recv", name, "-g", name, f"--count={REPEATS + 1}")
    while jobs := lab.call("POST", f"{path}/receive", {"max_messages": 1000})["messages"]:
        lab.call("POST", f"{path}/nack", {"leases": [job["lease"] for job in jobs], "reject": True, "reason": "Failed"})
    wait_for(lambda: lab.call("GET", f"/consumer-groups/{name}")["lag"] == 0, "the dead letters")
    return name


def look_up_job(prepare: Callable[[Lab, int], str], command: str) -> Callable[[Lab, int, int], None]:
    def case(lab: Lab, factor: int, n: int) -> None:
        name = prepare(lab, factor * n)
        commands = [command.format(name, first=i, last=factor * n - 1 - i).split() for i in range(REPEATS + 1)]
        lab.run("drmqctl", *commands[0])  # builds the node's index
        with lab.measure():
            for arguments in commands[1:]:
                lab.run("drmqctl", *arguments)
    return case


def fill_with_delayed(lab: Lab, n: int) -> str:
    name = fill(lab, Queue(send="--delay=1h", fields="id"), n)
    lab.call("POST", f"/consumer-groups/{name}/topics/{name}/receive", {})
    return name


for verb, arguments in {"retry": "dlq retry {0} {0} {last}", "delete": "dlq delete {0} {0} {last} --yes",
                        "show": "jobs show {0} {last}", "why": "groups why {0} {0} {last}",
                        "why-done": "groups why {0} {0} {first}", "count": "dlq list {0} {0}"}.items():
    family(f"letter-{verb}", 300, FACTORS)(look_up_job(fill_with_letters, arguments))
for verb, arguments in {"cancel": "jobs cancel {0} {last}", "run": "jobs run {0} {0} {last}",
                        "show": "jobs show {0} {last}", "page": "jobs list {0} {0} --limit=10"}.items():
    family(f"job-{verb}", 300, FACTORS)(look_up_job(fill_with_delayed, arguments))


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def ask_kafka(lab: Lab, key: int, version: int, bodies: list[bytes]) -> list[bytes]:
    """Sends the requests to the coordinator of all groups, and returns the responses."""
    def exchange(port: int, key: int, version: int, bodies: list[bytes]) -> list[bytes]:
        with socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS) as s, s.makefile("rb") as file:
            s.sendall(b"".join(struct.pack(">ihhih", 10 + len(body), key, version, 1, 0) + body for body in bodies))
            return [file.read(int.from_bytes(file.read(4))) for _ in bodies]

    coordinator = exchange(lab.ports[0], 10, 0, [string("g")])[0]  # FindCoordinator
    return exchange(int.from_bytes(coordinator[-4:]), key, version, bodies)


def commit_for_groups(lab: Lab, n: int) -> str:
    """Returns a new topic, in whose 12 partitions the `n` groups TOPIC-0, TOPIC-1 and so on have offsets."""
    topic = create(lab, Queue(topic="--partitions=12"))
    offsets = struct.pack(">ihqi", -1, 0, -1, 1) + string(topic) + struct.pack(">i", 12) + b"".join(
        struct.pack(">iqh", partition, 0, 0) for partition in range(12))
    responses = ask_kafka(lab, 8, 2, [string(f"{topic}-{i}") + offsets for i in range(n)])
    assert all(response[-2:] == b"\0\0" for response in responses), "A commit has failed"
    return topic


def look_up_group(ask: Callable[[Lab, str], object]) -> Callable[[Lab, int, int], None]:
    def case(lab: Lab, factor: int, n: int) -> None:
        topic = commit_for_groups(lab, factor * n)
        with lab.measure():
            for _ in range(REPEATS):
                ask(lab, f"{topic}-0")
        lab.run("drmqctl", "topics", "delete", topic, "--yes")  # or its offsets would count in the next case
    return case


GROUP_REQUESTS: dict[str, Callable[[Lab, str], object]] = {
    "kafka-offsets": lambda lab, group: ask_kafka(lab, 9, 2, [string(group) + struct.pack(">i", -1)] * 40),
    "kafka-describe": lambda lab, group: ask_kafka(lab, 15, 0, [struct.pack(">i", 1) + string(group)] * 40),
    "tool-describe": lambda lab, group: lab.run("drmqctl", "groups", "describe", group),
    "http-describe": lambda lab, group: lab.call("GET", f"/consumer-groups/{group}"),
}
for verb, request in GROUP_REQUESTS.items():
    family(f"group-{verb}", 10, FACTORS)(look_up_group(request))
