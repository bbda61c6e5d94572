# SPDX-License-Identifier: Apache-2.0
"""Checks every cell of docs/kept-state.md.

Each row has a function of its name. It creates that kind of state, and returns a probe that says whether the current
node has it. Its argument names a tiered topic of its own.
"""
import contextlib
import io
import json
import os
import re
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any, Callable, Iterator

from batches import batch, new_producer_id, produce
from confluent_kafka import Producer
from group_wire import Connection
from share_admin import TOPIC, TRIES, Admin
from waiting import flush, let_time_pass, until

ROOT = Path(__file__).resolve().parents[2]
COPIES = "backup", "salvage", "bucket", "standby", "move"
Probe = Callable[[], Any]
KINDS: dict[str, Callable[[str], Probe]] = {}


def sh(command: str, statuses: tuple[int, ...] = (0,)) -> str:
    done = subprocess.run(["bash", "-ec", command], capture_output=True, text=True, timeout=60)
    assert done.returncode in statuses, done
    return done.stdout.strip()


def ctl(words: str) -> list[Any]:
    return [json.loads(line) for line in sh(f"drmqctl {words} --json", (0, 1)).splitlines()]


@contextlib.contextmanager
def serving(name: str, command: list[str]) -> Iterator[str]:
    with open(f"{name}.log", "w") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            said = Path(log.name).read_text
            yield until(lambda: re.search(r"Listening on \S*?(127.0.0.1:\d+)", said()), complaint=said)[1]
        finally:
            process.terminate()


@contextlib.contextmanager
def node(name: str, *settings: str) -> Iterator[str]:
    """Runs a node on the directory of that name, and directs the clients to it meanwhile."""
    before, socket = dict(os.environ), f"unix:{Path.cwd()}/{name}.sock"
    os.environ.update(XDG_RUNTIME_DIR=os.getcwd(), DRMQ_BROKERS=socket)
    options = [f"--set={s}" for s in ("log.segment_size=1M", "node.rack=r1", *settings)]
    with serving(name, ["drmqd", f"--node=kept-{name}", "--data-dir", name, "--port=0", "--listen", socket,
                        *options]) as os.environ["KAFKA"]:
        until(lambda: subprocess.run(["drmqctl", "leader"], capture_output=True).returncode == 0)
        sh("drmqctl config set auth.anonymous admin")
        yield socket
    os.environ.update(before)


def post(path: str, body: Any, action: str = "", has_tasks: bool = False) -> Any:
    """Without a body, the request is a GET."""
    with serving("gateway", ["drmq-gateway", "-b", os.environ["KAFKA"], "--listen=127.0.0.1:0"]) as address:
        native = {"Idempotency-Key": "k", "Drmq-Confirm-From": "2"} | ({"Drmq-Tasks": "1"} if has_tasks else {})
        headers = {"X-Amz-Target": f"AmazonSQS.{action}"} if action else native
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"http://{address}{path}", data, headers)
        return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30))


def kind(fill: Callable[[str], Probe]) -> None:
    KINDS[fill.__name__] = fill


def same(read: Probe, *marks: str) -> Probe:
    """A probe for what read() returns now, which must contain the marks."""
    until(lambda: all(m in str(read()) for m in marks), complaint=lambda: (marks, read()))
    first = read()

    def probe() -> bool:
        now = read()
        if now != first:
            print(f"{now} instead of {first}")
        return bool(now == first)
    return probe


def prints(command: str, *marks: str) -> Probe:
    return same(lambda: sh(command, (0, 1, 7)), *marks)


def fields(words: str, names: str, *marks: str) -> Probe:
    return same(lambda: [[row[name] for name in names.split()] for row in ctl(words)], *marks)


def committed(group: str) -> Any:
    return Connection().ask("offsets", groups=[dict(group=group, epoch=-1)]).groups[0].topics[0].partitions[0]


@kind
def messages(t: str) -> Probe:
    sh(f"drmqctl topics alter {t} --partitions 2; drmq-send {t} --partition 1 -k key -H a=b one two")
    return prints(rf"drmq-recv {t} -e -f '%p %o %T %k %h %v\n'", "two")


