# SPDX-License-Identifier: Apache-2.0
"""One run of a scenario against one broker. It records the responses in a form that can be compared."""
import collections
import random
import re
import time

from kafka.record import MemoryRecords

from brokers import until
from protocol import NO_ID, Connection

# These go through Kafka's controller, and its broker learns of the result later.
CHANGES_METADATA = re.compile(r"Metadata|(Create|Delete)(Topics|Partitions|Acls)|.*Alter(Configs|User.*|Client.*)")
# Each broker chooses these ids. A topic's is replaced by its name, and a member's by the order of first appearance.
IDS = {"TopicId", "MemberId", "Leader"}
# Only the presence of these is compared.
OPAQUE = {"ClusterId", "ProducerId", "SessionId", "Port", "AuthBytes", "ReplicaDirectoryId", "LogDir", "TotalBytes",
          "UsableBytes", "PartitionSize"}
# The first of these that an element has names it in its list, whose order is then not compared.
KEYS = ["ApiKey", "Name", "TopicName", "Topic", "ResourceName", "GroupId", "Key", "User", "Index", "PartitionIndex",
        "Partition", "PartitionId", "TopicId", "MemberId", "Offset", "FirstOffset", "Mechanism", "TransactionalId"]


def records(data):
    batches, found = MemoryRecords(data or b""), []
    while batches.has_next():
        found += [dict(Offset=r.offset, RecordKey=r.key, Value=r.value, Headers=repr(r.headers), Timestamp=r.timestamp,
                       TimestampType=r.timestamp_type) for r in batches.next_batch()]
    return found


class Session:
    until = staticmethod(until)

    def __init__(self, broker, versions, name, seed):
        self.broker, self.versions, self.seed = broker, versions, seed
        self.prefix = f"{name}{seed}-"
        self.random = random.Random(self.prefix)
        self.connections, self.ids, self.topic_ids = {}, {}, {}
        self.transcript, self.apis, self.counts = {}, set(), collections.Counter()

    def close(self):
        for connection in self.connections.values():
            connection.close()

    def name(self, name):
        """A name for a topic, group or user that no other session uses."""
        return self.prefix + name

    def topic(self, name, partitions=1, **configs):
        """Creates a topic. Underscores in the names of configs stand for dots."""
        result = self.call("CreateTopics", None, version=7, Topics=[dict(
            Name=self.name(name), NumPartitions=partitions, ReplicationFactor=-1,
            Configs=[dict(Name=k.replace("_", "."), Value=str(v)) for k, v in configs.items()])])["Topics"][0]
        assert result["ErrorCode"] == 0, result
        return self.name(name)

    def id(self, topic):
        """The id of the last topic that was created with this name, or else one that no topic has."""
        return self.topic_ids.get(topic, "11" * 16)

    def send(self, api, case, version=None, since=0, before=1000, via="main", **values):
        """Starts a call, and returns the function that ends it. Connections whose names start with "sasl" log in."""
        step = self.counts[api, case] = self.counts[api, case] + 1
        if version is None:
            offered = [v for v in self.versions[api] if since <= v < before]
            assert offered, f"{api} has no common version from {since} to {before - 1}"
            version = random.Random(f"{self.seed} {api} {case} {step}").choice(offered)
        if via not in self.connections:
            self.connections[via] = Connection(self.broker.sasl_port if via.startswith("sasl") else self.broker.port)
        self.connections[via].send(api, version, values)

        def receive():
            response = self.connections[via].receive(api, version)
            if response is None:
                self.connections.pop(via).close()
            elif CHANGES_METADATA.fullmatch(api):
                self.broker.wait_for_metadata()
            if api == "CreateTopics" and response:
                self.topic_ids |= {t["Name"]: t["TopicId"] for t in response["Topics"]
                                   if t.get("TopicId", NO_ID) != NO_ID and not values.get("validateOnly")}
                self.ids |= {id: "id of " + name.removeprefix(self.prefix) for name, id in self.topic_ids.items()}
            if case is not None:
                self.record(api, f"{case} #{step}", version, response)
            return response
        return receive

    def call(self, api, case, **values):
        """Without a version, the seed chooses one that both brokers have. If case is None, nothing is recorded."""
        return self.send(api, case, **values)()

    def call_until(self, condition, api, case, version, **values):
        """Records the first response that meets the condition."""
        def attempt():
            response = self.call(api, None, version=version, **values)
            return condition(response) and response

        response = until(attempt, 30)
        self.record(api, case, version, response)
        return response

    def record(self, api, case, version, response):
        self.apis.add(api)
        self.transcript[f"{api} v{version} ({case})"] = \
            {"Closed": True} if response is None else self.normalize(None, response)

    def normalize(self, name, value):
        if isinstance(value, dict):
            return {k: self.normalize(k, v) for k, v in value.items() if not k.endswith("ErrorMessage")}
        if name == "Records":
            value = records(value)
        if name == "AbortedTransactions":  # null and empty mean the same
            value = value or []
        if isinstance(value, list):
            return self.normalize_list(name, value)
        if name in IDS and value not in (None, "", NO_ID):
            return self.ids.setdefault(value, "some id" if name == "TopicId" else f"member {len(self.ids)}")
        if name in OPAQUE:
            return value != -1 and (bool(value) or name == "ProducerId")
        if type(value) is int and abs(value - time.time() * 1000) < 3_600_000:
            return "now"
        return value.replace(self.prefix, "") if isinstance(value, str) else value

    def normalize_list(self, name, values):
        def key(v):
            return next((v[k] for k in KEYS if v.get(k) not in (None, "")), "")

        def is_foreign(v):
            return name in ("Topics", "Groups", "ConfigResources", "Results", "ReplicaElectionResults") and \
                re.match(r"__\w+$|barrier$|(dlq\.)?[a-z_]+\d+-", str(key(v))) and self.prefix not in key(v)

        if not values or not isinstance(values[0], dict):
            return sorted(self.normalize(None, v) for v in values) or {}
        result = {}
        for v in sorted((self.normalize(None, v) for v in values if not is_foreign(v)), key=repr):
            label = f"[{key(v)}]"
            while label in result:
                label += "'"
            result[label] = v
        return result


def differences(kafka, drmq, path=""):
    """Yields "PATH: KAFKA, not DRMQ" for each value that differs."""
    if isinstance(kafka, dict) and isinstance(drmq, dict):
        if ("Closed" in kafka) != ("Closed" in drmq):
            yield f"{path}: {'closed' if 'Closed' in kafka else 'responded'} in Kafka, " \
                  f"{'closed' if 'Closed' in drmq else 'responded'} in DRMQ"
        elif kafka.get("ErrorCode") != drmq.get("ErrorCode"):  # the other fields follow from it
            yield from differences(kafka.get("ErrorCode"), drmq.get("ErrorCode"), path + ".ErrorCode")
        else:
            for k in kafka | drmq:
                yield from differences(kafka.get(k, ...), drmq.get(k, ...), path + ("." if k[0] != "[" else "") + k)
    elif kafka != drmq:
        yield f"{path}: {show(kafka)} in Kafka, {show(drmq)} in DRMQ"


def show(value):
    return "absent" if value is ... else "present" if value and isinstance(value, dict) else f"{value!r:.80}"
