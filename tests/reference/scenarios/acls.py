# SPDX-License-Identifier: Apache-2.0
"""Random ACL changes. Each is followed by a listing, and by requests of a user who stays connected."""
from common import batch, commit, fetch, metadata, produce
from scenarios.administration import credential, log_in
from session import Session

TOPIC, GROUP, CLUSTER, TRANSACTION = 2, 3, 4, 5
ANY, LITERAL, PREFIXED = 1, 3, 4
ALL, READ = 2, 3
DENY, ALLOW = 2, 3
EVERYTHING = dict(ResourceTypeFilter=ANY, ResourceNameFilter=None, PatternTypeFilter=ANY, PrincipalFilter=None,
                  HostFilter=None, Operation=ANY, PermissionType=ANY)


def random_acl(s: Session) -> dict:
    pick = s.random.choice
    kind = pick([TOPIC] * 5 + [GROUP, CLUSTER, TRANSACTION] * 2 + [6, 7])
    name, pattern = ("kafka-cluster", LITERAL) if kind == CLUSTER else pick([
        ("*", LITERAL), (s.name("ab"), LITERAL), (s.name("a"), PREFIXED), (s.name("ab"), PREFIXED),
        (pick(["*", s.name("a*"), s.name("abc")]), pick([LITERAL, PREFIXED]))])
    return dict(ResourceType=kind, ResourceName=name, ResourcePatternType=pattern,
                Principal=pick(["User:" + s.name("u"), "User:*"] * 4 + ["User:CN=x,O=y", "Group:" + s.name("u")]),
                Host=pick(["*", "*", "*", "127.0.0.1", "127.0.0.2"]), Operation=pick([ALL, *range(2, 16)]),
                PermissionType=pick([ALLOW, ALLOW, DENY]))


def random_filter(s: Session) -> dict:
    exact = dict(zip(EVERYTHING, random_acl(s).values())) | dict(PatternTypeFilter=s.random.choice([2, 2, 3, 4]))
    return EVERYTHING | dict(s.random.sample(list(exact.items()), s.random.randint(1, 2)))


def try_requests(s: Session, name: str) -> None:
    def error(api: str, version: int, rows: str = "", **values: object) -> None:
        response = s.call(api, None, version=version, via="sasl", **values)
        s.transcript[f"{api} (decision {len(s.transcript)})"] = (response[rows][0] if rows else response)["ErrorCode"]

    metadata(s, "decision", name, via="sasl", version=10, IncludeTopicAuthorizedOperations=True,
             IncludeClusterAuthorizedOperations=True)
    produce(s, "decision", name, batch([b"x"]), via="sasl", version=9)
    fetch(s, "decision", name, 0, via="sasl", version=6)
    commit(s, "decision", name, name, 0, via="sasl", version=8)
    s.call("DescribeGroups", "decision", via="sasl", version=5, Groups=[name], IncludeAuthorizedOperations=True)
    s.call("DeleteRecords", "decision", via="sasl", TimeoutMs=30000, Topics=[
        dict(Name=name, Partitions=[dict(PartitionIndex=0, Offset=0)])])
    resource = [dict(ResourceType=TOPIC, ResourceName=name)]
    error("DescribeConfigs", 4, "Results", Resources=resource)
    error("AlterConfigs", 2, "Responses", Resources=resource)
    error("CreateTopics", 7, "Topics", validateOnly=True, Topics=[
        dict(Name=name + "c", NumPartitions=1, ReplicationFactor=-1)])
    error("DeleteGroups", 2, "Results", GroupsNames=[name + "c"])
    error("InitProducerId", 2, TransactionalId=name, TransactionTimeoutMs=1000)
    error("DescribeAcls", 3, **EVERYTHING)
    error("DescribeClientQuotas", 1)


def compare_acl_sequences(s: Session) -> None:
    name = s.topic("ab")
    s.call("FindCoordinator", None, version=4, KeyType=1, CoordinatorKeys=[name])
    s.call("DeleteAcls", None, Filters=[EVERYTHING])
    s.call("AlterUserScramCredentials", None, Upsertions=[credential(s, "u")])
    log_in(s, None, "sasl", "u")
    try:
        s.call("CreateAcls", "narrow", Creations=[
            dict(ResourceType=TOPIC, ResourceName=name, Principal="User:" + s.name("u"), Host="*", Operation=operation,
                 PermissionType=ALLOW) for operation in (ALL, READ)])
        s.call("DeleteAcls", "narrow", Filters=[EVERYTHING | dict(Operation=ALL)])
        for _ in range(12):
            try_requests(s, name)
            s.call("CreateAcls", "random", Creations=[random_acl(s) for _ in range(8)])
            s.call("DeleteAcls", "random", Filters=[random_filter(s)])
            s.call("DescribeAcls", "random", **random_filter(s))
    finally:
        s.call("DeleteAcls", "the rest", Filters=[EVERYTHING])
