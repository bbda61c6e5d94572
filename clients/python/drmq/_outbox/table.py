# SPDX-License-Identifier: Apache-2.0
"""The schema of the outbox, and the connection of a forwarder. clients/node/src/outbox/table.ts has the same SQL."""

import importlib
import re
import select
import socket
import threading
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from .._base.errors import Error
from .._base.gateway import detect_vanishing

VERSION = 2  # only a row that replaces a job needs it, because forwarders of version 1 could lose or reorder those
NOW = "(extract(epoch FROM statement_timestamp()) * 1000)::bigint"
SQLITE_NOW = "CAST(round((julianday('now') - 2440587.5) * 86400000) AS integer)"
TABLE = """CREATE TABLE IF NOT EXISTS drmq_outbox (
    seq {seq}, id text NOT NULL UNIQUE DEFAULT ({id}), version integer NOT NULL DEFAULT 1,
    queue text NOT NULL, data text NOT NULL, options {json} NOT NULL DEFAULT '{{}}',
    created_ms bigint NOT NULL DEFAULT ({now}), due_ms bigint DEFAULT 0, sent_ms bigint, error text
)"""
INDEX = "CREATE INDEX {}IF NOT EXISTS drmq_outbox_due ON drmq_outbox (queue, seq) WHERE due_ms IS NOT NULL"
LEASES = """CREATE TABLE IF NOT EXISTS drmq_outbox_leases (
    name text PRIMARY KEY, holder text, until_ms bigint NOT NULL DEFAULT 0, status integer
)"""
# Inserts would queue behind a DROP that waits for a long transaction. An interrupted build leaves an invalid index.
# So does one that another migration is still running, which waits for this transaction to end.
CLEAN_UP = """DO $$ BEGIN
    LOOP
        SET LOCAL lock_timeout = '100ms';
        BEGIN
            DROP FUNCTION IF EXISTS drmq_outbox_notify CASCADE;
            IF (SELECT NOT indisvalid FROM pg_index WHERE indexrelid = to_regclass('drmq_outbox_due')) THEN
                DROP INDEX drmq_outbox_due;
            END IF;
            RETURN;
        EXCEPTION WHEN lock_not_available THEN
            PERFORM pg_sleep(1);
        END;
        COMMIT;
    END LOOP;
END $$"""
# A concurrent build waits for every older snapshot in the database. A small table is locked for a moment instead.
QUICK_INDEX = f"""DO $$ BEGIN
    SET LOCAL lock_timeout = '100ms';
    IF to_regclass('drmq_outbox_due') IS NULL AND pg_relation_size('drmq_outbox') < 8000000 THEN
        LOCK drmq_outbox IN SHARE ROW EXCLUSIVE MODE;
        {INDEX.format("")};
    END IF;
EXCEPTION WHEN lock_not_available THEN
END $$"""
# The statements of each migration, which run outside transactions. Forwarders look only for the last table.
MIGRATIONS = {
    "postgresql": (
        [
            TABLE.format(
                seq="bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY", id="gen_random_uuid()", json="json", now=NOW
            )
        ],
        [CLEAN_UP, QUICK_INDEX, INDEX.format("CONCURRENTLY "), LEASES],
    ),
    "sqlite": (
        [
            TABLE.format(
                seq="integer PRIMARY KEY AUTOINCREMENT", id="lower(hex(randomblob(16)))", json="text", now=SQLITE_NOW
            )
        ],
        [INDEX.format(""), LEASES],
    ),
}

# A pooler keeps no settings between transactions, so every query begins with these. A claim must be on the disk, with
# all commits before it, when its jobs are sent. Under SERIALIZABLE, its reads would abort the application's inserts.
SETTINGS = (
    "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL synchronous_commit = on; SET LOCAL jit = off; "
    "SET LOCAL statement_timeout = '50s'; "
)
# The statistics of a table that fills and empties all the time are no guide to a plan.
BY_INDEX = "SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; "
UNSYNCED = "SET LOCAL synchronous_commit = off; "

type Connector = Callable[[], Any]  # opens a connection in autocommit mode


def connector(dsn: str) -> Connector:
    # PgBouncer may not support prepared statements.
    options = {"autocommit": True, "prepare_threshold": None, "connect_timeout": 10}
    return lambda: importlib.import_module("psycopg").connect(dsn, **options)


def vendor_of(connection: Any) -> str:
    return getattr(connection, "vendor", "postgresql")  # only Django's connections have one


def lenient(text: bytes) -> str:
    return text.decode(errors="replace")


