# SPDX-License-Identifier: Apache-2.0
"""The cases of settings.bats. They read the tables from the OpenAPI document, so they also cover a new setting."""
import ctypes
import errno
import json
import os
import struct
import subprocess
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from confluent_kafka.admin import AdminClient, ConfigResource
from share_admin import Admin

Row = dict[str, Any]
STANDBY = ("-b", os.environ["STANDBY"])
KAFKA_WORDS = {"append": "LogAppendTime"}
KAFKA_NEEDS = {"local.retention.ms": {"remote.storage.enable": "true"}}

kafka = AdminClient({"bootstrap.servers": os.environ["KAFKA"]})
library = ctypes.CDLL(os.environ["DRMQ_BUILD"] + "/lib/libdrmq.so")
client = ctypes.c_void_p()
assert library.drmq_client_new(os.environ["DRMQ_BROKERS"].encode(), ctypes.byref(client)) == 0


def run(*command: str, status: int = 0) -> str:
    result = subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=60)
    assert result.returncode == status, (command, result.returncode)
    return result.stdout


def http(method: str, path: str, body: Row | None = None, status: int = 200, **headers: str) -> Any:
    connection = HTTPConnection(os.environ["url"].removeprefix("http://"), timeout=60)
    connection.request(method, path, body and json.dumps(body), headers)
    response = connection.getresponse()
    text = response.read()
    assert response.status == status, (method, path, body, text)
    return json.loads(text or "null")


def sqs(action: str, topic: str, **body: Any) -> Any:
    headers = {"X-Amz-Target": f"AmazonSQS.{action}", "Content-Type": "application/x-amz-json-1.0"}
    queue_url = f"{os.environ['url']}/000000000000/{topic}"
    body |= {"QueueName": topic} if action == "CreateQueue" else {"QueueUrl": queue_url}
    return http("POST", "/", body, 200, **headers)


def table(schema: str, released: int) -> list[Row]:
    properties = http("GET", "/openapi.json")["components"]["schemas"][schema]["properties"]
    rows = [dict(p, **p["x-setting"], json=name) for name, p in properties.items() if "x-setting" in p]
    for s in rows:
        if "anyOf" in s:
            s["type"] = [alternative["type"] for alternative in s["anyOf"]]
    assert sorted(s["key"] for s in rows) == list(range(max(len(rows), released)))
    return rows


def text_of(s: Row, value: Any) -> str:
    if isinstance(value, bool):
        return "on" if value else "off"
    return f"{value}ms" if s.get("unit") == "ms" else str(value)


def mirror(topics: str) -> None:
    source = "drmq://" + os.environ["DRMQ_BROKERS"]
    run("drmq-mirror", *STANDBY, "--from", source, "--topics", topics, "--groups", "g-*", "-e")


def describe(noun: str, name: str, *options: str) -> Any:
    return json.loads(run("drmqctl", noun, "describe", name, "--json", *options))


def alter_topic(topic: str, s: Row, value: int) -> int:
    return library.drmq_topic_alter(client, topic.encode(), 0, struct.pack("IQ", s["key"], value), ctypes.c_size_t(1))


