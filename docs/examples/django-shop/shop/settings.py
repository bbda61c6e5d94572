# SPDX-License-Identifier: Apache-2.0
from pathlib import Path

SECRET_KEY = "only for this example"
ALLOWED_HOSTS = ["localhost", "127.0.0.1"]
TIME_ZONE = "UTC"
ROOT_URLCONF = "shop.views"
EMAIL_BACKEND = "django.core.mail.backends.console.EmailBackend"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"

# The app "drmq" has the migration that creates the outbox.
INSTALLED_APPS = ["drmq", "shop"]

DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": Path(__file__).parent.parent / "data/shop.sqlite3",
        # The web server and the worker both write. In this mode they wait for each other instead of failing.
        "OPTIONS": {"transaction_mode": "IMMEDIATE", "timeout": 30},
    }
}

# DRMQ_URL names the gateway.
TASKS = {"default": {
    "BACKEND": "drmq.django.Backend", "QUEUES": ["default", "mail"], "OPTIONS": {"queue": "default", "outbox": True},
}}
