# SPDX-License-Identifier: Apache-2.0
"""The settings of test_django.py. The back end "default" has no outbox."""
import os


def backend(**options):
    options = {"attempts": 2, "backoff": "1ms", "send_timeout": "120s", "outbox": False} | options
    return {"BACKEND": "drmq.django.Backend", "QUEUES": ["default", "long-" * 20], "OPTIONS": options}


SECRET_KEY, USE_TZ, INSTALLED_APPS = "test", True, ["drmq"]
DATABASES = {
    "default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["SQLITE_FILE"], "OPTIONS": {"timeout": 120}},
    "postgres": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres"},
    "prepared": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres",
                 "OPTIONS": {"server_side_binding": True, "prepare_threshold": 0}},
}
TASKS = {
    "default": backend(), "hasty": backend(send_timeout=0), "sqlite": backend(outbox=True),
    "postgres": backend(outbox=True, database="postgres"), "prepared": backend(outbox=True, database="prepared"),
    "all_postgres": backend(outbox="all", database="postgres"),
    "limited": backend(attempts=1, limits={"default": {"rate": "100/s", "concurrency": 2}}),
}
