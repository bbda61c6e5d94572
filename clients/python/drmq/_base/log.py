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


def has_own_handler(logger: logging.Logger) -> bool:
    return any(not isinstance(handler, logging.NullHandler) for handler in logger.handlers)


def lacks_handler(record: logging.LogRecord) -> bool:
    """Whether the root logger's one handler is the only one that gets the record."""
    logger = logging.getLogger(record.name)
    while logger.parent and not has_own_handler(logger):
        logger = logger.parent
    return logger is logging.root and len(logger.handlers) == 1


def log_to_stderr() -> None:
    """Sends log records of level INFO and above to stderr if the app has no handler for them.

    A logger that has a handler behaves as before. Times are in UTC, because Django changes the time zone of the child
    processes.
    """
    log.disabled = False  # an app's dictConfig disables the loggers that exist already
    if logging.root.handlers:
        return
    for logger in list(logging.root.manager.loggerDict.values()):
        if isinstance(logger, logging.Logger) and has_own_handler(logger):
            logger.setLevel(logger.getEffectiveLevel())  # so that it does not follow the root logger
    pattern = "%(asctime)s.%(msecs)03dZ %(levelname)s drmq-tasks[%(process)d]: %(message)s"
    handler, formatter = logging.StreamHandler(), logging.Formatter(pattern, "%Y-%m-%d %H:%M:%S")
    formatter.converter = time.gmtime
    handler.setFormatter(formatter)
    handler.addFilter(lacks_handler)
    level = logging.INFO if logging.root.level == logging.WARNING else None  # unless the app has chosen one
    logging.basicConfig(level=level, handlers=[handler])


log = logging.getLogger("drmq")
log.addFilter(escape_controls)
