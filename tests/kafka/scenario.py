# SPDX-License-Identifier: Apache-2.0
"""scenario.py DIRECTORY < TABLE runs Kafka clients side by side until DIRECTORY/stop exists, then checks the result.

A row of the table is a name, a guarantee ("once" for an idempotent producer, else "at-least-once") and a command. The
name is also that of the topic and the group. The command is run twice, with two more arguments:

    produce NAME    sends each input line, prints those for which the client reports an error, and exits at the end
    consume NAME    prints each message that it receives as a member of the group, until it is killed

The environment has the bootstrap addresses in KAFKA, and IDEMPOTENT=yes if the guarantee is "once".
DIRECTORY/rounds counts how often every consumer has received a message that was sent after the previous round.
"""
import json
import os
import shlex
import signal
import subprocess
import sys
import time

from confluent_kafka import Consumer, TopicPartition

from failover import report
from waiting import TIME_FACTOR, until

PARTITIONS = 3
WINDOW = 2000  # A producer is given at most this many messages more than its consumer has received.
TIMEOUT = 90


class Process:
    def __init__(self, command, path, environment):
        self.path, self.numbers, self.rest = path, [], ""
        with open(path + ".out", "w") as out, open(path + ".err", "w") as err:
            self.child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out, stderr=err, bufsize=0,
                                          env=environment, start_new_session=True)
        self.out = open(path + ".out")

    def read(self):
        *lines, self.rest = (self.rest + self.out.read()).split("\n")
        new = [int(line) for line in lines]
        self.numbers += new
        return new

    def kill(self):
        try:
            os.killpg(self.child.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass


class Client:
    def __init__(self, name, guarantee, *command):
        self.name, self.command, self.once = name, list(command), {"once": True, "at-least-once": False}[guarantee]
        self.sent = self.highest = self.goal = 0
        self.log = None
        subprocess.run(["drmqctl", "topics", "create", name, "--partitions", str(PARTITIONS)], check=True)
        # By default most clients start a new group at the end. If one is ever told that its group has no offset, it
        # therefore skips messages, and the check fails.
        self.group = Consumer({"bootstrap.servers": os.environ["KAFKA"], "group.id": name, "log_level": 0})
        self.partitions = [TopicPartition(name, p, 0) for p in range(PARTITIONS)]
        self.group.commit(offsets=self.partitions, asynchronous=False)
        self.group.close()

    def start(self, role):
        environment = {**os.environ, "IDEMPOTENT": "yes" if self.once else ""}
        processes.append(Process(self.command + [role, self.name], f"{directory}/{self.name}.{role}", environment))
        return processes[-1]

    def read(self):
        assert self.consumer.child.poll() is None, f"{self.name}: the consumer has exited"
        assert self.producer.child.poll() in (None, 0), f"{self.name}: the producer has failed"
        self.highest = max([self.highest] + self.consumer.read())
        self.producer.read()

    def feed(self):
        if self.sent < max([self.highest] + self.producer.numbers[-1:]) + WINDOW:
            self.producer.child.stdin.write(b"".join(b"%d\n" % (self.sent + i) for i in range(1, 21)))
            self.sent += 20

    def missing(self):
        return set(range(1, self.sent + 1)) - set(self.consumer.numbers) - set(self.producer.numbers)

    def has_received_all(self):
        return self.producer.child.poll() == 0 and not self.missing()

    def read_log(self):
        self.log = [[] for _ in range(PARTITIONS)]
        for line in subprocess.check_output(["drmq-recv", self.name, "-e", "--json"]).splitlines():
            message = json.loads(line)
            self.log[message["partition"]].append(int(message["value"]))

    def has_committed_all(self):
        offsets = [p.offset for p in self.group.committed(self.partitions, TIMEOUT)]
        return all(offset >= len(log) for offset, log in zip(offsets, self.log))

    def check(self):
        wrong = f"Not what was acknowledged: {self.name}"
        stored, received = sum(self.log, []), list(dict.fromkeys(self.consumer.numbers))
        assert set(stored) <= set(range(1, self.sent + 1)), f"{wrong} has a message that was not sent"
        assert set(stored) == set(received), f"{wrong} has not received what is stored"
        if self.once:
            assert len(stored) == len(set(stored)), f"{wrong} has stored a message twice"
            for log in self.log:
                assert log == sorted(log), f"{wrong} has stored messages out of order"
                # A group delivers at least once: a member that joins again goes back to its committed offset.
                members = set(log)
                assert [n for n in received if n in members] == log, f"{wrong} has received messages out of order"
        print(f"{self.name}: {self.sent} sent, {len(self.producer.numbers)} reported as failed, "
              f"{len(stored) - len(set(stored))} stored twice, "
              f"{len(self.consumer.numbers) - len(stored)} delivered again")


def wait_for(condition, complaint):
    waiting = list(clients)

    def is_met_by_all():
        for c in clients:
            c.read()
        waiting[:] = [c for c in waiting if not condition(c)]
        return not waiting

    until(is_met_by_all, TIMEOUT, lambda: "\n".join(complaint(c) for c in waiting))


def load():
    rounds, deadline = 0, time.monotonic() + TIMEOUT * TIME_FACTOR
    while not os.path.exists(f"{directory}/stop"):
        time.sleep(0.02)
        for c in clients:
            c.read()
            c.feed()
        behind = [c.name for c in clients if c.highest <= c.goal]
        if time.monotonic() > deadline:
            raise TimeoutError(f"No progress: {behind}")
        if not behind:
            rounds, deadline = rounds + 1, time.monotonic() + TIMEOUT * TIME_FACTOR
            report(f"{directory}/rounds", rounds)
            for c in clients:
                c.goal = c.sent


def main():
    for c in clients:
        c.producer, c.consumer = c.start("produce"), c.start("consume")
    load()
    for c in clients:
        c.producer.child.stdin.close()
    wait_for(lambda c: c.producer.child.poll() == 0, lambda c: f"{c.name}: the producer does not finish")
    wait_for(Client.has_received_all, lambda c: f"Not what was acknowledged: {c.name} lacks {sorted(c.missing())[:9]}")
    for c in clients:
        c.read_log()
        c.group = Consumer({"bootstrap.servers": os.environ["KAFKA"], "group.id": c.name, "log_level": 0})
    wait_for(Client.has_committed_all, lambda c: f"{c.name}: the group has not committed the end offsets")
    wait_for(lambda c: set(sum(c.log, [])) <= set(c.consumer.numbers),
             lambda c: f"Not what was acknowledged: {c.name} has committed messages that it has not received")
    for c in clients:
        c.check()


directory, processes = sys.argv[1], []
signal.signal(signal.SIGTERM, lambda *_: sys.exit("Terminated"))
try:
    clients = [Client(*shlex.split(row)) for row in sys.stdin]
    main()
except BaseException:
    for process in processes:
        for line in open(process.path + ".err").readlines()[-5:]:
            print(f"{os.path.basename(process.path)}: {line[:300].rstrip()}", file=sys.stderr)
    raise
finally:
    for process in processes:
        process.kill()
