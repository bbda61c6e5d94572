# SPDX-License-Identifier: Apache-2.0
"""Creates 4,000 ACLs, and deletes them with one filter each. A node rejects filters after a million comparisons."""
from kafka.protocol.admin import CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest
from wire import Connection

TOPIC, LITERAL, READ, DENY = 2, 3, 3, 2
acls = [(TOPIC, "t", LITERAL, "Group:dev", f"10.{i // 250}.{i % 250}.1", READ, DENY) for i in range(4000)]
c = Connection()


def hosts(acl: tuple) -> list[str]:
    return [entry[1] for resource in c.call(DescribeAclsRequest[1](*acl)).resources for entry in resource[3]]


assert {error for error, _ in c.call(CreateAclsRequest[1](acls)).creation_responses} == {0}
assert hosts(acls[77]) == [acls[77][4]]
results = c.call(DeleteAclsRequest[1](acls + acls[:1])).filter_responses
assert [(error, [(m[0], m[6]) for m in matches]) for error, _, matches in results] == [
    (0, [(0, acl[4])]) for acl in acls + acls[:1]]
assert hosts((1, None, 1, "Group:dev", None, 1, 1)) == []
