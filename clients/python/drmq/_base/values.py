# SPDX-License-Identifier: Apache-2.0
"""Conversions between Python values and those of the HTTP API."""

import base64
import json
import math
import re
from datetime import datetime, timedelta
from typing import Any, Literal
from uuid import UUID

type Duration = float | str | timedelta
"""Seconds, a timedelta, or a number with one of the units ms, s, m, min, h and d, such as "30s"."""
type Id = str | int | UUID
"""An id that the sender chooses for a job. It is stored as text."""
type Rate = str | Literal[0]
"""A number of jobs in a period, such as "10/s" or "100/5min", or 0 for no limit."""
type Limits = dict[str, str | int]  # fields of a receive request
BATCH_HEADER = "drmq-batch"
UNSTORED = "drmq.unstored"  # the $type that takes the place of a result; its value is the reason
GROUP_HEADER = "drmq-result-group"
KEEP_HEADER = "drmq-keep-result-ms"
SUMMARY_HEADER = "drmq-batch-summary"
PARENT_HEADER = "x-drmq-parent"  # the libraries of 0.7 cannot pass on a header that starts with drmq-
SCHEDULE_HEADER = "drmq-schedule"
TASK_HEADER = "drmq-task"
UNIT_MS = {"ms": 1, "s": 1000, "m": 60_000, "min": 60_000, "h": 3_600_000, "d": 86_400_000}
KEEP_MS_MAX = DELAY_MS_MAX = 30 * UNIT_MS["d"]
LONG_AGO_MS = 10**12  # the gateway would take a much smaller time for one in seconds

_encode = json.JSONEncoder(separators=(",", ":"), allow_nan=False, ensure_ascii=False).encode


def encode(value: object) -> str:
    """Returns JSON. Lone surrogates are escaped, because UTF-8 cannot hold them."""
    text = _encode(value)
    return text if text.isascii() else text.encode(errors="backslashreplace").decode()


def as_text(value: object) -> str:
    """Returns an id or a key as the gateway stores it."""
    return value if isinstance(value, str) else str(value) if isinstance(value, UUID) else encode(value)


def id_as_sent(stored: str | None, task: str | None, ids_per_task: bool) -> str | None:
    """Returns an id without the prefix TASK:, so that it can be sent again."""
    return stored.removeprefix(f"{task}:") if stored and task and ids_per_task else stored


def milliseconds(name: str, value: Duration, low: int = 0, high: int = 2**53) -> int:
    """A number is in seconds, and a string has a unit."""
    if isinstance(value, str):
        match = re.fullmatch(r"(\d+(?:\.\d+)?) ?([a-z]+)", value)
        if not match or match[2] not in UNIT_MS:
            raise ValueError(f"{name}: {value!r} is not a number with one of the units {', '.join(UNIT_MS)}")
        ms = float(match[1]) * UNIT_MS[match[2]]
    else:
        ms = 1000 * (value.total_seconds() if isinstance(value, timedelta) else value)
    if not low <= ms <= high:
        raise ValueError(f"{name} must be between {low} and {high} ms, not {value!r}")
    return math.ceil(ms)


def limits_of(rate: Rate | None, concurrency: int | None) -> Limits:
    """The gateway checks the rate's period and the upper bounds."""
    limits: Limits = {}
    if rate is not None:
        if not re.fullmatch("0|[1-9][0-9]*/.+", str(rate)):
            raise ValueError(f'rate must look like "10/s" or "100/5min", or be 0 for no limit, not {rate!r}')
        limits["queue_rate"] = str(rate)
    if concurrency is not None:
        if type(concurrency) is not int or concurrency < 0:
            raise ValueError(f"concurrency must be a whole number, or 0 for no limit, not {concurrency!r}")
        limits["queue_concurrency"] = concurrency
    return limits


def epoch_ms(name: str, value: datetime) -> int:
    if not isinstance(value, datetime):
        raise TypeError(f"{name} must be a datetime, not {value!r}")
    if value.utcoffset() is None:
        raise ValueError(f"{name} needs a time zone, as in datetime.now(timezone.utc), but {value} has none")
    return max(math.ceil(value.timestamp() * 1000), LONG_AGO_MS)


def decode_result(value: str | dict[str, str]) -> Any:
    """A command can print anything, so a result that is not JSON stays text or bytes."""
    if not isinstance(value, str):
        return base64.b64decode(value["base64"])
    try:
        return json.loads(value)
    except ValueError:
        return value


def decode_text(value: str | dict[str, str]) -> str:
    return value if isinstance(value, str) else base64.b64decode(value["base64"]).decode(errors="replace")
