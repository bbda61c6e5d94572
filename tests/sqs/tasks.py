# SPDX-License-Identifier: Apache-2.0
"""A Celery application, configured as in docs/sqs.md. Run as a program, it submits tasks."""
import json
import os
import time

from celery import Celery

from traffic import keep_sending, record

app = Celery("tasks", broker=os.environ["AWS_ENDPOINT_URL"].replace("http://", "sqs://"))
app.conf.task_acks_late = True
app.conf.broker_transport_options = {"visibility_timeout": int(os.environ.get("VISIBILITY_TIMEOUT", 3600))}
if "PREDEFINED_QUEUES" in os.environ:
    app.conf.broker_transport_options["predefined_queues"] = json.loads(os.environ["PREDEFINED_QUEUES"])


@app.task(name="tasks.note")
def note(n):
    record("done", n)


@app.task(name="tasks.flaky", bind=True)
def flaky(self, n, due):
    if time.time() < due:
        record("early", n)
    if self.request.retries < 2:
        raise self.retry(countdown=0.2)
    record("done", n)


if __name__ == "__main__":
    # The margin allows for the rounding of Celery's timer.
    keep_sending(lambda n: flaky.apply_async((n, time.time() + 0.9), countdown=1))
