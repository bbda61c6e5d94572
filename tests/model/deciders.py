# SPDX-License-Identifier: Apache-2.0
"""Changes the groups of a topic at random, and compares the group that decides, and the guessed one, with the model."""
import json
import random

import waiting
from cluster import LIMIT, USERS, Cluster
from interfaces import HOUR_MS, Http
from rules import Groups, require

WRITER, MANAGER = USERS[0], "mallory"  # the second may alter a topic, but not write to it
NAMES = "workers", "billing", "billing", "mail", "mail", "audit"
CREATORS = "nobody", "sender", "sender", "administrator", "app", "app"
EXAMPLES, STEPS = 16, 7
# A declaration replaces a sender's group before that has joined. The random examples rarely do this.
LATE_JOIN = ("create", "mail", "sender"), ("join", "billing"), ("declare", "billing", WRITER), ("join", "mail")


class Example:
    def __init__(self, cluster: Cluster, http: Http, topic: str) -> None:
        self.cluster, self.http, self.topic = cluster, http, topic
        self.model = Groups()
        self.history: list[str] = []

    def tool(self, user: str, *arguments: str) -> tuple[str, str]:
        done = self.cluster.tool(user, "drmqctl", *arguments)
        require(done.returncode == 0, f"drmqctl {arguments}: {done.stderr}")
        return done.stdout, done.stderr

    def create(self, name: str, creator: str) -> None:
        headers = {"Authorization": f"Bearer {self.cluster.tokens[WRITER]}"}
        headers |= {"Drmq-Only-Sends": "1"} if creator == "sender" else {}
        headers |= {"Drmq-Tasks": "1"} if creator == "app" else {}
        declares = creator in ("sender", "administrator")
        body: dict[str, object] = {"num_partitions": 1}
        body |= {"group": name} if declares else {}
        require(self.cluster.request("POST", f"/topics/{self.topic}", body, headers)[0] == 201, "Cannot create a topic")
        self.model.guess = "workers" if creator == "app" else None
        if declares:
            self.model.declare(name, is_sender=creator == "sender")
        self.tool(WRITER, "schedules", "add", self.topic, self.topic, "--every=100d", "--no-overlap")
        self.tool(WRITER, "schedules", "run", self.topic)

    def join(self, name: str) -> None:
        """The group takes the only job, and never finishes it."""
        self.http.call(WRITER, "POST", f"/consumer-groups/{name}/topics/{self.topic}/receive", {"lease_ms": HOUR_MS})
        self.model.join(name)

    def run_tasks(self, name: str) -> None:
        """Like join, for the worker of an app."""
        headers = {"Authorization": f"Bearer {self.cluster.tokens[WRITER]}", "Drmq-Tasks": "1"}
        path = f"/consumer-groups/{name}/topics/{self.topic}/receive"
        require(self.cluster.request("POST", path, {"lease_ms": HOUR_MS}, headers)[0] == 200, "Cannot receive")
        self.model.join(name, runs_tasks=True)

    def declare(self, name: str, user: str) -> None:
        user = WRITER if name == "workers" else user
        _, warning = self.tool(user, "topics", "alter", self.topic, "--group", name)
        rival = self.model.declare(name, may_write=user == WRITER)
        require(f"group {rival} still decides" in warning if rival else not warning, f"{rival} decides: {warning!r}")

    def delete(self, name: str) -> None:
        if name in self.model.by_age:
            self.tool(WRITER, "groups", "delete", name, self.topic, "--yes")
            self.model.delete(name)

    def commit(self) -> None:
        """An ordered group finishes the job."""
        if not self.model.has_commit:
            done = self.cluster.tool(WRITER, "drmq-recv", self.topic, "--ordered", "-g", "ordered", "-n", 1)
            require(done.returncode == 0, done.stderr)
            self.model.has_commit = True

    def view(self) -> tuple[str | None, bool, str | None]:
        job, _ = self.tool(WRITER, "jobs", "show", self.topic, "0:0", "--json")
        schedule, _ = self.tool(WRITER, "schedules", "list", self.topic, "--json")
        topic, _ = self.tool(WRITER, "topics", "describe", self.topic, "--json")
        is_finished = json.loads(schedule)["unfinished_job"] is None
        return json.loads(job)["group"], is_finished, json.loads(topic)["guessed_group"]

    def do(self, operation: str, *arguments: str) -> None:
        self.history.append(f"{operation}{arguments}")
        getattr(self, operation)(*arguments)
        expected = self.model.decider(), self.model.counts_commit(), self.model.guess
        waiting.until(lambda: self.view() == expected, LIMIT, lambda: f"{self.history}: {self.view()}, not {expected}")


def run(cluster: Cluster, http: Http, seed: int) -> None:
    rng = random.Random(seed)
    cluster.admin("users", "add", MANAGER, "--no-password")
    for kind in "--topic", "--group":
        cluster.admin("acl", "allow", MANAGER, "manage", kind, "*")
    (cluster.directory / MANAGER).write_text(cluster.admin("tokens", "create", MANAGER).strip())
    cluster.await_metadata()
    example = Example(cluster, http, "deciders")
    for step in LATE_JOIN:
        example.do(*step)
    for number in range(EXAMPLES):
        example = Example(cluster, http, f"deciders{number}")
        example.do("create", rng.choice(NAMES), rng.choice(CREATORS))
        for name in rng.choices(NAMES, k=STEPS):
            steps: list[tuple[str, ...]] = [
                ("join", name), ("run_tasks", name), ("declare", name, WRITER), ("declare", name, MANAGER),
                ("delete", name), ("commit",)]
            example.do(*rng.choices(steps, weights=[2, 2, 3, 1, 3, 1])[0])
