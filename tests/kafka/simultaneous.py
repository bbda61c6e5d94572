# SPDX-License-Identifier: Apache-2.0
"""The case of simultaneous.bats: two simultaneous changes must have the outcome of one order or the other.

A change is a function of an object's name and a node's address that returns whether it has succeeded. Each row is
run on four objects: in both orders one change after the other, and in both orders while syncs are slow, so that the
second change reads the object before the first is committed."""
import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path

import group_wire
from admin import ADDRESSES, APPEND, DELETE, SET, TOPIC, alter, describe, drmqctl, metadata, new_topic
from group_wire import Connection
from waiting import let_time_pass

GROUP, SYNC_MS = 32, 100
ERROR = ["error:h", "message:S"]
ACL = ["type:b", "name:S", "pattern:b", "principal:S", "host:S", "operation:b", "permission:b"]
group_wire.APIS.update({
    "acl_add": (30, 3, [("all", ACL)], ["throttle:i", ("all", ERROR)]),
    "acl_delete": (31, 3, [("all", ACL)], ["throttle:i", ("all", ERROR + [("matches", ERROR + ACL)])]),
    "quotas": (49, 1, [("all", [("entity", ["type:S", "name:S"]), ("values", ["key:S", "value:d", "remove:b"])]),
                       "validate:b"], ["throttle:i", ("all", ERROR + [("entity", ["type:S", "name:S"])])]),
    "scram": (50, 0, [("users", ["name:S"])],
              ["throttle:i", *ERROR, ("all", ["name:S", *ERROR, ("hashes", ["hash:b", "iterations:i"])])]),
    "scram_set": (51, 0, [("deleted", []), ("all", ["name:S", "hash:b", "iterations:i", "salt:Y", "password:Y"])],
                  ["throttle:i", ("all", ["name:S"] + ERROR)]),
})


def request(method, path, body=None, **headers):
    connection = HTTPConnection(os.environ["url"].removeprefix("http://"), timeout=60)
    connection.request(method, path, body and json.dumps(body), headers)
    response = connection.getresponse()
    assert response.status < 500, response.read()
    return json.loads(response.read() or "{}") if response.status < 300 else None


def ask_sqs(action, name, **body):
    target = ({"QueueName": name} if action == "CreateQueue" else
              {"QueueUrl": f"{os.environ['url']}/000000000000/{name}"})
    return request("POST", "/", body | target,
                   **{"X-Amz-Target": f"AmazonSQS.{action}", "Content-Type": "application/x-amz-json-1.0"})


# ---- The front ends. In a text, @ stands for the object's name. ----

def run(command, text=""):
    return lambda name, node: subprocess.run(
        command.replace("@", name).split() + ["-b", node], input=text.replace("@", name), text=True,
        capture_output=True).returncode == 0


def ctl(arguments):
    return run("drmqctl " + arguments)


def apply(*lines):
    return run("drmqctl apply -", "\n".join(lines) + "\n")


def patch(path, **body):
    return lambda name, _: request("PATCH", path.replace("@", name), body) is not None


def sqs(action, **body):
    return lambda name, _: ask_sqs(action, name, **body) is not None


def config(key, value, operation=SET, kind=TOPIC):
    return lambda name, node: alter(Connection(node), name, (key, operation, value), kind=kind) == 0


def kafka(api, field, make, **more):
    def change(name, node):
        (result,) = getattr(Connection(node).ask(api, **{field: [make(name)]}, **more), field)
        return result.error == 0 and not any(m.error for m in getattr(result, "matches", ()))
    return change


def topic(**configs):
    return kafka("create_topics", "topics", lambda name: new_topic(
        name, 1, configs={key.replace("_", "."): value for key, value in configs.items()}))


def extend(count):
    return kafka("extend", "topics", lambda name: dict(name=name, count=count))


def acl(api, operation):
    return kafka(api, "all", lambda name: dict(type=TOPIC, name=name, pattern=3, principal="User:" + name, host="*",
                                               operation=operation, permission=3))


def quota(key):
    return kafka("quotas", "all", lambda name: dict(entity=[dict(type="user", name=name)],
                                                    values=[dict(key=key, value=4096)]))


def scram(number, size):
    return kafka("scram_set", "all", lambda name: dict(name=name, hash=number, iterations=4096, salt=b"salt",
                                                       password=bytes(size)), deleted=[])


def delete_by_id(name, node):
    Connection(node).ask("delete_topics", topics=[dict(id=first_ids[name])])


def recreate(name, node):
    with ThreadPoolExecutor(1) as pool:
        pool.submit(delete_by_id, name, node)
        return group_wire.until(lambda: ctl("topics create @ --partitions 2")(name, node))


def delete_later(name, node):
    """In a race, this reads the old topic and is queued after the creation of the new one."""
    let_time_pass(SYNC_MS / 2000, "the first change is halfway through its sync")
    delete_by_id(name, node)


def note_id(name, node):
    first_ids[name] = metadata(Connection(node), name).id
    return True


def tags(prefix):
    return sqs("TagQueue", Tags={f"{prefix}{i}": "x" for i in range(30)})


first_ids = {}
ANY, READ, WRITE = 1, 3, 4
WEEK, THROTTLED = topic(retention_ms="604800000"), "leader.replication.throttled.replicas"
COMPACT, SHORTEN = config("cleanup.policy", "compact"), config("retention.ms", "15000")
USER, SCHEDULE = ctl("users add @ --no-password"), ctl("schedules add @ @ --every 1h --value old")
WORKER = "drmq-recv @ -g @ -e "

