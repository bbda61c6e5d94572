# SPDX-License-Identifier: Apache-2.0
import drmq

app = drmq.App("tasks", outbox="", ids_per_task=False)  # the variables of libpq select the database


@app.task(name="echo", keep_result="1h")
def echo(value):
    return value


@app.task(name="echo.count")
def count(batch):
    return batch.total
