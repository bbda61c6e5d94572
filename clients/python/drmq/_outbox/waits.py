# SPDX-License-Identifier: Apache-2.0
"""Reports what a migration of the outbox waits for. clients/node/src/outbox-command.ts does the same."""

import contextlib
import sys
import threading
from collections.abc import Iterator

from .table import Connector, Database

FIRST_SECONDS, REPEAT_SECONDS = 2, 30
WAITING = "The migration of the outbox is still running. It waits for older transactions, and inserts continue"
# The index's name excludes migrations, and this query. Other roles' times and queries may be hidden.
OLDEST = """SELECT convert_to(format('Process %s (%s) has an open transaction', pid, application_name)
    || coalesce(' since ' || date_trunc('second', xact_start), ''), 'UTF8') FROM pg_stat_activity
    WHERE datname = current_database() AND (xact_start IS NOT NULL OR coalesce(backend_xmin, backend_xid) IS NOT NULL)
    AND query NOT LIKE '%drmq_outbox_due%' ORDER BY age(coalesce(backend_xmin, backend_xid)) DESC LIMIT 5"""


@contextlib.contextmanager
def reporting_waits(connect: Connector) -> Iterator[None]:
    def report() -> None:
        seconds = FIRST_SECONDS
        while not done.wait(seconds):
            seconds = REPEAT_SECONDS
            print(WAITING, file=sys.stderr)
            # The migration goes on if there is no second connection, or the database is SQLite.
            with contextlib.suppress(Exception), contextlib.closing(Database(connect)) as database:
                for [line] in database.query(OLDEST):
                    print(line.decode(), file=sys.stderr)

    done = threading.Event()
    threading.Thread(target=report, daemon=True).start()
    try:
        yield
    finally:
        done.set()