# The steps that make the object, and the two changes.
ROWS = {
    "compact": ([WEEK], COMPACT, SHORTEN),
    "uncompact": ([topic(cleanup_policy="compact", retention_ms="15000")],
                  config("cleanup.policy", "delete"), config("retention.ms", None, DELETE)),
    "lag": ([WEEK], COMPACT, config("min.compaction.lag.ms", "86400000")),
    "append": ([WEEK], config(THROTTLED, "0:1", APPEND), config(THROTTLED, "0:2", APPEND)),
    "ctl-kafka": ([WEEK], ctl("topics alter @ --cleanup compact --retention default"), SHORTEN),
    "http-kafka": ([ctl("topics create @ --retention 1h")], patch("/topics/@/settings", retention_ms=7200000),
                   config("segment.ms", "1000")),
    "apply": ([ctl("topics create @ --retention 1h")], apply("[topic @]", "retention = 2h"), ctl(
        "topics alter @ --retention 7d")),
    "partitions": ([WEEK], extend(3), extend(3)),
    "delete": ([WEEK, note_id], recreate, delete_later),
    "heartbeat": ([], config("share.heartbeat.interval.ms", "30000", kind=GROUP),
                  config("share.session.timeout.ms", "20000", kind=GROUP)),
    "group": ([], ctl("groups alter @ --tries 8 --rate 5/s"), patch("/consumer-groups/@/settings", concurrency=2)),
    "workers": ([WEEK, run(WORKER + "--rate 2/s --concurrency 9")],
                run(WORKER + "--rate 1/s --concurrency 1"), run(WORKER + "--rate 2/s --concurrency 2")),
    "schedule": ([WEEK, SCHEDULE], ctl("schedules alter @ --every 2h"), ctl("schedules alter @ --value new")),
    "declare": ([WEEK, SCHEDULE], ctl("schedules alter @ --priority 2"),
                apply("[schedule @]", "topic = @", "every = 3h")),
    "quota": ([USER], ctl("quota set @ --produce 1M --consume 1M"), ctl("quota set @ --produce 2M --consume 2M")),
    "http-quota": ([USER], patch("/users/@", requests_per_second=10, connections=10), ctl("users role @ monitor")),
    "http-user": ([USER], patch("/users/@", role="admin", connections=10),
                  patch("/users/@", role="monitor", connections=20)),
    "kafka-quota": ([USER], quota("producer_byte_rate"), quota("consumer_byte_rate")),
    "scram": ([USER], scram(1, 32), scram(2, 64)),
    "acl": ([USER, acl("acl_add", READ)], acl("acl_add", WRITE), acl("acl_delete", ANY)),
    "rule": ([USER, ctl("acl allow @ read --topic @")], acl("acl_delete", ANY), acl("acl_delete", ANY)),
    "tags": ([sqs("CreateQueue")], tags("a"), tags("b")),
    "untag": ([WEEK, sqs("CreateQueue")], tags("a"), sqs("DeleteQueue")),
    "adopt": ([WEEK], sqs("CreateQueue", Attributes={"DelaySeconds": "1"}),
              sqs("CreateQueue", Attributes={"DelaySeconds": "2"})),
    "sqs-kafka": ([sqs("CreateQueue")], sqs("SetQueueAttributes", Attributes={"MessageRetentionPeriod": "600"}),
                  config("retention.bytes", "1000000")),
}


def name_of(row, i):
    """No name is part of another."""
    return f"x_{row}-{i}"


def state(name, export):
    c = Connection()
    attributes = ask_sqs("GetQueueAttributes", name, AttributeNames=["DelaySeconds", "MessageRetentionPeriod"])
    if not attributes and describe(c, name) != 3:
        ask_sqs("CreateQueue", name)  # shows what a deleted queue has left behind
    return json.dumps([
        [section for section in export if name in section], describe(c, name), describe(c, name, GROUP), attributes,
        ask_sqs("ListQueueTags", name), request("GET", f"/consumer-groups/{name}/settings"),
        [vars(x) for x in c.ask("scram", users=[dict(name=name)]).all[0].hashes],
    ], sort_keys=True).replace(name, "@")


def pairs(slow_file):
    results = {}

    def change(name, first, second, is_race):
        changes = ROWS[name[2:-2]][1:]
        with ThreadPoolExecutor(2 if is_race else 1) as pool:
            futures = {first: pool.submit(changes[first], name, ADDRESSES[first])}
            let_time_pass(SYNC_MS / 4000 * is_race, "either change is usually the first in one race")
            futures[second] = pool.submit(changes[second], name, ADDRESSES[second])
        results[name] = [futures[i].result() for i in range(2)]

    def prepare(row):
        for i in range(4):
            assert all(step(name_of(row, i), ADDRESSES[2]) for step in ROWS[row][0]), row
        change(name_of(row, 0), 0, 1, False)
        change(name_of(row, 1), 1, 0, False)
        assert False not in (results[name_of(row, 0)][0], results[name_of(row, 1)][1]), f"{row}: a first change failed"

    for row in ROWS:
        prepare(row)
    Path(slow_file).write_text(str(SYNC_MS))
    for row in ROWS:
        change(name_of(row, 2), 0, 1, True)
        change(name_of(row, 3), 1, 0, True)
    Path(slow_file).unlink()

    export, wrong = drmqctl("export").strip().split("\n\n"), []
    for row in ROWS:
        outcomes = [(results[name_of(row, i)], state(name_of(row, i), export)) for i in range(4)]
        if any(outcome not in outcomes[:2] for outcome in outcomes[2:]):
            print(row, *outcomes, sep="\n")
            wrong.append(row)
    assert not wrong, wrong
    assert "configs-disagree" not in json.dumps(request("GET", "/cluster/status"))
