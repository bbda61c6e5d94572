# SPDX-License-Identifier: Apache-2.0
"""Test cases for boto3: python -m boto_cases FUNCTION [ARGUMENT]..."""
import contextlib
import hashlib
import json
import os
import pathlib
import struct
import sys

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

from traffic import is_transient, keep_sending, record, until

ENDPOINT = os.environ["AWS_ENDPOINT_URL"]


def client(token=None, attempts=None):
    config = Config(retries={"total_max_attempts": attempts}) if attempts else None
    login = {"aws_access_key_id": "drmq", "aws_secret_access_key": "drmq", "aws_session_token": token} if token else {}
    return boto3.client("sqs", endpoint_url=ENDPOINT, config=config, **login)


sqs = client()


def create(name, **attributes):
    return sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"]


def url_of(name):
    return sqs.get_queue_url(QueueName=name)["QueueUrl"]


def attributes_of(url):
    return sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]


def counts(url):
    found = attributes_of(url)
    return [int(found["ApproximateNumberOfMessages" + kind]) for kind in ("", "NotVisible", "Delayed")]


def poll(url, wait=0, **options):
    options["AttributeNames" if sqs.meta.service_model.protocol == "query" else "MessageSystemAttributeNames"] = ["All"]
    return sqs.receive_message(QueueUrl=url, WaitTimeSeconds=wait,
                               MessageAttributeNames=["All"], **options).get("Messages", [])


def receive(url, n=1, **options):
    """Waits for n messages."""
    messages = []

    def has_all():
        messages.extend(poll(url, 5, MaxNumberOfMessages=min(10, n - len(messages)), **options))
        return len(messages) == n
    until(has_all)
    return messages


def bodies(messages):
    return [m["Body"] for m in messages]


def delete(url, messages):
    entries = [{"Id": str(i), "ReceiptHandle": m["ReceiptHandle"]} for i, m in enumerate(messages)]
    result = sqs.delete_message_batch(QueueUrl=url, Entries=entries)
    assert len(result["Successful"]) == len(messages), result


@contextlib.contextmanager
def fails(code, text=""):
    try:
        yield
    except ClientError as e:
        assert e.response["Error"]["Code"] == code and text in e.response["Error"]["Message"], e.response
    else:
        raise AssertionError(f"Expected the error {code}")


def attributes_md5(attributes):
    def framed(data):
        return struct.pack(">I", len(data)) + data

    digest = hashlib.md5()
    for name, a in sorted(attributes.items()):
        value = b"\2" + framed(a["BinaryValue"]) if "BinaryValue" in a else b"\1" + framed(a["StringValue"].encode())
        digest.update(framed(name.encode()) + framed(a["DataType"].encode()) + value)
    return digest.hexdigest()


# ---- The API ----

def messages():
    url = create("messages", VisibilityTimeout="600")
    body = 'Gr\u00fc\u00dfe \U0001f600 "\\\n'
    attributes = {
        "text": {"DataType": "String", "StringValue": "\u00e4"},
        "count": {"DataType": "Number.int", "StringValue": "42"},
        "Blob": {"DataType": "Binary", "BinaryValue": b"\0\xff"},
    }
    sent = sqs.send_message(QueueUrl=url, MessageBody=body, MessageAttributes=attributes)
    assert sent["MD5OfMessageBody"] == hashlib.md5(body.encode()).hexdigest()
    assert sent["MD5OfMessageAttributes"] == attributes_md5(attributes)
    sqs.send_message(QueueUrl=url, MessageBody="later", DelaySeconds=900)

    first, = receive(url)
    assert (first["Body"], first["MessageAttributes"], first["MessageId"]) == (body, attributes, sent["MessageId"])
    assert first["MD5OfBody"] == sent["MD5OfMessageBody"]
    assert first["MD5OfMessageAttributes"] == attributes_md5(attributes)
    assert first["Attributes"]["ApproximateReceiveCount"] == "1"
    assert poll(url) == []
    until(lambda: counts(url) == [0, 1, 1])

    # More failures than DRMQ's default of five make no dead letter.
    message = first
    for n in range(2, 9):
        sqs.change_message_visibility(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=0)
        message, = receive(url)
        assert (message["MessageId"], message["Attributes"]["ApproximateReceiveCount"]) == (sent["MessageId"], str(n))
    for _ in range(2):
        sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])

    largest = "\u00e4" * (512 * 1024)
    sqs.send_message(QueueUrl=url, MessageBody=largest)
    with fails("InvalidParameterValue"):
        sqs.send_message(QueueUrl=url, MessageBody=largest + "x")
    sqs.send_message_batch(QueueUrl=url, Entries=[{"Id": str(i), "MessageBody": str(i)} for i in range(9)])
    batch = receive(url, 10)
    assert sorted(bodies(batch)) == [*"012345678", largest]
    delete(url, batch)
    until(lambda: counts(url) == [0, 0, 1])
    sqs.purge_queue(QueueUrl=url)
    until(lambda: counts(url) == [0, 0, 0])


