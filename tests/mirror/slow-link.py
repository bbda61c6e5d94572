#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""slow-link.py PORT TO MILLISECONDS: relays between two ports on loopback, and adds that time to each round trip.

On a connection in DRMQ's protocol, it prints a request's type and number in flight whenever that reaches a new maximum.
"""
import asyncio
import collections
import contextlib
import struct
import sys
from collections.abc import Generator

PORT, TO, DELAY_MS = map(int, sys.argv[1:])


def count_requests(pending: dict[int, int]) -> Generator[None, bytes, None]:
    """Is sent the bytes of one direction. `pending` maps the correlation of each request to its type."""
    data, skip, most = (yield), 8, collections.Counter[int]()
    is_native = data.startswith(b"DRMQ")
    while True:
        while is_native and len(data) >= skip + 32:
            size, kind, is_response, correlation = struct.unpack_from("<I8xHHQ", data, skip)
            skip += size
            if is_response:
                pending.pop(correlation, None)
                continue
            pending[correlation] = kind
            if (n := list(pending.values()).count(kind)) > most[kind]:
                most[kind] = n
                print(kind, n, flush=True)
        data, skip = data[skip:] * is_native + (yield), max(skip - len(data), 0)


async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, pending: dict[int, int]) -> None:
    loop, counter = asyncio.get_running_loop(), count_requests(pending)
    next(counter)

    def deliver(data: bytes) -> None:
        counter.send(data)
        writer.write(data)

    with contextlib.suppress(OSError):
        while data := await reader.read(1 << 20):
            loop.call_later(DELAY_MS / 2000, deliver, data)
    loop.call_later(DELAY_MS / 2000, writer.close)


async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    far_reader, far_writer = await asyncio.open_connection("127.0.0.1", TO)
    pending: dict[int, int] = {}
    await asyncio.gather(forward(reader, far_writer, pending), forward(far_reader, writer, pending))


async def main() -> None:
    await (await asyncio.start_server(serve, "127.0.0.1", PORT)).serve_forever()


asyncio.run(main())
