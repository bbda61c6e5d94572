# SPDX-License-Identifier: Apache-2.0
"""Waits for the Python tests, whose directories link to this file. See tests/runner/README.md.

A program that imports it exits with status 124 if it ends with a timeout. As a plugin (`-p waiting`), it does the same
for pytest if every failure is a timeout.
"""
import contextlib
import os
import subprocess
import sys
import tempfile
import time

MISSED_DEADLINE = 124
TIME_FACTOR = int(os.environ.get("DRMQ_TIME_FACTOR", 1))
TIMEOUTS = TimeoutError, subprocess.TimeoutExpired


def until(condition, seconds=60, complaint=lambda: "the condition is still false"):
    """Returns the first result that is true."""
    seconds *= TIME_FACTOR
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"After {seconds} s: {complaint()}")
        time.sleep(0.02)
    return result


def flush(producer, seconds):
    """Waits until a producer of confluent_kafka has a result for every message."""
    seconds *= TIME_FACTOR
    if left := producer.flush(seconds):
        raise TimeoutError(f"After {seconds} s: {left} messages have no result")


def let_time_pass(seconds, reason):
    """For a test whose subject is time itself. Any other test waits for a state."""
    assert reason
    time.sleep(seconds)


def show_logs(directory):
    """Prints the ends of the logs in the directory, as comments of TAP."""
    script = os.path.join(os.path.dirname(os.path.realpath(__file__)), "show-logs.sh")
    for line in subprocess.check_output([script, directory], text=True, errors="replace").splitlines():
        print("#", line, flush=True)


@contextlib.contextmanager
def directory_with_logs():
    """A temporary directory, whose logs are printed after an exception."""
    with tempfile.TemporaryDirectory() as directory:
        try:
            yield directory
        except BaseException:
            show_logs(directory)
            raise


def exit_on_timeout(kind, error, traceback):
    sys.__excepthook__(kind, error, traceback)
    if isinstance(error, TIMEOUTS):
        sys.exit(MISSED_DEADLINE)


sys.excepthook = exit_on_timeout
failures_are_timeouts = []


def pytest_exception_interact(call):
    # In the tests of released libraries, until() fails with an assertion.
    failures_are_timeouts.append(call.excinfo.errisinstance(TIMEOUTS) or call.excinfo.traceback[-1].name == "until")


def pytest_sessionfinish(session):
    if 0 < session.testsfailed == sum(failures_are_timeouts):
        session.exitstatus = MISSED_DEADLINE