class Database:
    """Text is read and written as bytes, because no client encoding suits every row of a database in SQL_ASCII."""

    def __init__(self, connect: Connector) -> None:
        self._connection = connect()
        if (vendor := vendor_of(self._connection)) not in MIGRATIONS:
            raise Error(f"The outbox needs PostgreSQL or SQLite, not {vendor}")
        self.is_sqlite = vendor == "sqlite"
        self.now = SQLITE_NOW if self.is_sqlite else NOW
        self.name, self._encoding = "sqlite", "UTF8"
        self.is_current = self.can_listen = self.is_listening = False
        self._notices: list[Any] = []

    def close(self) -> None:
        self._connection.close()

    def execute(self, text: str) -> list[list[Any]]:
        """Returns the rows of the last statement."""
        with self._connection.cursor() as cursor:
            if hasattr(cursor, "pgresult"):  # psycopg 3
                # Several statements cannot be prepared together. Django's wrapper would not pass the option on.
                getattr(cursor, "cursor", cursor).execute(text, prepare=False)
                while cursor.nextset():
                    pass
            else:
                cursor.execute(text)
            rows = cursor.fetchall() if cursor.description else []
        return [[bytes(value) if isinstance(value, memoryview) else value for value in row] for row in rows]

    def query(self, text: str, settings: str = "") -> list[list[Any]]:
        return self.execute(text if self.is_sqlite else SETTINGS + settings + text)

    def literal(self, value: str | bytes | int | None) -> str:
        if not isinstance(value, str | bytes):
            return "NULL" if value is None else str(int(value))
        text = value if isinstance(value, bytes) else value.encode(errors="replace")
        if re.fullmatch(rb"[\w.: -]*", text):
            return f"'{text.decode()}'"
        if self.is_sqlite:
            return f"CAST(x'{text.hex()}' AS text)"
        return f"convert_from(decode('{text.hex()}', 'hex'), '{self._encoding}')"

    def among(self, values: Iterable[str | bytes | int]) -> str:
        return f"IN ({','.join(map(self.literal, values))})"

    def bytes_of(self, text: str) -> str:
        return f"CAST({text} AS blob)" if self.is_sqlite else f"convert_to({text}, '{self._encoding}')"

    def size_of(self, text: str) -> str:
        return f"length(CAST({text} AS blob))" if self.is_sqlite else f"octet_length({text})"

    def create(self) -> None:
        for statements in MIGRATIONS[vendor_of(self._connection)]:
            for statement in statements:
                self.execute(statement)

    def inspect(self) -> str | None:
        """Sets the attributes. Returns what is wrong with the schema, if anything."""
        has_trigger = has_index = may_use = None
        if self.is_sqlite:
            self.query("SELECT 1 FROM drmq_outbox LIMIT 0")  # a missing table is an error, not an earlier schema
            self.is_current = bool(self.query("SELECT 1 FROM sqlite_master WHERE name = 'drmq_outbox_leases'"))
        else:
            [[name, is_ascii, pid, has_trigger, has_index, may_use]] = self.query(
                "SELECT convert_to(current_database(), 'SQL_ASCII'), current_setting('server_encoding') = 'SQL_ASCII', "
                "pg_backend_pid(), to_regproc('drmq_outbox_notify')::oid IN (SELECT tgfoid FROM pg_trigger "
                "WHERE tgrelid = 'drmq_outbox'::regclass), "
                "(SELECT indisvalid FROM pg_index WHERE indexrelid = to_regclass('drmq_outbox_due')), "
                "bool_and(has_table_privilege(to_regclass('drmq_outbox_leases'), p)) "
                "FROM unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) p"
            )
            self.name, self._encoding = re.sub(rb"[^\w.-]", b"_", name).decode(), "SQL_ASCII" if is_ascii else "UTF8"
            self.is_current = bool(may_use)
            # A pooler makes up the process id. LISTEN would stay on one of its connections, which others then use.
            self.can_listen = pid == self._connection.connection.info.backend_pid
        if may_use is False:
            return "This role may not read and write drmq_outbox_leases, so it loads the database and shares no ids"
        if not self.is_current:
            return "The outbox has an earlier schema, which loads the database. Run migrate or --outbox create"
        if has_trigger:
            return "An earlier version has restored the outbox's trigger, which slows commits. Run --outbox create"
        if not has_index and not self.is_sqlite:
            return "The index drmq_outbox_due is missing or invalid, which loads the database. Run --outbox create"
        return None

    def watch(self) -> None:
        """Prepares for `listen` and `wait`."""
        if self.is_sqlite:
            return
        driver = self._connection.connection
        if hasattr(driver, "add_notify_handler"):
            driver.add_notify_handler(self._notices.append)
        else:  # psycopg2
            self._notices = driver.notifies
        with socket.socket(fileno=socket.dup(driver.fileno())) as sock:
            detect_vanishing(sock)
        self._poll = select.poll()
        self._poll.register(driver.fileno(), select.POLLIN)

    def listen(self, is_wanted: bool) -> None:
        """Each notification wakes all listeners, so idle forwarders do not listen."""
        if self.can_listen and is_wanted != self.is_listening:
            self.execute(f"{'' if is_wanted else 'UN'}LISTEN drmq_outbox")
            self.is_listening = is_wanted

    def wait(self, seconds: float, stop: threading.Event) -> Sequence[bytes]:
        """Returns early if there is a notification, with the queues that those name."""
        if not self.is_listening:
            stop.wait(seconds)
        elif not self._notices and self._poll.poll(seconds * 1000):  # the last query may have received one
            driver = self._connection.connection
            if hasattr(driver, "pgconn"):
                driver.pgconn.consume_input()
                return [notice.extra for notice in iter(driver.pgconn.notifies, None)]
            driver.poll()
        return self.take_notices()

    def take_notices(self) -> Sequence[bytes]:
        names = [notice.payload.encode() for notice in self._notices]
        self._notices.clear()
        return names