@kind
def local_messages(t: str) -> Probe:
    sh(f"drmqctl topics create {t}-local --partitions 8")  # on both shards
    sh(f"for p in {{0..7}}; do drmq-send {t}-local --partition $p one; done")
    return prints(f"drmq-recv {t}-local -e", "one")


@kind
def topic_settings(t: str) -> Probe:
    sh(f"drmqctl topics alter {t} --retention 7d --max-message-bytes 4K; drmq-send {t} a b c")
    sh(f"drmqctl topics purge {t} --before 1 --yes")
    return fields(f"topics describe {t}", "retention_ms max_message_bytes messages", "604800000, 4096, 2")


@kind
def tiering(t: str) -> Probe:
    sh(f"drmq-send {t} a")
    return lambda: "local-retention" in ctl(f"topics describe {t}")[0]["policy"] and ctl("cold status")[0]["objects"]


@kind
def kafka_topic_configs(t: str) -> Probe:
    topic = dict(type=TOPIC, name=t)
    Admin().ask("configure", resources=[dict(topic, configs=[dict(name="segment.ms", op=0, value="61000")])], dry=0)
    return lambda: "61000" in [c.value for c in Admin().ask("configs", resources=[topic]).resources[0].configs]


@kind
def delays(t: str) -> Probe:
    sh(f"drmq-send {t} --delay 30d later; drmq-send {t} now; drmq-recv {t} -g {t} -n 1")
    return prints(f"drmqctl jobs list {t} {t} --state delayed --json", "later")


@kind
def expiry_times(t: str) -> Probe:
    sh(f"drmq-recv {t} -g {t} -e; drmq-send {t} first; drmq-send {t} --ttl 1s second; drmq-send {t} third")
    return fields(f"groups describe {t}", "lag", "2")


@kind
def expired_jobs(t: str) -> Probe:
    sh(f"drmq-send {t} --ttl 1ms first; drmq-send {t} second")
    until(lambda: ctl(f"topics describe {t}")[0]["live_messages"] == 1)
    sh(f"drmq-recv {t} -g {t} -n 1")
    return fields(f"jobs show {t} 0:0", "state", "expired")


@kind
def priorities(t: str) -> Probe:
    sh(f"drmq-send {t} low; drmq-send {t} --priority 3 first {{1..99}}; drmq-recv {t} -g {t} -n 1")
    return lambda: sh(f"drmq-recv {t} -g {t}$$ -n 1") == "first"


@kind
def ids(t: str) -> Probe:
    return prints(f"drmq-send {t} --id once --offsets a", "0\t0")


@kind
def producer_sequences(t: str) -> Probe:
    sh(f"drmqctl topics create {t}-gone; drmqctl topics delete {t}-gone --yes")
    sent = batch([b"a"], producer=new_producer_id(Connection()), epoch=0, sequence=0)
    return same(lambda: produce(Connection(), t, sent), "(0, 0)")


def transact(t: str) -> None:
    sh(f"drmqctl topics alter {t} --partitions 4")
    p = Producer({"bootstrap.servers": os.environ["KAFKA"], "transactional.id": t})
    p.init_transactions(30)
    p.list_topics(t, 30)
    for end in p.abort_transaction, p.commit_transaction:
        p.begin_transaction()
        for partition in range(4):
            p.produce(t, end.__name__, partition=partition)
        flush(p, 30)
        end(30)


@kind
def transaction_outcomes(t: str) -> Probe:
    transact(t)
    return lambda: sh(f"drmq-recv {t} -e").split() == ["commit_transaction"] * 4


@kind
def transactional_ids(t: str) -> Probe:
    transact(t)
    return lambda: t in sh(f"drmqctl transactions describe {t}", (0, 1))


@kind
def offsets(t: str) -> Probe:
    sh(f"drmq-send {t} a b")
    Connection().commit(t, t, {0: 1}, metadata="note")
    return lambda: (committed(t).offset, committed(t).metadata) == (1, "note")


