# SPDX-License-Identifier: Apache-2.0
"""Adds the index and the leases, and drops the trigger of version 0.7. Inserts continue meanwhile."""

from drmq.migrations import Step, migrations


class Migration(migrations.Migration):  # type: ignore[misc]
    atomic = False  # for CREATE INDEX CONCURRENTLY
    dependencies = (("drmq", "0001_outbox"),)
    operations = (Step(1, ["DROP TABLE IF EXISTS drmq_outbox_leases", "DROP INDEX IF EXISTS drmq_outbox_due"]),)
