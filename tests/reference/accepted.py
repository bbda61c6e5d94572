# SPDX-License-Identifier: Apache-2.0
"""The accepted differences from Kafka: for each subject of the table in docs/kafka.md, the lines that it explains.
A subject without patterns cannot be seen in the responses of one node."""
import re


def value(api, case, field, kafka, drmq):
    """All arguments are regular expressions. The field is the end of its path."""
    return rf"^({api}) v\d+ \(({case})( #\d+)?\) .*({field}): ({kafka}) in Kafka, ({drmq}) in DRMQ$"


def error(api, case, kafka, drmq):
    return value(api, case, r"\.ErrorCode", kafka, drmq)


def config(name, kafka, drmq, field="Value"):
    return value("DescribeConfigs|CreateTopics", "defaults|group defaults|some|valid",
                 re.escape(f"Configs[{name}].{field}"), repr(kafka), repr(drmq))


def missing(api, case, field):
    return value(api, case, field, "present", "absent")


ANY, NUMBER = ".*", r"\d+"
ALTER = "AlterConfigs|IncrementalAlterConfigs"

ACCEPTED = {
    "Transactions": [
        value("ApiVersions", "all", r"ApiKeys\[(22|24)\]\.MaxVersion|Features\[transaction\.version\]\.\w+",
              NUMBER, NUMBER),
        missing("Fetch", "aborted, level 1", r"Records\[4\]|AbortedTransactions\[4\]"),
        missing("Fetch", "marker in an old version", r"Records\[3\]"),
    ],
    "Connections of a transaction": [value("AddPartitionsToTxn", "own connection", "PartitionErrorCode", 0, 15)],
    "Pending offsets": [error("OffsetFetch", "overridden", 88, 0)],
    "Producers of a partition": [
        value("DescribeProducers", ANY, "CoordinatorEpoch", 0, -1),
        value("DescribeProducers", "ended", "ProducerEpoch|LastSequence", "2|-1", "1|0"),
        value("DescribeTransactions", "after a marker", r"TransactionState|ProducerEpoch|Topics\[t\]", ANY, ANY),
        error("WriteTxnMarkers", "commit", 0, 42),
    ],
    "Other APIs": [
        missing("ApiVersions", "all", r"ApiKeys\[(23|3[89]|4[01]|57|64|8[013-9]|9[34])\]"),
        value("ApiVersions", "all", r"ApiKeys\[(1|2|18|35)\]\.MaxVersion", NUMBER, NUMBER),
        missing("ApiVersions", "all", r"Features\[(eligible\.leader\.replicas|kraft|metadata|streams)\.version\]"),
        value("ApiVersions", "all", r"Features\[drmq\.feature\.level\]", "absent", "present"),
        value("ApiVersions", "all", r"Features\[(group|share)\.version\]\.\w+|FinalizedFeaturesEpoch", NUMBER, NUMBER),
    ],
    "Old and lax clients": [
        value("ApiVersions", "all", r"ApiKeys\[\d+\]\.MinVersion", "[12]", 0),
        error("ApiVersions", "bad software name", 42, 0),
        error("InitProducerId", "empty transactional id", 42, 0),
        error("ListOffsets", "highest time in an old version", 35, 0),
        error("Produce", "zstd in an old version", 76, 0),
        error(ALTER, "null|twice", 42, 0),
    ],
    "Errors": [
        error("OffsetCommit", "member of no group", "22|69", 25),
        error("ConsumerGroupHeartbeat", "no group", 69, 25),
        error("DescribeConfigs", "bad name", 17, 3),
        error("ShareAcknowledge", "overlapping", 121, 42),
        error("ShareAcknowledge", "past the end", 42, 121),
        error("CreateAcls", "pattern type MATCH|operation ANY", -1, 42),
        error(ALTER, "unknown operation", -1, 40),
        error("Produce", "unknown codec", -1, 76),
        error("Produce", "not gzip", -1, 87),
        error("Produce", "no transactional id", 53, 87),
        value("ShareGroupDescribe", "no group", "Epoch", 0, 1),
        value("Produce", "too (old|new), codec .|gap|new epoch, not from 0|old epoch|negative sequence|control batch|"
              "old duplicate|count (0|too low|too high)|wrong last offset|first offset not 0|no key in a .*|"
              "compressed count too high",
              "LogStartOffset", 0, -1),
        value("DeleteTopics", "twice", "TopicId", "'0+'", "'id of t'"),
        missing("DescribeUserScramCredentials|ElectLeaders", "denied", r"Results\[\w*\]"),
    ],
    "`acks`": [],
    "Message formats": [error("Produce", "format 1", 87, 43)],
    "Message size": [
        error("Produce", "2 MB", 10, 0),
        config("max.message.bytes", "1048588", "16777216"),
        config("message.max.bytes", "1048588", "16777216"),
    ],
    "Validation": [
        error("Produce", "far in the future", 32, 0),
        config("message.timestamp.after.max.ms", "3600000", str(2**63 - 1)),
    ],
    "Idempotence": [
        error("Produce", "unknown producer, not from 0", 0, 45),
        value("Produce", "(recent )?duplicate", "LogAppendTimeMs", NUMBER, -1),
    ],
    "Retention": [
        config("retention.ms", "604800000", "-1"),
        missing("DescribeConfigs", "some", r"Configs\[offsets\.retention\.minutes\]"),
        error("DeleteRecords", "compacted", 44, 0),
    ],
    "Fetches": [
        value("Fetch", "new session", "SessionId", True, False),
        missing("Fetch", "partition limit 600", r"Records\[[23]\]"),
    ],
    "Delayed and expired messages": [],
    "Search by time": [],
    "Creating topics": [
        error("Metadata", "automatic creation", 3, 0),
        error("CreateTopics", "dot and underscore collide", 17, 0),
    ],
    "Replicas": [],
    "Leader epochs": [
        value("Metadata|DescribeTopicPartitions|ListOffsets|DescribeShareGroupOffsets", ANY, r"\]\.LeaderEpoch", 0, -1),
        value("ShareFetch|ShareAcknowledge", ANY, r"CurrentLeader\.Leader(Id|Epoch)", 0, -1),
    ],
    "Reading from followers": [],
    "Configs": [
        error(ALTER, r"min\.insync\.replicas=2|unclean\.leader\.election\.enable=true|delete no\.such\.config", 0, 40),
        error(ALTER, r"delete\.retention\.ms=-1", 40, 0),
        error(ALTER, "broker", 0, 42),
        config("message.max.bytes", False, True, "ReadOnly"),
        config("min.insync.replicas", 3, 5, "ConfigSource"),
        missing("DescribeConfigs", "synonyms", r"Synonyms\[log\.cleanup\.policy\]"),
        missing("DescribeConfigs", "group defaults", r"Configs\[(streams\..*|errors\.deadletterqueue\..*|"
                r"\w+\.assignor\.offload\.enable|share\.partition\.max\.record\.locks)\]"),
        # brokers.py sets these for Kafka.
        value("DescribeConfigs", "group defaults", r"\.assignment\.interval\.ms\]\.ConfigSource", 4, 5),
    ],
    "Group names": [
        error("OffsetCommit", "empty group name", 0, 24),
        error("ShareGroupHeartbeat", "empty name", 42, 24),
    ],
    "Empty groups": [],
    "Group epochs": [
        value("JoinGroup", ANY, "GenerationId", r"[1-9]\d*", r"[1-9]\d*"),
        value("(Consumer|Share)Group(Heartbeat|Describe)", ANY, "(Member|Group|Assignment)Epoch",
              r"[1-9]\d*", r"[1-9]\d*"),
    ],
    "Heartbeats": [
        value("ConsumerGroupHeartbeat", ANY, "HeartbeatIntervalMs", 5000, "200|2000"),
        value("ShareGroupHeartbeat", ANY, "HeartbeatIntervalMs", 5000, 3000),
        config("consumer.heartbeat.interval.ms", "5000", "2000"),
        config("share.heartbeat.interval.ms", "5000", "3000"),
    ],
    "Group protocols": [
        value("Sequence", "invalid name", "Subscribed", r"\[' b'\]", r"\[\]"),
        error("JoinGroup", "classic member", 0, 23),
        value("DescribeGroups|ListGroups", "only offsets", "ProtocolType", "''", "'consumer'"),
        error("DescribeGroups", "KIP-848", 69, 0),
        value("DescribeGroups", "KIP-848", r"GroupState|Protocol(Type|Data)|Members\[member 1\]",
              "'Dead'|''|absent", "'Stable'|'consumer'|'range'|present"),
    ],
    "Offsets of KIP-848 members": [
        error("OffsetCommit", "a topic that it does not own", 0, 113),
        error("OffsetFetch", "future epoch|unknown member", "113|25", 0),
    ],
    "Share groups": [
        config("share.auto.offset.reset", "latest", "earliest"),
        config("share.isolation.level", "read_uncommitted", "read_committed"),
        error("ShareFetch|ShareAcknowledge", "another user", 0, 122),
        error("ShareGroupHeartbeat", "no group", 69, 0),
        value("ShareGroupHeartbeat", "stable", r"\.Assignment", None, "present"),
        value("ShareGroupDescribe", "stable", "ClientHost", r"'/127\.0\.0\.1'", "''"),
        value("ShareFetch", "close", r"Responses\[id of t\]", "absent", "present"),
    ],
    "Quotas": [
        error("AlterClientQuotas", "no equivalent: .*", 0, 42),
    ],
}