@kind
def offset_epochs(t: str) -> Probe:
    sh(f"drmq-send {t} a b")
    Connection().commit(t, t, {0: 1}, epoch=7)
    return lambda: committed(t).epoch == 7


@kind
def ordered_members(t: str) -> Probe:
    post(f"/consumer-groups/{t}/register", dict(consumer_id="anna", topics=[t], session_timeout_ms=600000))
    return lambda: "anna" in sh(f"drmqctl groups describe {t} --json", (0, 1))


@kind
def group_progress(t: str) -> Probe:
    sh(f"drmq-send {t} a b c; drmq-recv {t} -g {t} -n 2; drmqctl groups pause {t}")
    return fields(f"groups describe {t}", "lag acknowledged paused", "1, 2", "person")


@kind
def group_starts(t: str) -> Probe:
    t += "-acked"
    sh(f"drmqctl topics create {t} --cleanup acked; drmq-send {t} a b; drmq-recv {t} -g {t} --from end -e")
    return prints(f"drmqctl topics describe {t} --json | jq .pinned; drmq-recv {t} -e", "skipped", "a\nb")


@kind
def declared_groups(t: str) -> Probe:
    t += "-acked"
    sh(f"drmqctl topics create {t} --cleanup acked --group {t}-old; drmqctl topics alter {t} --group {t}")
    return fields(f"topics describe {t}", "group", t)


@kind
def guessed_groups(t: str) -> Probe:
    t += "-acked"
    post(f"/topics/{t}", dict(num_partitions=1, cleanup="acked"), has_tasks=True)
    return fields(f"topics describe {t}", "guessed_group", "workers")


@kind
def group_settings(t: str) -> Probe:
    sh(f"drmqctl groups alter {t} --tries 9 --per-key 1 --concurrency 7")
    sh(f"seq 200 | drmq-send {t} -k key; drmq-recv {t} -g {t} -n 1")  # long enough to be parked
    return fields(f"groups describe {t}", "settings", "9", "7")


@kind
def queue_settings(t: str) -> Probe:
    sh(f"drmqctl groups alter {t} --queue {t} --concurrency 7 --fair; seq 3 | drmq-send {t} -k key")
    job, = post(f"/consumer-groups/{t}/topics/{t}/receive", dict(queue_rate="9/s", wait_ms=20000))["messages"]
    post(f"/consumer-groups/{t}/topics/{t}/ack", dict(lease=job["lease"]))
    return fields(f"groups describe {t}", "settings", "9/s", "7", "fair")


@kind
def share_groups(t: str) -> Probe:
    sh(f"drmq-send {t} a b")
    assert Admin().configure(t, {TRIES: "3"}) == 0 and Admin().reset(t, t, {0: 1}) == [0]
    return same(lambda: (Admin().configs(t), Admin().progress(t)), TRIES, "0, 1, 1")


@kind
def failed_attempts(t: str) -> Probe:
    sh(f"drmq-send {t} a; drmq-recv {t} -g {t} -n 1 --backoff 1h:1h --exec 'echo no such user >&2; exit 3'", (1, 7))
    return prints(f"drmqctl jobs list {t} {t} --state retrying --json", "no such user")


@kind
def snoozes(t: str) -> Probe:
    sh(f"drmq-send {t} a")
    job, = post(f"/consumer-groups/{t}/topics/{t}/receive", dict(wait_ms=20000))["messages"]
    post(f"/consumer-groups/{t}/topics/{t}/nack", dict(lease=job["lease"], snooze=True, delay_ms=3600000))
    return prints(f"drmqctl jobs list {t} {t} --state delayed --json", '"snoozes":1')


@kind
def held_leases(t: str) -> Probe:
    sh(f"drmq-send {t} a")
    job, = post(f"/consumer-groups/{t}/topics/{t}/receive", dict(lease_ms=3600000, wait_ms=20000))["messages"]
    post(f"/consumer-groups/{t}/topics/{t}/extend", dict(lease=job["lease"], lease_ms=3600000, progress=["half"]))
    return fields(f"groups why {t} {t} 0", "state", "leased")


