# SPDX-License-Identifier: Apache-2.0
"""The cases of reassign.bats."""
from __future__ import annotations

import json
import subprocess

import group_wire
from admin import drmqctl, metadata
from group_wire import Connection, until

group_wire.APIS.update({
    "reassign": (45, 1, ["timeout:i", "resizes:b", ("topics", ["name:S", ("partitions", ["index:i", "nodes:[i"])])],
                 ["throttle:i", "resizes:b", "error:h", "message:S",
                  ("topics", ["name:S", ("partitions", ["index:i", "error:h", "message:S"])])]),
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
