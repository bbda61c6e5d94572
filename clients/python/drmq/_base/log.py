# SPDX-License-Identifier: Apache-2.0
"""The library's logger. Errors quote the data of jobs, so their control characters are written as escapes."""

import logging
import re
import time

CONTROLS = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]")


def printable(text: str) -> str:
    return CONTROLS.sub(lambda match: f"\\x{ord(match[0]):02x}", text)


def escape_controls(record: logging.LogRecord) -> bool:
    if CONTROLS.search(message := record.getMessage()):
        record.msg, record.args = printable(message), ()
    if record.exc_info:
        record.exc_text = printable(logging.Formatter().formatException(record.exc_info))
    return True


def log_to_stderr() -> None:
    """Writes this library's lines unless the app has handlers for them. It leaves the app's loggers as they are.

    Times are in UTC, because Django changes the zone of the children.
    """
    log.disabled = False  # an app's dictConfig disables the loggers that exist already
    if log.hasHandlers():
        return
    pattern = "%(asctime)s.%(msecs)03dZ %(levelname)s drmq-tasks[%(process)d]: %(message)s"
    handler, formatter = logging.StreamHandler(), logging.Formatter(pattern, "%Y-%m-%d %H:%M:%S")
    formatter.converter = time.gmtime
    handler.setFormatter(formatter)
    handler.addFilter(lambda _: log.handlers == [handler] and not (log.propagate and logging.root.handlers))
    log.addHandler(handler)
    log.setLevel(log.level or logging.INFO)


log = logging.getLogger("drmq")
log.addFilter(escape_controls)