@kind
def job_marks(t: str) -> Probe:
    sh(f"drmq-send {t} --delay 30d done cancelled early later; drmq-send {t} now; drmq-recv {t} -g {t} -n 1")
    sh(f"drmqctl jobs run {t} {t} 0; drmq-recv {t} -g {t} -n 1; drmqctl jobs cancel {t} 1; drmqctl jobs run {t} {t} 2")
    return same(lambda: [ctl(f"groups why {t} {t} {i}")[0]["state"] for i in range(4)], "done", "cancelled", "delayed")


@kind
def job_ids(t: str) -> Probe:
    sh(f"drmq-send {t} --id a a; drmq-recv {t} -g {t} -n 1 --exec 'exit 100'", (1, 7))
    prints(f"drmqctl dlq show {t} {t}", "a")
    sh(f"drmqctl dlq retry {t} {t} a")
    return fields(f"jobs show {t} a", "job sent_time id", "0:1")


@kind
def history_of_runs(t: str) -> Probe:
    sh("drmqctl config set history.max_size 8M")  # a lowered limit turns the queues' shares on at once
    sh(f"drmq-send {t} a; drmq-recv {t} -g {t} -n 1 --exec true")
    return prints(f"drmqctl jobs history {t} --json", '"outcome":"done"')


@kind
def replacements(t: str) -> Probe:
    post(f"/topics/{t}/produce", [dict(dedup_id="a", replace=True, delay_ms=3600000, value=v) for v in ("old", "new")])
    return fields(f"jobs show {t} 0:0", "job state", "0:1")


@kind
def forgotten_job_ids(t: str) -> Probe:
    def knows_of_it() -> bool:
        try:
            post(f"/topics/{t}/jobs/find?job=id:a", None)
        except urllib.error.HTTPError as error:
            return bool(json.load(error)["complete_ms"] < 1e12)
        return False

    sh(f"drmqctl config set limits.dedup_age 1s; drmq-send {t} --id a a; drmqctl topics purge {t} --yes")
    until(lambda: sh(f"drmq-send {t} b") or knows_of_it())
    return knows_of_it


@kind
def unfinished_batches(t: str) -> Probe:
    def counts() -> list[Any]:
        return [(row["state"], row["succeeded"], row["pending"]) for row in ctl(f"batches list {t}")]

    post(f"/consumer-groups/{t}/topics/{t}/batches", dict(jobs=[dict(value="a"), dict(value="b")]))
    sh(f"drmq-recv {t} -g {t} -n 1 --exec cat")
    return lambda: sh(f"drmq-recv drmq-steps.{t} -e", (0, 7)) and until(lambda: counts() == [("running", 1, 1)])


@kind
def dead_letters(t: str) -> Probe:
    sh(f"drmq-send {t} deleted left; drmq-recv {t} -g {t} -n 2 --exec 'exit 100'", (1, 7))
    prints(f"drmqctl dlq show {t} {t}", "left")
    sh(f"drmqctl topics alter dlq.{t}.{t} --local-retention 1d; drmqctl dlq delete {t} {t} 0")
    return fields(f"dlq show {t} {t}", "value", "[['left']]")


@kind
def queues(t: str) -> Probe:
    queue = post("/", dict(QueueName=f"{t}-sqs", Attributes=dict(VisibilityTimeout="77")), "CreateQueue")
    return same(lambda: post("/", dict(queue, AttributeNames=["VisibilityTimeout"]), "GetQueueAttributes"), "77")


@kind
def schedules(t: str) -> Probe:
    sh(f"drmqctl schedules add {t} {t} --every 30d --no-overlap; drmqctl schedules run {t}")
    return fields(f"schedules list {t}", "name next fired no_overlap unfinished_job", t, "0:0")


def mirror_late(t: str, option: str) -> None:
    """Copies a message from another cluster, once it is old enough to need its original time."""
    target = os.environ["DRMQ_BROKERS"]
    with node("origin") as origin:
        sh(f"drmq-send {t} a")
        let_time_pass(1.1, "the message must be older than its copy")
        sh(f"drmq-mirror --from drmq://{origin} -b {target} --topics {t} --groups '!*' {option}")