def differences():
    """docs/sqs.md lists these differences from Amazon's service."""
    url = create("differences.fifo", FifoQueue="true", ContentBasedDeduplication="true", VisibilityTimeout="600")

    def send(*names):
        for name in names:
            sqs.send_message(QueueUrl=url, MessageBody=name, MessageGroupId=name)

    send("retried", "waiting")
    for _ in range(4):
        message, = receive(url)
        assert message["Body"] == "retried"
        sqs.change_message_visibility(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=0)

    sqs.purge_queue(QueueUrl=url)
    send("waiting", "new")
    assert bodies(receive(url) + poll(url)) == ["new"]


def errors():
    """Applications catch these errors by class or by code."""
    url = create("errors", VisibilityTimeout="5")
    entry = {"Id": "a", "MessageBody": "x"}
    e, legacy = sqs.exceptions, "AWS.SimpleQueueService."
    for kind, code, call in (
        (e.QueueDoesNotExist, legacy + "NonExistentQueue", lambda: url_of("missing")),
        (e.QueueDoesNotExist, legacy + "NonExistentQueue",
         lambda: sqs.send_message(QueueUrl=url + "2", MessageBody="x")),
        (e.QueueNameExists, "QueueAlreadyExists", lambda: create("errors", VisibilityTimeout="6")),
        (e.EmptyBatchRequest, legacy + "EmptyBatchRequest", lambda: sqs.send_message_batch(QueueUrl=url, Entries=[])),
        (e.BatchEntryIdsNotDistinct, legacy + "BatchEntryIdsNotDistinct",
         lambda: sqs.send_message_batch(QueueUrl=url, Entries=[entry, entry])),
        (e.ReceiptHandleIsInvalid, "ReceiptHandleIsInvalid",
         lambda: sqs.delete_message(QueueUrl=url, ReceiptHandle="x")),
        (e.InvalidMessageContents, "InvalidMessageContents", lambda: sqs.send_message(QueueUrl=url, MessageBody="\1")),
        (e.UnsupportedOperation, legacy + "UnsupportedOperation",
         lambda: sqs.add_permission(QueueUrl=url, Label="a", AWSAccountIds=["1"], Actions=["*"])),
    ):
        try:
            call()
        except kind as error:
            assert error.response["Error"]["Code"] == code, error.response
        else:
            raise AssertionError(f"Expected the error {code}")

    for name, value in (("KmsMasterKeyId", "alias/key"), ("Policy", '{"Statement":[{}]}')):
        try:
            create("unsupported", **{name: value})
        except ClientError as error:
            assert "not supported" in error.response["Error"]["Message"], error.response
    assert "QueueUrls" not in sqs.list_queues(QueueNamePrefix="unsupported")


