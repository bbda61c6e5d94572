# SPDX-License-Identifier: Apache-2.0
"""The events. Each does what its guide tells an operator to do, and leaves at least three healthy nodes."""
import contextlib
import itertools
import json
import os
import random
import re
import signal
import threading
import time
from dataclasses import dataclass
from typing import Callable

from cluster import SERVERS, Failure, until

EVENTS = {}
EVENTS_PER_SEED = 4


@dataclass(frozen=True)
class Event:
    name: str
    happen: Callable
    guide: str
    is_planned: bool
    drops_packets: bool  # the run then gets a network namespace of its own


def event(guide, is_planned=True, drops_packets=False):
    def register(happen):
        EVENTS[happen.__name__] = Event(happen.__name__, happen, guide, is_planned, drops_packets)
        return happen
    return register


def events_of(seed):
    """Consecutive seeds cut up a walk that takes each ordered pair of different events once. Then another begins."""
    steps = EVENTS_PER_SEED - 1
    lap, position = divmod(seed - 1, -(-len(EVENTS) * (len(EVENTS) - 1) // steps))
    shuffle = random.Random(lap).sample
    unused = {a: shuffle([b for b in EVENTS if b != a], len(EVENTS) - 1) for a in EVENTS}
    path, walk = [next(iter(EVENTS))], []
    while path:  # Hierholzer's algorithm
        if unused[path[-1]]:
            path.append(unused[path[-1]].pop())
        else:
            walk.append(path.pop())
    return walk[position * steps:][:EVENTS_PER_SEED]


def await_balance(cluster):
    def is_at_rest():
        balance = cluster.json("balance")[0]
        return not (balance["splits"] or balance["pending_partitions"] or balance["moves"])

    until(is_at_rest, "the balancer to finish its moves", 0.5)
    cluster.await_health()


@event("docs/placement.md")
def split(run):
    """Takes about half of the partitions of every topic from the shard that has the most."""
    shards = {}
    for topic in run.topics():
        for p in run.cluster.json("topics", "describe", topic)[0]["partitions"]:
            shards.setdefault(p["shard"], []).append(f"{topic}:{p['partition']}")
    shard = max(shards, key=lambda s: len(shards[s]))
    until(lambda: not run.cluster.json("balance")[0]["splits"], "an earlier split to end")
    leaving = shards[shard][run.random.randrange(2)::2]
    run.cluster.ctl("shards", "split", shard, *leaving)
    until(lambda: not run.cluster.json("balance")[0]["splits"], "the split to end")


@event("docs/placement.md")
def transfer(run):
    """Gives every shard another leader, and neighbours different ones. Then the balancer decides again."""
    replicas, moved, previous = run.cluster.json("shards"), [], None
    for shard, leader in sorted(run.cluster.leaders().items()):
        others = [r["node"] for r in replicas if r["shard"] == shard and r["node"] != leader and r["votes"] == "yes"]
        if others:
            previous = run.random.choice([n for n in others if n != previous] or others)
            # The balancer may have taken that replica away meanwhile.
            done = run.cluster.ctl("transfer-leader", shard, "--to", previous, check=False)
            if done.returncode and (shard, previous) in {(r["shard"], r["node"]) for r in run.cluster.json("shards")}:
                run.cluster.ctl("transfer-leader", shard, "--to", previous)
            moved.append(shard)
    run.settle()
    for shard in filter(None, moved):
        run.cluster.ctl("transfer-leader", shard, "--auto")


@event("docs/apply.md")
def apply(run):
    """One file changes all topics and a setting of the cluster. With a mistake at its end, it changes nothing."""
    text = "[cluster]\nlimits.partitions = 900000\n[user declared]\nallow = write topic declared\n[topic declared]\n"
    text += "".join(f"[topic {topic}]\nmax-message-bytes = 8M\n" for topic in run.topics())
    text += "[schedule declared]\ntopic = declared\nevery = 1d\n"
    done = run.cluster.ctl("apply", "-", input=text + "owner = idle\n[user idle]\n", check=False)
    if done.returncode != 6 or done.stdout:
        raise Failure(f"a schedule that its owner may not send gives {done.returncode}: {done.stdout}{done.stderr}")
    run.cluster.ctl("apply", "-", input=text + "owner = declared\n")
    run.cluster.ctl("apply", "--dry-run", "-", input=text + "owner = declared\n")


@event("docs/placement.md")
def replicas(run):
    """Half of the topics go to one replica, new ones start with one, and all return to three, in two steps."""
    chosen = [a for a in run.observer.active() if a.topics]
    chosen = run.random.sample(chosen, (len(chosen) + 1) // 2)
    run.cluster.ctl("topics", "alter", *run.topics(chosen), "--replicas", 1, "--yes", "--wait")
    chosen += run.start_more(replicas=1)
    run.settle()
    for half in filter(None, map(run.topics, (chosen[::2], chosen[1::2]))):
        run.cluster.ctl("topics", "alter", *half, "--replicas", 3, "--wait")
    run.settle()


@event("docs/production.md")
def grow(run):
    run.cluster.add_machine()
    run.cluster.update_balancers()
    await_balance(run.cluster)


@event("docs/production.md")
def shrink(run):
    cluster = run.cluster
    if len(cluster.machines) == 3:
        grow(run)
    machine = run.choose_machine(cluster.machines[:-1], keeps_address=False)
    with machine.in_use:
        cluster.machines = [m for m in cluster.machines if m is not machine]
        cluster.retired.append(machine)
        cluster.ctl("node", "remove", machine.id, "--yes")
        cluster.await_health()
        machine.stop("drmq-gateway")
        until(lambda: not machine.pid("drmqd"), f"{machine} to exit")
    cluster.update_balancers()
    cluster.write_settings()


@event("docs/production.md")
def restart(run):
    for machine in run.random.sample(run.cluster.machines, len(run.cluster.machines)):
        with machine.in_use:
            machine.ctl("node", "ok-to-stop", "--wait")
            for server in SERVERS:
                machine.stop(server)
            run.settle()
            start(run, machine)


@event("docs/tls.md")
def rotate(run):
    machine = run.choose_machine()
    machine.set_up("rotate", "all")
    run.cluster.write_settings()
    run.restart_exempt()
    machine.set_up("rotate", "all", "--finish")


@event("docs/production.md")
def address(run):
    machine, host = run.choose_machine(keeps_address=False), run.cluster.new_host()
    exempt = run.stop_exempt()
    with machine.in_use:
        machine.set_up("address", host, "--bind", host)
        machine.host = host
        run.cluster.await_health(machine)
    run.cluster.write_settings()
    run.cluster.update_balancers()
    run.start(exempt)


@event("docs/monitoring.md")
def old_age(run):
    """Abandoned groups pile up near a limit, and every node is scraped meanwhile."""
    cluster = run.cluster

    def has_notices():
        for machine in cluster.machines:
            machine.ctl("metrics")
        status = cluster.ctl("status", "--json", check=False).stdout
        return '"idle-groups"' in status and '"limit-near"' in status

    socket = cluster.running()[0].socket
    cluster.ctl("topics", "create", "abandoned", "--partitions", 500)
    cluster.run("drmq-send", "-b", socket, "abandoned", "--partitioner", "round-robin", input="x\n" * 500)
    for i in range(24):
        cluster.run("drmq-recv", "-b", socket, "abandoned", "--single", "-g", f"abandoned{i}", "-e")
    n_partitions = int(re.search(r"^drmq_partitions\s+(\d+)", cluster.ctl("metrics").stdout, re.M)[1])
    settings = {"groups.idle_after": "8s", "limits.partitions": n_partitions * 100 // 81}
    for setting in settings.items():
        cluster.ctl("config", "set", *setting)
    until(has_notices, "the notices of idle groups and of a limit", 1)
    run.settle()
    for key in settings:
        cluster.ctl("config", "unset", key)
    cluster.ctl("topics", "delete", "abandoned", "--yes")


@event("docs/storage-internals.md")
def sort(run):
    """A backlog of small batches shares the bystanders' files, and the nodes sort those by partition."""
    cluster = run.cluster

    def total(name):
        metrics = "".join(machine.ctl("metrics").stdout for machine in cluster.machines)
        return sum(map(int, re.findall(rf"^drmq_sort_{name}\S*\s+(\d+)", metrics, re.M)))

    def send(topic, *options, lines):
        cluster.run("drmq-send", "-b", cluster.running()[0].socket, topic, "--batch", "1K", *options,
                    input="".join(line + "\n" for line in lines))

    def fill_segment():
        """Sends half a segment to one shard. Only a segment that fills by itself is rewritten just to sort it."""
        numbers = itertools.islice(itertools.cycle(partitions), 2000)
        send("scattered", "--json", lines=(json.dumps({"partition": n, "value": "x" * 16000}) for n in numbers))
        until(lambda: not total("pending_bytes"), "the end of sorting", 1)
        return total("written_bytes_total")

    cluster.ctl("topics", "create", "scattered", "--partitions", 100)
    cluster.ctl("topics", "create", "brief", "--partitions", 20, "--retention", "1s")
    rows = cluster.json("topics", "describe", "scattered")[0]["partitions"]
    shards = sorted({row["shard"] for row in rows})

    # The expired messages make every shard's cleaner close its segment, and sort it while it removes them.
    send("brief", "--partitioner", "round-robin", lines=["x" * 1000] * 500)
    send("scattered", "--partitioner", "round-robin", lines=["x" * 16000] * 500 * len(shards))
    until(lambda: cluster.json("topics", "describe", "brief")[0]["messages"] == 0, "the messages to expire")
    cluster.clean()

    shard = run.random.choice(shards)
    partitions = [row["partition"] for row in rows if row["shard"] == shard]
    before = total("written_bytes_total")
    cluster.ctl("config", "set", "log.checkpoint_size", "8M")
    until(lambda: fill_segment() > before, "a sorted pack")
    cluster.ctl("config", "unset", "log.checkpoint_size")
    run.settle()
    for topic in "scattered", "brief":
        cluster.ctl("topics", "delete", topic, "--yes")


def start(run, *machines):
    for machine, server in itertools.product(machines, reversed(SERVERS)):
        if server in machine.stopped:
            machine.start(server)
    for machine in machines:
        until(machine.has_gateway, f"the gateway of {machine}", 0.05)
        run.cluster.await_health(machine)


@contextlib.contextmanager
def killed(run, server, *machines):
    with contextlib.ExitStack() as stack:
        for machine in machines:
            stack.enter_context(machine.in_use)
        for machine in machines:
            machine.stop(server, signal.SIGKILL)
        yield
        start(run, *machines)


@event("docs/cluster.md", is_planned=False)
def kill_node(run):
    leaders = run.cluster.leaders().values()
    with killed(run, "drmqd", run.choose_machine([m for m in run.cluster.machines if m.id in leaders])):
        run.settle()


@event("docs/gateway.md", is_planned=False)
def kill_gateway(run):
    in_use = [run.cluster.gateways(role)[0] for role in ("producer", "consumer")]
    with killed(run, "drmq-gateway", run.choose_machine(in_use)):
        run.settle()


@event("docs/runbooks.md", is_planned=False)
def kill_majority(run):
    """Every bystander is stuck for a moment, and the status must say so."""
    survivor = run.choose_machine()
    with killed(run, "drmqd", *(m for m in run.cluster.machines if m is not survivor)):
        until(lambda: survivor.status().returncode, "the status to report that the cluster is stuck")


def lead_from(run, machine):
    """Moves the leaderships to the machine, and lets the balancer decide again."""
    for shard in sorted({r["shard"] for r in run.cluster.json("shards") if r["node"] == machine.id}):
        if not run.cluster.ctl("transfer-leader", shard, "--to", machine.id, check=False).returncode and shard:
            run.cluster.ctl("transfer-leader", shard, "--auto")
    run.settle()


def await_avoidance(run, machine, cause):
    other = next(m for m in run.cluster.machines if m is not machine)

    def is_named():
        status = json.loads(other.ctl("status", "--json", check=False).stdout or "{}")
        return any(f"node {machine.id} is slow ({cause}" in p["text"] for p in status.get("problems", []))

    def leads_nothing():
        rows = map(json.loads, other.ctl("shards", "--json").stdout.splitlines())
        return not any(r["role"] == "leader" and r["node"] == machine.id for r in rows)

    until(is_named, f"the status to say that {machine} is slow")
    until(leads_nothing, f"the leaders to leave {machine}")
    run.note(f"the leaders have left {machine}")


def delay_syncs(run, milliseconds, cause):
    machine = run.choose_machine()
    with machine.in_use:
        control = machine.restart_with_slow_disk()
        lead_from(run, machine)
        control.write_text(str(milliseconds))
        try:
            await_avoidance(run, machine, cause)
            run.settle()
        finally:
            control.unlink()
        run.cluster.await_health()


@event("docs/runbooks.md", is_planned=False)
def slow_disk(run):
    delay_syncs(run, 200, "its disk")


@event("docs/runbooks.md", is_planned=False)
def hung_disk(run):
    delay_syncs(run, 30000, "its disk hangs")


@event("docs/runbooks.md", is_planned=False)
def slow_loop(run):
    """The node stands still for nine tenths of the time, as if its machine were swapping."""
    machine, ended = run.choose_machine(), threading.Event()

    def stutter(pid):
        while not ended.wait(0.05):
            os.kill(pid, signal.SIGSTOP)
            ended.wait(0.45)
            os.kill(pid, signal.SIGCONT)

    with machine.in_use:
        lead_from(run, machine)
        threading.Thread(target=stutter, args=(machine.pid("drmqd"),), daemon=True).start()
        try:
            await_avoidance(run, machine, "its event loop")
            run.settle()
        finally:
            ended.set()
        run.cluster.await_health()


@contextlib.contextmanager
def dropped(run, machine, condition=""):
    rules = "".join(f"ip {end} {machine.host} {condition} drop; " for end in ("saddr", "daddr"))
    run.cluster.run("nft", f"table ip faults {{ chain input {{ type filter hook input priority 0; {rules}}}; }}")
    try:
        yield
    finally:
        run.cluster.run("nft", "delete table ip faults")


@event("docs/runbooks.md", is_planned=False, drops_packets=True)
def lossy_links(run):
    """Only the node with the lowest id has all of its links on its own address, because it opens none."""
    machine = min(run.cluster.machines, key=lambda m: m.id)
    with machine.in_use:
        lead_from(run, machine)
        with dropped(run, machine, "numgen random mod 10 == 0"):
            await_avoidance(run, machine, "its links")
            run.settle()
        run.cluster.await_health()


def poll_empty_topic(cluster):
    """The load balancer must not mistake a long poll for a machine that has vanished."""
    login, topic = cluster.variables("jobs.env"), f"shop-empty-{time.monotonic_ns()}"
    cluster.ctl("topics", "create", topic)
    cluster.run("curl", "-fsS", "--cacert", login["DRMQ_CA"], "--oauth2-bearer", login["DRMQ_TOKEN"],
                "--json", '{"wait_ms": 11000}',
                f"{cluster.url('consumer')}/consumer-groups/{topic}/topics/{topic}/receive")


@event("docs/production.md", is_planned=False, drops_packets=True)
def vanish(run):
    """The machine that clients try first leads all shards, and then disappears without closing a connection."""
    poll_empty_topic(run.cluster)
    machine = run.cluster.machines[0]
    with machine.in_use:
        lead_from(run, machine)
        pids = [machine.pid(server) for server in SERVERS]
        with dropped(run, machine):
            for pid in pids:
                os.kill(pid, signal.SIGSTOP)
            machine.stopped["drmqd"] = None  # the operator uses another machine
            try:
                run.settle()
            finally:
                del machine.stopped["drmqd"]
                for pid in pids:
                    os.kill(pid, signal.SIGCONT)
        run.cluster.await_health()
    for name in "http", "sqs":
        if run.pauses().get((name, "vanish"), 0) > 58:
            run.problems.append(f"the load balancer left {name} to wait for its own timeout of a minute")
