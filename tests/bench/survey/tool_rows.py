# SPDX-License-Identifier: Apache-2.0
"""The options of the tools."""
from lab import PLAIN, Lab, family


@family("send-tool", 20_000, {PLAIN: "", "delay": "--delay=1h", "priority": "--priority=2"})
def send(lab: Lab, option: str, n: int) -> None:
    topic = lab.name()
    lab.run("drmqctl", "topics", "create", topic)
    with lab.measure():
        lab.run("drmq-send", topic, *option.split(), lines="x\n" * n)
