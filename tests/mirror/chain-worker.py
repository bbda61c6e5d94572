#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""chain-worker.py URL FROM TO: finishes each job of FROM in the group g, with a follow-up of the same value in TO."""
import http.client
import json
import sys
import time
from typing import Any

URL, FROM, TO = sys.argv[1:]
connection = http.client.HTTPConnection(URL.removeprefix("http://"))


def post(verb: str, **body: object) -> Any:
    path = f"/consumer-groups/g/topics/{FROM}/{verb}"
    connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
    response = connection.getresponse()
    assert response.status == 200, response.read()
    return json.load(response)


while True:
    for job in post("receive", wait_ms=10000, lease_ms=5000, max_messages=1)["messages"]:
        post("ack", lease=job["lease"], follow_ups=[{"jobs": [{"topic": TO, "value": job["value"]}]}])
        time.sleep(0.02)
