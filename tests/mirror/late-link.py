#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""late-link.py PORT TO TYPE FILE: relays DRMQ's protocol between two ports on loopback, and delays one type of request.

FILE holds the delay in seconds, and can be changed at any time. Other requests overtake the delayed ones.
"""
import asyncio
import contextlib
import pathlib
import struct
import sys
import time

PORT, TO, TYPE = map(int, sys.argv[1:4])
DELAY = pathlib.Path(sys.argv[4])


async def deliver(late: asyncio.Queue[tuple[float, bytes]], writer: asyncio.StreamWriter) -> None:
    while True:
        since, frame = await late.get()
        while time.monotonic() < since + float(DELAY.read_text() or "inf"):
            await asyncio.sleep(0.05)
        writer.write(frame)


async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError):
        while data := await reader.read(1 << 20):
            writer.write(data)
    writer.close()


async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    far_reader, far_writer = await asyncio.open_connection("127.0.0.1", TO)
    late: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()
    tasks = [asyncio.create_task(deliver(late, far_writer)), asyncio.create_task(respond(far_reader, writer))]
    with contextlib.suppress(OSError, EOFError):
        far_writer.write(await reader.readexactly(8))
        while frame := await reader.readexactly(32):
            size, kind = struct.unpack_from("<I8xH", frame)
            frame += await reader.readexactly(size - 32)
            if kind == TYPE:
                late.put_nowait((time.monotonic(), frame))
            else:
                far_writer.write(frame)
    for task in tasks:
        task.cancel()
    far_writer.close()


async def main() -> None:
    await (await asyncio.start_server(serve, "127.0.0.1", PORT)).serve_forever()


asyncio.run(main())