@kind
def mirrors(t: str) -> Probe:
    mirror_late(f"{t}-copy", "-e")
    return fields(f"topics describe {t}-copy", "mirror_source mirror_state", "mirroring")


@kind
def source_times(t: str) -> Probe:
    mirror_late(f"{t}-copy", "--promote")
    sh(f"drmqctl topics alter {t}-copy --local-retention 1d")
    return same(lambda: ctl(f"topics describe {t}-copy")[0]["partitions"][0]["last_append"], "Z")


@kind
def users(t: str) -> Probe:
    sh("drmqctl acl add ann deny read --topic hidden")
    sh(f"drmqctl users add ann --no-password; drmqctl acl allow ann read --topic {t}")
    sh(f"drmqctl acl allow ann write --transactional-id bank; drmqctl tokens create ann --read {t} --label report")
    sh("drmqctl quota set ann --connections 123; drmqctl keys create ann --label sdk")
    return prints("for noun in users acl tokens keys quota; do drmqctl $noun list; done",
                  "bank", "report", "sdk", "123")


@kind
def cluster_settings(t: str) -> Probe:
    sh("drmqctl config set limits.dedup_ids 500")
    return fields("config show limits.dedup_ids", "value", "500")


@kind
def placement(t: str) -> Probe:
    sh(f"drmqctl topics create {t}-placed --replicas 1 --rack-aware")

    def probe() -> bool:
        """A shard that has kept its class takes the next such topic too."""
        other = f"{t}-{time.monotonic_ns()}"
        sh(f"drmqctl topics create {other} --replicas 1 --rack-aware")
        return shards_of(f"{t}-placed")[0] in shards_of(other)
    return lambda: any(probe() for _ in range(6))  # after a move, the empty parent gets the first ones


def shards_of(t: str) -> list[int]:
    return [p["shard"] for p in ctl(f"topics describe {t}")[0]["partitions"]]


def split(shard: int, *topics: str) -> None:
    """Moves the topics' partitions on the shard to a new one, and waits for the end of the split."""
    child = ctl(f"shards split {shard} {' '.join(topics)}")[0]["shard"]
    until(lambda: any(f"and {child} is complete" in p.read_text() for p in Path().glob("*.log")
                      if p.stem == Path(os.environ["DRMQ_BROKERS"]).stem))


def move_all() -> None:
    shards: dict[int, set[str]] = {}
    for row in ctl("topics list"):
        for shard in shards_of(row["topic"]):
            shards.setdefault(shard, set()).add(row["topic"])
    for shard, topics in shards.items():
        split(shard, *topics)


@kind
def ties(t: str) -> Probe:
    sh(f"drmqctl topics create {t}-twin --with {t} --local-retention 1d; drmq-send {t} a; drmq-send {t}-twin b")

    def probe() -> bool:
        split(shards_of(t)[0], t)
        return shards_of(t) == shards_of(f"{t}-twin")
    return probe


@kind
def balancing(t: str) -> Probe:
    sh("drmqctl balance pause")
    return lambda: "paused" in sh("drmqctl balance")


@kind
def outbox_reports(t: str) -> Probe:
    post("/outbox/report", {"database": t})
    return lambda: f'database="{t}"' in sh("drmqctl metrics")


@kind
def cluster_identity(t: str) -> Probe:
    return prints("drmqctl status --json | jq .cluster_id", '"')


@kind
def clock_lead(t: str) -> Probe:
    def probe() -> bool:
        sh("drmq-send timed new")
        return int(ctl("topics describe timed")[0]["partitions"][0]["last_append"][:4]) > time.gmtime().tm_year + 1
    return probe


