# SPDX-License-Identifier: Apache-2.0
"""Follows the README of docs/examples/fastapi-exports."""
import json
import os
import re
import socket
import subprocess
import sys
from pathlib import Path

from waiting import until

ROOT = Path(__file__).parents[3]
EXAMPLE = ROOT / "docs/examples/fastapi-exports"


def test_exports_are_accepted_during_an_outage_and_end_after_it(postgres, drmq_node, start, monkeypatch):
    def shell(line):
        return subprocess.run(line, shell=True, capture_output=True, text=True, timeout=120).stdout

    def reply(line):
        return json.loads(shell(line) or "{}")

    with socket.create_server(("127.0.0.1", 0)) as free:
        readme = (EXAMPLE / "README.md").read_text().replace("8000", str(free.getsockname()[1]))
    monkeypatch.setenv("PYTHONPATH", f"{EXAMPLE}:{ROOT}/build/example-python", os.pathsep)
    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.setenv("OTEL_SDK_DISABLED", "true")
    servers = []
    for arguments, is_server in re.findall(r"^python (.*?)( &)?$", readme, re.M):
        process = start(sys.executable, *arguments.split())
        if is_server:
            servers.append(process)
        else:
            assert process.wait(120) == 0
    small, taken, huge, show_small, show_huge, queue = re.findall(r"^curl .*", readme, re.M)
    until(lambda: reply(queue).get("dead") == 0 and "delete_old_exports" in shell("drmqctl schedules list"), 120)

    drmq_node.kill()
    assert reply(queue) == {"detail": "The queue is unavailable"}
    assert reply(small) == reply(huge) == {"state": "pending"}
    assert reply(taken) == {"detail": "That name is taken"}
    assert postgres.psql("SELECT count(*) FROM drmq_outbox") == "2\n"

    drmq_node.start()
    until(lambda: reply(show_small) == {"state": "done", "text": "0,0\n1,1\n2,4\n"}, 120)
    until(lambda: reply(show_huge)["state"] == "failed" and reply(queue)["dead"] == 1, 120)
    assert "SoftTimeout" in reply(show_huge)["text"]

    postgres.psql("UPDATE exports SET created_at = '2020-01-01' WHERE name = 'huge'")
    subprocess.run(["drmq-send", "exports", '{"task":"tasks.delete_old_exports"}'], check=True)
    until(lambda: postgres.psql("SELECT name FROM exports") == "small\n", 120)
    servers[0].terminate()
    assert servers[0].wait(120) == 0
    assert "hook failed" not in Path("log").read_text()
