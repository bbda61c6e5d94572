# SPDX-License-Identifier: Apache-2.0
import importlib
from typing import Any

from drmq._outbox.table import MIGRATIONS
from drmq._outbox.waits import reporting_waits

migrations: Any = importlib.import_module("django.db.migrations")


class Step(migrations.RunSQL):  # type: ignore[misc]
    """Runs the statements that suit the database. A project may also have databases that cannot hold an outbox."""

    def __init__(self, number: int, reverse: list[str]) -> None:
        super().__init__([], reverse)
        self._number = number

    def database_forwards(self, label: str, editor: Any, *states: object) -> None:
        if steps := MIGRATIONS.get(editor.connection.vendor):
            with reporting_waits(editor.connection.copy):
                migrations.RunSQL(steps[self._number]).database_forwards(label, editor, *states)

    def database_backwards(self, label: str, editor: Any, *states: object) -> None:
        if editor.connection.vendor in MIGRATIONS:
            super().database_backwards(label, editor, *states)