def sections_of(checkpoint: bytes) -> set[int]:
    """The tagged sections end the body, so this finds the first place from which they can be parsed."""
    body = checkpoint[64:64 + int.from_bytes(checkpoint[48:56], "little")]

    def number() -> int:
        byte = stream.read(1)[0]
        return byte if byte < 128 else byte - 128 + (number() << 7)
    stream = io.BytesIO(body)
    for start in range(len(body) if body[0] >= 7 else 0):
        stream.seek(start)
        tags = []
        with contextlib.suppress(IndexError, OverflowError):
            for _ in range(number()):
                tags.append(number())
                stream.seek(number(), io.SEEK_CUR)
            if stream.tell() == len(body) and tags == sorted(set(tags)) and max(tags, default=256) < 256:
                return set(tags)
    return set()


def check_cluster(name: str, rows: dict[str, list[str]]) -> Iterator[str]:
    """Fills a cluster, copies it in every way, and yields the cells that are wrong."""
    os.mkdir(f"{name}-objects")
    url = f"file://{Path.cwd()}/{name}-objects"
    with node(name, f"cold.url={url}") as source:
        sh(f"drmqctl shards add; drmqctl topics create {' '.join(rows)} --local-retention 1d")
        probes = {k: KINDS[k](k) for k in rows}
        sh("drmqctl cold flush --wait")
        for k in rows:
            until(probes[k], complaint=lambda: f"{k}: not in the source")
        sh(f"drmq-snapshot create --to {name}.tar.zst --bucket {url}")
        with node(f"{name}-standby"):
            sh(f"drmq-mirror --from drmq://{source} --topics '*' --groups '*' --accept-gaps --promote", (0, 7))
    used = set().union(*(sections_of(p.read_bytes()) for p in Path(name).rglob("checkpoint-*")))
    used |= {62, 66}  # these exist only while partitions move
    used |= {87, 88}  # these need an hour, or over a thousand ranges; see the fixture old-queue
    used |= {110, 111}  # these exist only while a step is held or a group waits for room; see the fixture step-marks
    used |= {140}  # this exists only while a flush is unfinished; see the fixture cold-flush
    yield from (f"{k}: section {tag} is not used" for k in rows for tag in rows[k][5].split() if int(tag) not in used)

    sh(f"drmq-snapshot restore {name}.tar.zst --bucket {url} --data-dir {name}-backup")
    sh(f"drmq-snapshot restore --from-bucket {url} --data-dir {name}-bucket",
       (0,) if name == "forgetful" else (7,))  # the others have local messages, which the bucket lacks
    sh(f"drmqctl log salvage {name} --to {name}-salvage")
    sh(f"drmqctl log verify {name}-salvage", (0, 7))
    sh(f"cp -a {name} {name}-move")
    for column, copy in enumerate(COPIES):
        with node(f"{name}-{copy}", *([f"cold.url={url}"] if copy != "standby" else [])):
            if copy == "move":
                move_all()
            for k, cells in rows.items():
                with contextlib.redirect_stdout(io.StringIO()) as details:
                    found = "yes" if probes[k]() else "no"
                if found != cells[column]:
                    yield f"{k} in the {copy}: {found}, but the table says {cells[column]}. {details.getvalue()}"


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("timed out"))
    lines = [line.split("|") for line in (ROOT / "docs/kept-state.md").read_text().splitlines() if line[:1] == "|"]
    rows = {c[1].strip().lower().replace(" ", "_"): [cell.strip() for cell in c[3:9]] for c in lines[2:]}
    assert rows.keys() == KINDS.keys(), f"without a row or a function: {rows.keys() ^ KINDS.keys()}"
    tags = set(re.findall(r"^ +\{ (\d+),", (ROOT / "lib/state/sections.c").read_text(), re.M))
    listed = {tag for cells in rows.values() for tag in cells[5].split()}
    assert tags == listed, f"sections that are not in both sections.c and the table: {tags ^ listed}"

    # A log that is ahead, or a short window of ids, would change other kinds, so each has a cluster of its own.
    sh(f"tar -xzf '{ROOT}/tests/golden/clock/stopped.tar.gz'; mv data ahead")
    wrong = [*check_cluster("ahead", {"clock_lead": rows.pop("clock_lead")}),
             *check_cluster("forgetful", {"forgotten_job_ids": rows.pop("forgotten_job_ids")}),
             *check_cluster("all", rows)]
    assert not wrong, "\n".join(wrong)
