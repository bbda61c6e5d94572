# SPDX-License-Identifier: Apache-2.0
"""The tasks of actions.js."""

import threading

import drmq

app = drmq.App("shop")


@app.task(attempts=1)
def charge(error: str) -> str:
    if error:
        raise RuntimeError(error)
    return "paid"


@app.task
def hang() -> None:
    threading.Event().wait()


@app.task
def reconcile() -> None:
    charge.batch(["", "HTTP 500 ledger locked", ""])
