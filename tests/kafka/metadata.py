# SPDX-License-Identifier: Apache-2.0
"""The cases of metadata.bats that need single requests."""
import re

from kafka.protocol.admin import ApiVersionRequest, ApiVersionResponse
from kafka.protocol.metadata import MetadataRequest

from wire import Connection


def versions():
    c = Connection()
    for request in ApiVersionRequest:
        c.send(request())
        # kafka-python 2.0.2 pairs version 2 of the request with version 1 of the response.
        assert c.receive(ApiVersionResponse[request.API_VERSION], c.correlation).error_code == 0
    c.socket.sendall(c.frame(18, 99, b"from the future"))
    response = c.receive(ApiVersionResponse[0], c.correlation)
    assert response.error_code == 35 and response.api_versions == [(18, 0, 4)], response


def documented(path):
    with open(path) as page:
        rows = re.findall(r"^\| \w+ \| (\d+) \| (\d+)(?:-(\d+))? \|", page.read(), re.MULTILINE)
    listed = sorted((int(key), int(low), int(high or low)) for key, low, high in rows)
    served = Connection().call(ApiVersionRequest[0]()).api_versions
    assert listed == served, set(listed) ^ set(served)


def topic_lists(topic):
    c = Connection()
    for version, request in enumerate(MetadataRequest):
        def errors(topics, create=False):
            response = c.call(request(topics, create) if version >= 4 else request(topics))
            return {t[1]: t[0] for t in response.topics}
        assert errors([topic, "a b", topic]) == {topic: 0, "a b": 17}
        assert (topic in errors([])) == (version == 0)
        assert version == 0 or topic in errors(None)
        assert errors([f"new{version}"]) == {f"new{version}": 3 if version >= 4 else 0}
        assert errors([f"new{version}"], create=True) == {f"new{version}": 0}


def malformed():
    good = Connection()
    for key, version, body in [(3, 1, b"\x7f\xff\xff\xff"), (3, 1, b""), (3, 99, b""), (-5, 0, b""), (71, 0, b"")]:
        bad = Connection()
        bad.socket.sendall(bad.frame(key, version, body))
        assert bad.is_closed()
    # Only a Produce request may be too long.
    for data in [b"\0\0\0\0", b"\1\xff\xff\xff\0\3\0\1\0\0\0\1"]:
        bad = Connection()
        bad.socket.sendall(data)
        assert bad.is_closed()
    assert good.call(MetadataRequest[1]([])).brokers
