# SPDX-License-Identifier: Apache-2.0
"""The cases of reassign.bats."""
from __future__ import annotations

import json
import os
import subprocess
import time

import group_wire
from admin import DELETE, SET, alter, describe, drmqctl, metadata
from group_wire import Connection, until

group_wire.APIS.update({
    "reassign": (45, 1, ["timeout:i", "resizes:b", ("topics", ["name:S", ("partitions", ["index:i", "nodes:[i"])])],
                 ["throttle:i", "resizes:b", "error:h", "message:S",
                  ("topics", ["name:S", ("partitions", ["index:i", "error:h", "message:S"])])]),
    "choose_dirs": (34, 2, [("dirs", ["path:S", ("topics", ["name:S", "indexes:[i"])])],
                    ["throttle:i", ("topics", ["name:S", ("partitions", ["index:i", "error:h"])])]),
    "moves": (46, 0, ["timeout:i", ("topics", ["name:S", "indexes:[i"])],
              ["throttle:i", "error:h", "message:S",
               ("topics", ["name:S", ("partitions", ["index:i", "nodes:[i", "adding:[i", "removing:[i"])])]),
})


def reassign(name: str, *rows: list[int] | None, resizes: bool = True) -> list[int]:
    partitions = [dict(index=i, nodes=nodes) for i, nodes in enumerate(rows)]
    response = Connection().ask("reassign", resizes=resizes, topics=[dict(name=name, partitions=partitions)])
    return [p.error for p in response.topics[0].partitions]


def moves(name: str) -> list[tuple[list[int], list[int], list[int]]]:
    response = Connection().ask("moves", topics=[dict(name=name, indexes=[0, 1, 2])])
    assert response.error == 0
    return [(p.nodes, p.adding, p.removing) for t in response.topics for p in t.partitions]


def replicas(name: str) -> list[list[int]]:
    return [p.a for p in metadata(Connection(), name).partitions]


def exact_nodes() -> None:
    drmqctl("topics", "create", "exact", "--partitions", "3")
    subprocess.run(["drmq-send", "exact", "--partition", "0", "kept"], check=True)
    before = replicas("exact")
    assert reassign("exact", [9], [1, 1], [], [1]) == [39, 39, 39, 3]
    assert reassign("exact", None) == [85]
    assert reassign("exact", [1], resizes=False) == [38]
    assert reassign("exact", *before) == [0, 0, 0] and moves("exact") == []

    assert reassign("exact", [3, 2], [3, 2], [9]) == [0, 0, 39]
    until(lambda: moves("exact") == [])
    assert replicas("exact")[:2] == [[3, 2], [3, 2]] and sorted(replicas("exact")[2]) == [1, 2, 3]
    until(lambda: metadata(Connection(), "exact").partitions[0].leader == 3)
    assert "assigned" in [note["kind"] for note in json.loads(drmqctl("balance", "--json"))["notes"]]
    assert subprocess.check_output(["drmq-recv", "exact", "-e"]) == b"kept\n"


def cancellation() -> None:
    """Node 3 is down, so the change cannot finish."""
    before = replicas("single")
    assert reassign("single", [3, 1, 2]) == [0]
    listed = moves("single")
    assert listed == [([3, 1, 2], [n for n in (3, 1, 2) if n not in before[0]], [])], (before, listed)
    assert reassign("single", None) == [0]
    until(lambda: moves("single") == [])
    assert replicas("single") == before
    assert reassign("single", None) == [85]


def begin_slow_move(source: str, destination: str) -> None:
    """Starts to move a partition of one replica, which takes a minute."""
    old, new = int(source), int(destination)
    drmqctl("topics", "create", "slow", "--replicas", "1")
    assert reassign("slow", [old]) == [0]
    until(lambda: moves("slow") == [] and replicas("slow") == [[old]])
    subprocess.run(["drmq-send", "slow"], input=b"".join(os.urandom(5000).hex().encode() + b"\n" for _ in range(3000)),
                   check=True)
    drmqctl("config", "set", "cluster.throttle_bytes_per_second", "500K")
    assert reassign("slow", [new]) == [0]
    until(lambda: replicas("slow") == [[new, old]])


