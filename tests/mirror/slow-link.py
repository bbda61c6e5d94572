#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""slow-link.py PORT TO MILLISECONDS: relays between two ports on loopback, and adds that time to each round trip."""
import asyncio
import contextlib
import sys

PORT, TO, DELAY_MS = map(int, sys.argv[1:])


async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    loop = asyncio.get_running_loop()
    with contextlib.suppress(OSError):
        while data := await reader.read(1 << 20):
            loop.call_later(DELAY_MS / 2000, writer.write, data)
    loop.call_later(DELAY_MS / 2000, writer.close)


async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    far_reader, far_writer = await asyncio.open_connection("127.0.0.1", TO)
    await asyncio.gather(forward(reader, far_writer), forward(far_reader, writer))


async def main() -> None:
    await (await asyncio.start_server(serve, "127.0.0.1", PORT)).serve_forever()


asyncio.run(main())
