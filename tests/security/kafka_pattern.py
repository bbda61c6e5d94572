# SPDX-License-Identifier: Apache-2.0
"""A KIP-848 consumer that logs in with the certificate and key in its arguments, and subscribes to all topics."""
import os
import socket
import ssl
import sys

from group_protocol import Consumer, ctl, targets

context = ssl.create_default_context(cafile=os.environ["CA"])
context.load_cert_chain(*sys.argv[1:])
connect = socket.create_connection
socket.create_connection = lambda to, timeout: context.wrap_socket(connect(to, timeout), server_hostname=to[0])


def topics():
    assert c.beat() == 0
    return {name for name in targets(c)[1][0] if not name.startswith(("orders", "prices"))}


ctl("acl", "allow", "billing", "read", "--group", "pattern")
ctl("topics", "create", "reports")
c = Consumer("pattern", "a", topics=None, regex=".*")
assert c.error == 0 and topics() == set() and c.assigned
assert c.ask("consumers", groups=["pattern"], operations=True).groups[0].operations == 1 << 3 | 1 << 8 | 1 << 10
ctl("acl", "allow", "billing", "read", "--topic", "reports")
assert topics() == {"reports"}
ctl("acl", "revoke", "billing", "read", "--topic", "reports")
assert c.is_closed()
super(Consumer, c).__init__()
assert topics() == set() and c.beat(topics=["secrets"]) == 29
assert c.beat(epoch=-1) == 0
ctl("acl", "revoke", "billing", "read", "--group", "pattern")
