# SPDX-License-Identifier: Apache-2.0
"""faust_app.py consume NAME prints the messages of a topic, for ends.py.

faust_app.py GUARANTEE NAME PARTITIONS loads a table whose changelog is that topic, and prints its values in one line.
"""
import os
import sys

import faust

role, name, *rest = sys.argv[1:]
app = faust.App(name, broker=["kafka://" + address for address in os.environ["KAFKA"].split(",")], web_enabled=False,
                key_serializer="raw", value_serializer="raw", datadir=name + ".faust", worker_redirect_stdouts=False,
                processing_guarantee="at_least_once" if role == "consume" else role)

if role == "consume":
    @app.agent(app.topic(name, allow_empty=True))
    async def show(stream):
        async for value in stream:
            print((value or b"").decode(), flush=True)
else:
    partitions = int(rest[0])
    table = app.Table("table", partitions=partitions, changelog_topic=app.topic(name, partitions=partitions))

    # A worker loads the partitions of a table whose input it is assigned.
    @app.agent(app.topic(name + "-input"))
    async def ignore(stream):
        async for _ in stream:
            pass

    @table.on_recover
    async def show_table():
        print(*sorted(int(value) for value in table.values()), flush=True)

worker = faust.Worker(app, loglevel="warning", quiet=True, redirect_stdouts=False, logfile=sys.stderr)
worker.spinner = None
worker.execute_from_commandline()
