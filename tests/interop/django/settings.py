# SPDX-License-Identifier: Apache-2.0
"""The variables of libpq select the database. Connections are kept open, so a restart of the server breaks them."""

SECRET_KEY = "test"
USE_TZ = True
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "CONN_MAX_AGE": None}}
CACHES = {"default": {"BACKEND": "django.core.cache.backends.filebased.FileBasedCache", "LOCATION": "cache"}}
TASKS = {
    "default": {"BACKEND": "drmq.django.Backend", "QUEUES": ["default", "mail"],
                "OPTIONS": {"attempts": 1, "outbox": False}},
}