def lists_and_maps(name: str) -> None:
    """The query protocol has its own name for each of them."""
    url = sqs.create_queue(QueueName=name, tags={"a": "1", "b": ""})["QueueUrl"]
    assert url.startswith(ENDPOINT), url
    sqs.tag_queue(QueueUrl=url, Tags={"c d": "+="})
    sqs.untag_queue(QueueUrl=url, TagKeys=["a"])
    assert sqs.list_queue_tags(QueueUrl=url)["Tags"] == {"b": "", "c d": "+="}
    source = create(name + "-source")
    policy = json.dumps({"deadLetterTargetArn": attributes_of(url)["QueueArn"], "maxReceiveCount": 2})
    sqs.set_queue_attributes(QueueUrl=source, Attributes={"RedrivePolicy": policy})
    assert sqs.list_dead_letter_source_queues(QueueUrl=url)["queueUrls"] == [source]
    assert sqs.list_queues(QueueNamePrefix=name)["QueueUrls"] == [url, source]

    body, trace = " <a>&amp;]]>\r\n%41+ ", "Root=1-5759e988-bd862e3fe1be46a994272793"
    system = {"AWSTraceHeader": {"DataType": "String", "StringValue": trace}}
    result = sqs.send_message_batch(QueueUrl=url, Entries=[
        {"Id": "1", "MessageBody": body, "MessageSystemAttributes": system}, {"Id": "2", "MessageBody": "\1"}])
    assert [e["Id"] for e in result["Successful"]] == ["1"], result
    assert [(e["Id"], e["SenderFault"]) for e in result["Failed"]] == [("2", True)], result
    message, = receive(url)
    assert (message["Body"], message["Attributes"]["AWSTraceHeader"]) == (body, trace), message
    entry = {"Id": "1", "ReceiptHandle": message["ReceiptHandle"], "VisibilityTimeout": 0}
    assert sqs.change_message_visibility_batch(QueueUrl=url, Entries=[entry])["Successful"] == [{"Id": "1"}]
    sqs.delete_queue(QueueUrl=source)
    with fails("InvalidAction", "SNS is not supported"):
        boto3.client("sns", endpoint_url=ENDPOINT).create_topic(Name=name)


def dead_letters():
    dead = create("failed")
    arn = attributes_of(dead)["QueueArn"]
    url = create("fragile", RedrivePolicy=json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": 2}))
    assert sqs.list_dead_letter_source_queues(QueueUrl=dead)["queueUrls"] == [url]
    attributes = {"tenant": {"DataType": "String", "StringValue": "a"}}
    sqs.send_message(QueueUrl=url, MessageBody="poison", MessageAttributes=attributes)
    for _ in range(2):
        receive(url, VisibilityTimeout=1)
    until(lambda: counts(url) == [1, 0, 0])
    assert poll(url) == []
    until(lambda: counts(dead) == [1, 0, 0])

    sqs.start_message_move_task(SourceArn=arn)
    message, = receive(url)
    assert (message["Body"], message["MessageAttributes"]) == ("poison", attributes), message
    until(lambda: counts(dead) == [0, 0, 0])


# ---- Failover ----

def send_numbers(name):
    url = url_of(name)

    def send(n):
        fifo = {"MessageGroupId": f"g{n % 4}", "MessageDeduplicationId": str(n)} if name.endswith(".fifo") else {}
        sqs.send_message(QueueUrl=url, MessageBody=str(n), **fifo)
    keep_sending(send)


def work(name):
    url = url_of(name)
    while True:
        try:
            for message in poll(url, 5, MaxNumberOfMessages=10):
                record("done", message["Body"])
                sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
        except Exception as error:
            if not is_transient(error):
                raise


# ---- Other features ----

def expect(name, *expected):
    """Receives and deletes exactly these bodies."""
    url = url_of(name)
    found = receive(url, len(expected)) if expected else []
    assert sorted(bodies(found)) == sorted(expected), found
    if found:
        delete(url, found)
    assert poll(url) == []


def foreign_messages(name):
    """A value that is no valid SQS body must not block the messages after it."""
    found = receive(url_of(name), 3)
    for message in found:
        assert message["MD5OfBody"] == hashlib.md5(message["Body"].encode()).hexdigest(), message
    text, = (m for m in found if m["Body"] == "text")
    assert text["MessageAttributes"]["source"] == {"DataType": "String", "StringValue": "kafka"}, text
    delete(url_of(name), found)


def permissions(revoked):
    """The session token is that of a user who may use the queues named app-*."""
    url = create("app-jobs")
    sqs.send_message(QueueUrl=url, MessageBody="mine")
    expect("app-jobs", "mine")
    assert sqs.list_queues()["QueueUrls"] == [url]

    secrets = url.replace("app-jobs", "secrets")
    for call in (
        lambda: create("other"),
        lambda: sqs.send_message(QueueUrl=secrets, MessageBody="x"),
        lambda: poll(secrets),
        lambda: attributes_of(secrets),
        lambda: sqs.list_queue_tags(QueueUrl=secrets),
        lambda: sqs.tag_queue(QueueUrl=secrets, Tags={"a": "b"}),
        lambda: sqs.set_queue_attributes(QueueUrl=secrets, Attributes={"DelaySeconds": "9"}),
        lambda: sqs.purge_queue(QueueUrl=secrets),
        lambda: sqs.delete_queue(QueueUrl=secrets),
    ):
        with fails("AccessDenied", "app"):
            call()

    with fails("InvalidClientTokenId"):
        client(revoked).send_message(QueueUrl=url, MessageBody="x")
    anonymous = boto3.client("sqs", endpoint_url=ENDPOINT, aws_access_key_id="app", aws_secret_access_key="x")
    with fails("AccessDenied", "AWS_SESSION_TOKEN"):
        anonymous.send_message(QueueUrl=url, MessageBody="x")


def send_until_error(name, size):
    """Returns the number of acknowledged messages, and the error."""
    url, impatient = url_of(name), client(attempts=1)
    for n in range(200):
        try:
            impatient.send_message(QueueUrl=url, MessageBody=f"{n} {os.urandom(size // 2).hex()}")
        except ClientError as error:
            return n, error.response
    raise AssertionError("No send failed")


def quota(name):
    _, error = send_until_error(name, 500_000)
    assert error["Error"]["Code"] == "RequestThrottled" and "quota" in error["Error"]["Message"], error


def full_disk(name, ballast):
    n, error = send_until_error(name, 500_000)
    assert n > 0 and error["ResponseMetadata"]["HTTPStatusCode"] == 503 and "full" in error["Error"]["Message"], error
    # Workers can go on, which is what frees the space.
    url = url_of(name)
    found = receive(url, n, VisibilityTimeout=600)
    assert sorted(int(body.split()[0]) for body in bodies(found)) == list(range(n)), "Not what was acknowledged"
    for message in found:
        sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])

    def accepts():
        with contextlib.suppress(ClientError):
            return client(attempts=1).send_message(QueueUrl=url, MessageBody="again")
    os.unlink(ballast)
    until(accepts)


