# SPDX-License-Identifier: Apache-2.0
"""work-singly.py URL COUNT: receives and acknowledges that many jobs one by one, and prints their attempts."""
import http.client
import json
import sys
from typing import Any

connection = http.client.HTTPConnection(sys.argv[1].removeprefix("http://"), timeout=120)


def post(path: str, body: object) -> Any:
    connection.request("POST", f"/consumer-groups/workers/topics/jobs/{path}", json.dumps(body).encode())
    response = connection.getresponse()
    assert response.status == 200, response.read()
    return json.load(response)


for _ in range(int(sys.argv[2])):
    job, = post("receive", {"max_messages": 1, "wait_ms": 20000, "lease_ms": 600000})["messages"]
    print(job["attempt"])
    post("ack", {"leases": [job["lease"]]})
