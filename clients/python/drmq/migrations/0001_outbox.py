# SPDX-License-Identifier: Apache-2.0
"""Creates the outbox for Django, if INSTALLED_APPS has "drmq"."""

from drmq.migrations import Step, migrations


class Migration(migrations.Migration):  # type: ignore[misc]
    operations = (Step(0, ["DROP TABLE IF EXISTS drmq_outbox"]),)