def move_is_reported() -> None:
    assert moves("slow") == [([1, 2], [1], [2])], moves("slow")
    assert metadata(Connection(), "slow").partitions[0].leader == 2


BROKER = 4
RATES = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"]
DIRECTORY_RATE = "replica.alter.log.dirs.io.max.bytes.per.second"


def throttle() -> None:
    c = Connection()
    second = os.environ["KAFKA"].split(",")[1]
    directory = os.environ["FIRST_DATA"]

    def set_rate(value: str, key: str = RATES[0], validate: bool = False) -> int:
        return alter(c, "1", (key, SET, value), kind=BROKER, validate=validate)

    def remove() -> int:
        return alter(c, "1", *[(key, DELETE, None) for key in [*RATES, DIRECTORY_RATE]], kind=BROKER)

    def choose(path: str, index: int = 0) -> int:
        response = c.ask("choose_dirs", dirs=[dict(path=path, topics=[dict(name="slow", indexes=[index])])])
        return response.topics[0].partitions[0].error

    drmqctl("config", "set", "cluster.catch_up_bytes_per_second", "50M")
    drmqctl("topics", "create", "slow", "--replicas", "1")
    assert reassign("slow", [2]) == [0]
    until(lambda: moves("slow") == [] and replicas("slow") == [[2]])
    subprocess.run(["drmq-send", "slow"], input=b"".join(os.urandom(5000).hex().encode() + b"\n" for _ in range(600)),
                   check=True)
    assert [choose(directory), choose(directory, 1), choose("/elsewhere")] == [9, 3, 57]

    assert [set_rate("1000"), set_rate("fast"), set_rate("1000000", DIRECTORY_RATE)] == [40, 40, 40]
    assert remove() == 0 and set_rate("1000000", validate=True) == 0
    assert describe(c, "1", BROKER, RATES) == {}
    for address in os.environ["KAFKA"].split(","):  # two of the nodes have to forward it
        assert alter(Connection(address), "", (RATES[1], SET, "1000000"), kind=BROKER) == 0
    until(lambda: describe(c, "1", BROKER, RATES) == {RATES[1]: "1000000"})
    until(lambda: 'copy-throttled",severity="notice"} 1' in drmqctl("-b", second, "metrics"))
    # The tool lists each replica of a large topic.
    listed = "leader.replication.throttled.replicas"
    assert alter(c, "slow", (listed, SET, ",".join(f"{i}:1" for i in range(2000)))) == 0
    assert describe(c, "slow")[listed] == "*"

    started = time.monotonic()
    assert reassign("slow", [1]) == [0]
    assert choose(directory) == 0
    until(lambda: moves("slow") == [])
    assert time.monotonic() - started > 3, "6 MB were copied faster than the throttle allows"
    assert replicas("slow") == [[1]]

    assert remove() == 0
    until(lambda: describe(c, "1", BROKER, RATES) == {})
    own = "cluster.catch_up_bytes_per_second"
    assert describe(c, "1", BROKER, [own]) == {own: "50M"}


def separate_rates() -> None:
    c = Connection()
    leader, follower = RATES
    key = "cluster.throttle_bytes_per_second"

    def expect(enforced: str, rates: dict[str, str]) -> None:
        until(lambda: describe(c, "1", BROKER, [key, *RATES]) == {key: enforced, **rates})

    assert alter(c, "1", (leader, SET, "1048576"), kind=BROKER) == 0
    assert alter(c, "1", (follower, SET, "2097152"), kind=BROKER) == 0
    expect("1M", {leader: "1048576", follower: "2097152"})
    assert "throttle_rates" not in drmqctl("config", "show")
    for address in os.environ["KAFKA"].split(","):
        assert alter(Connection(address), "", (leader, DELETE, None), kind=BROKER) == 0
        expect("2M", {follower: "2097152"})
    for value in "", "1,1", "x,", ",,", "9" * 60 + ",":
        assert subprocess.run(["drmqctl", "config", "set", "cluster.throttle_rates", value]).returncode != 0
    drmqctl("config", "set", key, "3M")
    expect("3M", dict.fromkeys(RATES, "3145728"))
    assert alter(c, "1", (follower, DELETE, None), kind=BROKER) == 0
    expect("3M", {leader: "3145728"})
    drmqctl("config", "unset", key)
    expect("off", {})
