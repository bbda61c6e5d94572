# SPDX-License-Identifier: Apache-2.0
"""Small requests that cost the node much memory or time."""
import select
import subprocess

from group_wire import Connection, until

MIB = 1 << 20


def peak_bytes(pid):
    with open(f"/proc/{pid}/status") as status:
        return next(int(line.split()[1]) << 10 for line in status if line.startswith("VmHWM:"))


def unread_responses(pid):
    """Each SyncGroup has a response of 3 MiB that nobody reads."""
    member = Connection()
    joined = member.ask("join", group="large", session=60000, rebalance=60000, member="", instance="one", type="other",
                        protocols=[dict(name="p", metadata=b"")])
    names = dict(group="large", generation=joined.generation, member=joined.member)
    assignment = bytes(3 * MIB)
    assert member.ask("sync", **names, assignments=[dict(id=joined.member, assignment=assignment)]).error == 0

    before, clients = peak_bytes(pid), [Connection() for _ in range(200)]
    for c in clients:
        for _ in range(3):
            c.start("sync", **names)
    for c in clients:
        assert select.select([c.socket], [], [], 60)[0]
    assert peak_bytes(pid) - before < 300 * MIB, peak_bytes(pid)

    for c in clients:
        c.close()
    assert member.ask("heartbeat", **names).error == 0


def repeated_offsets(topic, pid):
    """Each OffsetFetch has 28 MiB of metadata from one shard when it starts to wait for the other, which is down."""
    probe = Connection()
    partitions = probe.ask("metadata", topics=[dict(name=topic)]).topics[0].partitions
    up, down = (next(p.index for p in partitions if (p.leader >= 0) == is_up) for is_up in (True, False))
    assert probe.commit("g", topic, {up: 1}, metadata="m" * 4096) == [0]

    before, clients = peak_bytes(pid), [Connection() for _ in range(30)]
    for c in clients:
        c.start("offsets", groups=[dict(group="g", topics=[dict(name=topic, partitions=[up] * 7000 + [down])])])
    for c in clients:
        assert select.select([c.socket], [], [], 60)[0]
    assert peak_bytes(pid) - before < 400 * MIB, peak_bytes(pid)

    for c in clients:
        c.close()
    assert probe.offsets("g", topic, [up]).topics[0].partitions[0].offset == 1


def many_groups():
    """The node would need minutes for this request."""
    admin = Connection()
    admin.start("delete", groups=["none"] * 400000)
    sample = b'drmq_kafka_requests_total{api="DeleteGroups"} 1\n'
    until(lambda: sample in subprocess.check_output(["drmqctl", "metrics"]))
    assert Connection().commit("g", "wide", {0: 1}) == [0]
    assert not select.select([admin.socket], [], [], 0)[0]
