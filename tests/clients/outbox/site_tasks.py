# SPDX-License-Identifier: Apache-2.0
import importlib
import os

from drmq import Snooze, current_job
from drmq.django import PACKAGE, app

api = importlib.import_module(os.environ.get("TASKS_API", PACKAGE))  # an application may use the backport on Django 6


def note(word):
    with open("runs", "a") as file:
        print(word, file=file)


@api.task(takes_context=True)
def double(context, number):
    note(number)
    if hasattr(context, "save_metadata"):
        context.metadata["seen"] = number
        context.save_metadata()
    return [2 * number, context.task_result.id]


@api.task()
def fail():
    raise KeyError("no luck")


@api.task()
def unstorable():
    note("unstorable")
    return object()


@api.task()
def snooze():
    if current_job().snoozes < 2:
        raise Snooze(0)


def triple(number):
    note(number)
    return 3 * number


triples = {alias: app(alias).task(queue="default", keep_result="1h")(triple)
           for alias in ("sqlite", "all_sqlite", "all_postgres")}


def broken_receiver(**_):
    raise RuntimeError


importlib.import_module(f"{PACKAGE}.signals").task_finished.connect(broken_receiver)
