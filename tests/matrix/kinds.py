# SPDX-License-Identifier: Apache-2.0
"""The kinds of message, and their form in JSON."""
import base64
import dataclasses
import random

DAY_MS = 86_400_000
SIZE_MAX = 8 << 20
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


@dataclasses.dataclass(frozen=True)
class Message:
    key: bytes = None
    value: bytes = None
    headers: tuple = ()
    timestamp: int = None
    codec: str = "none"
    delay_ms: int = None
    ttl_ms: int = None


KINDS = {
    "plain": Message(b"k", "grüß dich".encode()),
    "no key": Message(None, b"v"),
    "empty key": Message(b"", b"v"),
    "tombstone": Message(b"deleted", None),
    "empty": Message(b"empty", b""),
    "binary": Message(b"\xff\x00k", bytes(range(256)), (("h", b"\x00\xfe"),)),
    "headers": Message(b"headers", b"v", (("a", b"1"), ("a", b"2"), ("empty", b""), ("ü", b"x=y,z"))),
    "null header": Message(b"null header", b"v", (("a", None),)),
    "timestamp": Message(b"timestamp", b"v", timestamp=1_700_000_000_123),
    "largest": Message(b"L", base64.b64encode(random.Random(1).randbytes(SIZE_MAX))[:SIZE_MAX - 1]),
    **{codec: Message(codec.encode(), b"compress me " * 100, (("h", b"1"),), codec=codec) for codec in CODECS[1:]},
    "expiring": Message(b"expiring", b"v", ttl_ms=DAY_MS),
    "expired": Message(b"expired", b"v", ttl_ms=1),
    "due": Message(b"due", b"v", delay_ms=1),
    # Last, because it holds up the rest of its partition in an ordered group.
    "delayed": Message(b"delayed", b"v", delay_ms=DAY_MS),
}


def encode(data):
    return base64.b64encode(data).decode()


def to_json(m):
    def field(name, data):
        return {name: None} if data is None else {name + "_base64": encode(data)}

    headers = [{"key": name, "value": None if value is None else {"base64": encode(value)}}
               for name, value in m.headers]
    optional = {name: getattr(m, name) for name in ("timestamp", "delay_ms", "ttl_ms") if getattr(m, name)}
    return field("key", m.key) | field("value", m.value) | {"headers": headers} | optional


def headers_from_json(headers):
    def data(value):
        return base64.b64decode(value["base64"]) if isinstance(value, dict) else value and value.encode()

    return tuple((name, b"" if value == "" else data(value)) for name, values in headers.items()
                 for value in (values if isinstance(values, list) else [values]))


def from_json(o):
    def field(name):
        if name + "_base64" in o:
            return base64.b64decode(o[name + "_base64"])
        return None if o.get(name) is None else o[name].encode()

    return Message(field("key"), field("value"), headers_from_json(o.get("headers", {})), o["timestamp"])
