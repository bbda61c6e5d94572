# SPDX-License-Identifier: Apache-2.0
import json
import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

WAIT = 60 * int(os.environ.get("DRMQ_TIME_FACTOR", 1))


def ctl(arguments: str) -> str:
    return subprocess.check_output(["drmqctl", *arguments.split()], text=True, timeout=WAIT)


def until(condition: Callable[[], object], seconds: float = WAIT) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError
        time.sleep(0.02)


def lines(name: str) -> list[str]:
    return Path(name).read_text().splitlines() if Path(name).exists() else []


def note(name: str, value: object) -> None:
    with open(name, "a") as file:
        file.write(f"{value}\n")


def values(topic: str) -> list[Any]:
    return [json.loads(line) for line in subprocess.check_output(["drmq-recv", topic, "-e"], timeout=WAIT).splitlines()]


def has_ended(pid: int | str) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].startswith("Z")
    except OSError:
        return True
