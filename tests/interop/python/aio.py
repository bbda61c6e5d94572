# SPDX-License-Identifier: Apache-2.0
"""aiokafka for scenario.py."""
import asyncio
import os
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

role, name = sys.argv[1:]


async def produce():
    settings = {"enable_idempotence": True} if os.environ["IDEMPOTENT"] else {}
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async with AIOKafkaProducer(bootstrap_servers=os.environ["KAFKA"], **settings) as producer:
        async for line in lines:
            result = await producer.send(name, line.strip())
            result.add_done_callback(lambda result, line=line: result.exception() and os.write(1, line))


async def consume():
    async with AIOKafkaConsumer(name, bootstrap_servers=os.environ["KAFKA"], group_id=name) as consumer:
        async for message in consumer:
            print((message.value or b"").decode(), flush=True)


asyncio.run(produce() if role == "produce" else consume())
