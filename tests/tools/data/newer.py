# SPDX-License-Identifier: Apache-2.0
"""newer.py KIND DIRECTORY: turns a part of a stopped node's data into a newer format, with correct checksums."""
from __future__ import annotations

import struct
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

GROUP, ADMIN = 4, 5
OP_FEATURE_LEVEL = 12
SECTION_POLICIES = 2
TABLE = list(range(256))
for _ in range(8):
    TABLE = [c >> 1 ^ (0x82f63b78 if c & 1 else 0) for c in TABLE]


def crc(data: bytes | bytearray, salt: int = 0) -> int:
    c = salt ^ 0xffffffff
    for byte in data:
        c = TABLE[(c ^ byte) & 255] ^ c >> 8
    return c ^ 0xffffffff


def u32(data: bytearray, at: int) -> int:
    return int.from_bytes(data[at:at + 4], "little")


def seal(data: bytearray, at: int, size: int, salt: int = 0) -> None:
    struct.pack_into("<I", data, at, crc(data[at + 4:at + size], salt))


def version(*blocks: tuple[int, int]) -> Callable[[bytearray], None]:
    """Each block is a position, which may count from the end, and a size."""
    def change(data: bytearray) -> None:
        for at, size in blocks:
            struct.pack_into("<I", data, at % len(data) + 8, 99)
            seal(data, at % len(data), size)
    return change


def entries(data: bytearray, kind: int) -> Iterator[int]:
    return (at for at in range(4096, len(data.rstrip(b"\0")), 8)
            if data[at + 32:at + 33] == bytes([kind]) and 40 <= u32(data, at + 4) < 4096
            and crc(data[at + 4:at + u32(data, at + 4)], u32(data, 40)) == u32(data, at))


def entry(kind: int, offset: int, value: int, prefix: bytes = b"") -> Callable[[bytearray], None]:
    """Changes a byte of the last entry of that kind whose body starts with the prefix."""
    def change(data: bytearray) -> None:
        at = max(at for at in entries(data, kind) if data.startswith(prefix, at + 40))
        data[at + offset] = value
        seal(data, at, u32(data, at + 4), u32(data, 40))
    return change


def state(change_body: Callable[[bytearray], bytearray]) -> Callable[[bytearray], None]:
    def change(data: bytearray) -> None:
        data[64:] = change_body(data[64:])
        struct.pack_into("<I", data, 12, crc(data[64:]))
        struct.pack_into("<Q", data, 48, len(data) - 64)
        seal(data, 0, 64)
    return change


def uleb(data: bytearray, at: int) -> tuple[int, int]:
    end = next((i for i in range(at, len(data)) if data[i] < 128), len(data)) + 1
    return sum((byte & 127) << 7 * i for i, byte in enumerate(data[at:end])), end


def add_section(body: bytearray) -> bytearray:
    """The body ends with a count, and that many pairs of an ascending tag and a blob.

    A time or a random id can look like such a pair. The tag of the first section tells them apart.
    """
    def starts_sections(at: int) -> bool:
        n, at, previous = body[at], at + 1, 0
        for _ in range(n):
            tag, at = uleb(body, at)
            size, at = uleb(body, at)
            if tag <= previous:
                return False
            at, previous = at + size, tag
        return at == len(body)

    starts = (at for at in range(len(body) - 1) if body[at + 1] == SECTION_POLICIES and starts_sections(at))
    body[max(starts, key=lambda at: body[at])] += 1
    return body + b"\xff\x7f\0"


def raise_level(data: bytearray) -> None:
    """The first admin entry ends with the feature level."""
    at = next(entries(data, ADMIN))
    size = u32(data, at + 4)
    assert data[at + size - 2] == OP_FEATURE_LEVEL
    data[at + size - 1] = 99
    seal(data, at, size, u32(data, 40))


KINDS = {
    "operation": ("shard-0/*.log", entry(ADMIN, 40, 250)),
    "group-operation": ("shard-1/*.log", entry(GROUP, 41, 250, b"\0")),
    "entry-kind": ("shard-1/*.log", entry(GROUP, 32, 99)),
    "level": ("shard-0/*.log", raise_level),
    "segment": ("shard-1/*.log", version((0, 4096))),
    "checkpoint": ("shard-1/checkpoint-*", version((0, 64))),
    "state": ("shard-1/checkpoint-*", state(lambda body: bytearray(b"\x63") + body[1:])),
    "section": ("shard-1/checkpoint-*", state(add_section)),
    "pack": ("shard-1/*.pack", version((-80, 80))),
    "manifest": ("shard-1/manifest", version((0, 4096), (4096, 4096))),
    "catalog": ("**/1/catalog-*", state(add_section)),
    "journal": ("journal", version((0, 4096), (4096, 4096))),
}

pattern, modify = KINDS[sys.argv[1]]
path = max(Path(sys.argv[2]).glob(pattern))
contents = bytearray(path.read_bytes())
modify(contents)
path.write_bytes(contents)
