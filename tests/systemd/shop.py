# SPDX-License-Identifier: Apache-2.0
"""shop.py sqs|jobs: the application of production.sh, which has only the settings of "drmqctl cluster client"."""

import configparser
import os
import sys
import uuid


def sqs():
    import boto3

    # Debian's boto3 is too old to read the endpoint from the file.
    settings = configparser.ConfigParser()
    settings.read(os.environ["AWS_CONFIG_FILE"])
    endpoint = settings["default"]["endpoint_url"]
    assert endpoint == "https://mq.example.org:8443", endpoint
    # Each client has its own connection, so the load balancer tries every gateway.
    for _ in range(3):
        client, body = boto3.client("sqs", endpoint_url=endpoint), str(uuid.uuid4())
        url = client.create_queue(QueueName="shop-mail")["QueueUrl"]
        assert url.startswith(endpoint), url
        client.send_message(QueueUrl=url, MessageBody=body)
        [message] = client.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"]
        assert message["Body"] == body, message
        client.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])


def jobs():
    import drmq

    queue = drmq.Queue("shop-prices")
    job = queue.send(21, keep_result="1min")
    with queue.worker(lambda job: job.data * 2):
        assert job.result(timeout=60) == 42
    queue.schedule("shop-daily", 1, every="24h")
    queue.unschedule("shop-daily")


{"sqs": sqs, "jobs": jobs}[sys.argv[1]]()
