# SPDX-License-Identifier: Apache-2.0
"""key_sends.py HOST:PORT QUEUE COUNT CONNECTIONS <KEYS: signs COUNT SendMessage requests with the keys in turn.

Each line of KEYS has an id and a secret. It prints how many responses had each status."""
import collections
import hashlib
import hmac
import http.client
import itertools
import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

host, queue, count, n_connections = sys.argv[1:]
body = json.dumps({"QueueUrl": queue, "MessageBody": "x"})
own = threading.local()


def sha256(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def connect() -> None:
    own.connection = http.client.HTTPConnection(host, timeout=60)


def send(line: str) -> int:
    key_id, secret = line.split()
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    scope = f"{now[:8]}/us-east-1/sqs/aws4_request"
    headers = {"content-type": "application/x-amz-json-1.0", "host": host, "x-amz-date": now,
               "x-amz-target": "AmazonSQS.SendMessage"}
    names = ";".join(headers)
    request = "\n".join(["POST", "/", "", *(f"{k}:{v}" for k, v in headers.items()), "", names, sha256(body)])
    key = f"AWS4{secret}".encode()
    for part in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{sha256(request)}"]:
        key = hmac.digest(key, part.encode(), "sha256")
    headers["authorization"] = (f"AWS4-HMAC-SHA256 Credential={key_id}/{scope}, SignedHeaders={names}, "
                                f"Signature={key.hex()}")
    own.connection.request("POST", "/", body.encode(), headers)
    response = own.connection.getresponse()
    response.read()
    return response.status


keys = itertools.islice(itertools.cycle(sys.stdin), int(count))
with ThreadPoolExecutor(int(n_connections), initializer=connect) as pool:
    for status, n in sorted(collections.Counter(pool.map(send, keys)).items()):
        print(f"{status}: {n}")