def write_topic(way: str, topic: str, s: Row, value: Any) -> None:
    if way == "option":
        run("drmqctl", "topics", "alter", topic, "--" + s["option"], text_of(s, value))
    elif way == "json":
        http("PATCH", f"/topics/{topic}/settings", {s["json"]: value}, 204)
    elif way == "key":
        assert alter_topic(topic, s, s["enum"].index(value) if "enum" in s else value) == 0
    elif way == "sqs":
        sqs("SetQueueAttributes", topic, Attributes={s["sqs"]: str(value // 1000)})
    else:
        resource = ConfigResource("topic", topic, {
            "cleanup.policy": "compact" if s["compacted"] else "delete",
            s["kafka"]: KAFKA_WORDS.get(value, str(value)), **KAFKA_NEEDS.get(s["kafka"], {})})
        kafka.alter_configs([resource])[resource].result(60)


def check_topic(topic: str, s: Row, value: Any) -> None:
    shown = describe("topics", topic)
    assert shown[s["json"]] == value and s["option"] + "=" in shown["policy"], shown
    assert http("GET", f"/topics/{topic}/usage")[s["json"]] == value
    resource = ConfigResource("topic", topic)
    configs = kafka.describe_configs([resource])[resource].result(60)
    assert configs[s["kafka"]].value == KAFKA_WORDS.get(value, str(value))
    if "sqs" in s:
        attributes = sqs("GetQueueAttributes", topic, AttributeNames=[s["sqs"]])["Attributes"]
        assert attributes == {s["sqs"]: str(value // 1000)}


def topics() -> None:
    rows = table("TopicSettings", released=11)
    for s in rows:
        topic, option = f"t-{s['option']}", "--" + s["option"]
        unset, value = s.get("enum", (None, 120000))[:2]
        if "sqs" in s:
            sqs("CreateQueue", topic)
        else:
            run("drmqctl", "topics", "create", topic, "--cleanup", "compact" if s["compacted"] else "delete")
        for way in filter(s.__contains__, ("option", "json", "key", "kafka", "sqs")):
            print(option, "by", way)
            if way == "json":
                write_topic(way, topic, s, None)
            else:
                run("drmqctl", "topics", "alter", topic, option, "default")
            assert http("GET", f"/topics/{topic}/usage")[s["json"]] == unset
            write_topic(way, topic, s, value)
            check_topic(topic, s, value)

        excess = len(s["enum"]) - 1 if "enum" in s else s.get("maximum", 2**63 - 1) + 1
        run("drmqctl", "topics", "alter", topic, option, text_of(s, excess), status=2)
        http("PATCH", f"/topics/{topic}/settings", {s["json"]: excess}, 400)
        assert alter_topic(topic, s, excess) == -errno.EINVAL
        check_topic(topic, s, value)
        run("drmqctl", "topics", "create", "forever" + topic, option, "forever", status=0 if s["forever"] else 2)
        http("POST", f"/topics/least{topic}", {s["json"]: s.get("minimum", value)}, 400 if s["compacted"] else 201)

    mirror("t-*")
    for s in rows:
        source, copy = (describe("topics", f"t-{s['option']}", *where)[s["json"]] for where in ((), STANDBY))
        assert (source == copy) == s["mirrored"], (s, source, copy)


def check_worker(group: str, s: Row, value: Any, file: str) -> None:
    """A worker stores a limit. Any other setting shows in the warning that it has been overridden."""
    option, text = s["option"], text_of(s, value)
    is_of_queue = option in ("rate", "concurrency")
    path = f"/consumer-groups/{group}{'/topics/jobs' if is_of_queue else ''}/settings"
    Path(file).write_text(f"topic=jobs\ngroup={group}\ncommand=true\n{option.replace('-', '_')}={text}\n")
    for arguments in ("jobs", "-g", group, "--" + option, text), ("--config", file):
        if "string" in s["type"]:
            run("drmqctl", "groups", "alter", group, "--" + option, "default")
        if is_of_queue:
            run("drmqctl", "groups", "alter", group, "--queue", "jobs", "--" + option, "default")
        output = subprocess.check_output(["drmq-recv", "-e", *arguments], stderr=subprocess.STDOUT, text=True)
        if "string" in s["type"]:
            assert http("GET", path)[s["json"]] == value
        else:
            assert f"--{option} has no effect" in output, output


def groups(file: str) -> None:
    rows = table("GroupSettings", released=7)
    run("drmq-send", "jobs", "one")
    for s in rows:
        group, field, option = f"g-{s['option']}", s["json"], "--" + s["option"]
        path = f"/consumer-groups/{group}/settings"
        low, high = (False, True) if "boolean" in s["type"] else (
            s.get("minimum", "1/d"), s.get("maximum", "10000000/s"))
        print(option)
        run("drmq-recv", "jobs", "-g", group, "-e")  # so that a shard logs and replays the values
        if "kafka" in s:
            assert Admin().configure(group, {s["kafka"]: str(low + 1)}) == 0
            assert http("GET", path)[field] == low + 1
            assert Admin().configure(group, {s["kafka"]: None}) == 0

        for value in low, high:
            assert http("PATCH", path, {field: value})[field] == value
            shown = describe("groups", group)["settings"]
            assert [row["setting"] for row in shown] == [s["option"]]
            assert http("PATCH", path, {field: None})[field] is None
            run("drmqctl", "groups", "alter", group, f"{option}={shown[0]['value']}")
            assert http("GET", path)[field] == value

        for value in (low - 1, high + 1) if "minimum" in s else ():
            run("drmqctl", "groups", "alter", group, option, text_of(s, value), status=2)
            http("PATCH", path, {field: value}, 400)
            if 0 < value < 2**32 - 1:  # neither "not set" nor "off"
                setting = struct.pack("4I", s["key"], value, value if "second" in s else 0, 0)
                assert library.drmq_group_alter(client, group.encode(), 1, setting, ctypes.c_size_t(1)) == -errno.EINVAL
        if "boolean" not in s["type"]:
            check_worker(group, s, low, file)
            http("PATCH", path, {field: low})  # for the mirror, since the worker may have set only its queue's

    mirror("jobs")
    for s in rows:
        source, copy = (describe("groups", f"g-{s['option']}", *where)["settings"] for where in ((), STANDBY))
        assert source and source == copy, (source, copy)
