# SPDX-License-Identifier: Apache-2.0
from django.tasks import signals, task
from drmq import Snooze, current_job
from drmq.django import app


def note(word):
    with open("runs", "a") as file:
        print(word, file=file)


@task(takes_context=True)
def double(context, number):
    note(number)
    return [2 * number, context.task_result.id]


@task()
def fail():
    raise KeyError("no luck")


@task()
def unstorable():
    note("unstorable")
    return object()


@task()
def snooze():
    if current_job().snoozes < 2:
        raise Snooze(0)


def triple(number):
    note(number)
    return 3 * number


triples = {alias: app(alias).task(queue="default", keep_result="1h")(triple)
           for alias in ("default", "sqlite", "all_postgres")}


def broken_receiver(**_):
    raise RuntimeError


signals.task_finished.connect(broken_receiver)