def describe_all():
    return {url.rsplit("/", 1)[1]: [attributes_of(url), sqs.list_queue_tags(QueueUrl=url).get("Tags")]
            for url in sqs.list_queues(QueueNamePrefix="kept")["QueueUrls"]}


def send_kept():
    return sqs.send_message(QueueUrl=url_of("kept.fifo"), MessageBody="once", MessageGroupId="g")


def before_backup():
    arn = attributes_of(create("kept-dead"))["QueueArn"]
    url = create("kept", VisibilityTimeout="700", MessageRetentionPeriod="86400", ReceiveMessageWaitTimeSeconds="3",
                 RedrivePolicy=json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": 7}))
    sqs.tag_queue(QueueUrl=url, Tags={"team": "billing = \u00e4", "empty": ""})
    create("kept.fifo", FifoQueue="true", ContentBasedDeduplication="true")
    send_kept()
    sqs.send_message(QueueUrl=url, MessageBody="deleted")
    expect("kept", "deleted")
    sqs.send_message(QueueUrl=url, MessageBody="waiting")
    until(lambda: counts(url) == counts(url_of("kept.fifo")) == [1, 0, 0])
    state = describe_all()
    assert len(state) == 3 and state["kept"][1] == {"team": "billing = \u00e4", "empty": ""}, state
    pathlib.Path("state").write_text(json.dumps(state))


def slow_tenant():
    """There are 50 consumers. Those that get a slow job keep it, and the others finish theirs at once."""
    url = create("tenants", VisibilityTimeout="3600")

    def send(tenant, n):
        for first in range(0, n, 10):
            sqs.send_message_batch(QueueUrl=url, Entries=[
                {"Id": str(i), "MessageBody": tenant, "MessageGroupId": tenant} for i in range(first, first + 10)])

    send("slow", 100)
    send("quick", 150)
    n_slow = n_quick = 0
    while n_quick < 150:
        messages = receive(url)
        if bodies(messages) == ["quick"]:
            delete(url, messages)
            n_quick += 1
        else:
            n_slow += 1
        assert n_slow <= 25, f"{150 - n_quick} quick jobs are waiting"
    print(f"The slow tenant held {n_slow} of 50 consumers")
    assert set(bodies(receive(url, 50 - n_slow))) == {"slow"}


def after_restore():
    until(lambda: counts(url_of("kept")) == counts(url_of("kept.fifo")) == [1, 0, 0])
    assert describe_all() == json.loads(pathlib.Path("state").read_text()), describe_all()
    send_kept()
    expect("kept", "waiting")
    expect("kept.fifo", "once")


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
