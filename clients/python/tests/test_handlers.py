# SPDX-License-Identifier: Apache-2.0
"""Handlers and tasks with unusual definitions: generators, repeated names and colliding parameters."""

import asyncio
import functools
import importlib
import os
import runpy
import sys
import types
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest

import drmq
from drmq.testing import Capture
from support import WAIT, until


def plain(value: object) -> Iterator[object]:
    yield lambda: value


async def asynchronous(value: object) -> AsyncIterator[object]:
    yield lambda: value


async def returning(value: object) -> object:
    return plain(value)


def exhausted(value: object) -> object:
    list(generator := plain(value))
    return generator


async def exhausted_async(value: object) -> object:
    async for _ in (generator := asynchronous(value)):
        pass
    return generator


@types.coroutine
def awaitable(_: object) -> Any:
    yield


IDLE: list[Any] = [functools.wraps(plain)(lambda value: plain(value)), functools.partial(asynchronous)]
WORKING: list[Any] = [
    returning,
    exhausted,
    exhausted_async,
    awaitable,
    lambda _: (n for n in range(3)),
    lambda _: os.walk("."),
]


@pytest.mark.parametrize("function", [plain, asynchronous, IDLE[0]])
def test_a_generator_task_fails(drmq_capture: Capture, function: Any) -> None:
    drmq.App("tasks").task(function).send(1)
    with pytest.raises(drmq.PermanentFailure, match="has not run"):
        drmq_capture.run()


@pytest.mark.parametrize("function", WORKING)
def test_a_task_may_return_a_generator(drmq_capture: Capture, function: Any) -> None:
    drmq.App("tasks").task(function).send(1)
    assert len(drmq_capture.run()) == 1


def test_a_returned_generator_gets_one_warning(drmq_capture: Capture, caplog: pytest.LogCaptureFixture) -> None:
    def rows() -> Iterator[int]:
        yield 1

    drmq.App("tasks").task(lambda _: rows()).send_many([1, 2])
    assert len(drmq_capture.run()) == 2 and caplog.text.count("has not run") == 1


@pytest.mark.usefixtures("drmq_node")
def test_a_generator_handler_fails() -> None:
    for function in plain, asynchronous:
        with pytest.raises(TypeError, match="generator function"):
            drmq.Queue("q").worker(function)
    for n, handler in enumerate([*IDLE, *WORKING]):
        job = (queue := drmq.Queue(f"q{n}")).send(1)
        with queue.worker(handler):
            until(lambda: job.status().state in ("dead", "done", "gone"), WAIT)  # noqa: B023
        assert (job.status().state == "dead") == (handler in IDLE)


def greeter(word: str) -> Any:
    return lambda: word


def wrapping(function: Any) -> Any:
    return functools.wraps(function)(lambda: function())


def hiding(function: Any) -> Any:
    return lambda: function()


@pytest.mark.parametrize(
    "functions",
    [
        (greeter("a"), greeter("b")),
        (wrapping(greeter("a")), wrapping(greeter("b"))),
        (lambda: "a", lambda: "b"),
        (hiding(lambda: "a"), hiding(lambda: "b")),
    ],
)
def test_a_job_never_runs_another_function(
    drmq_capture: Capture, caplog: pytest.LogCaptureFixture, functions: Any
) -> None:
    first, second = map(drmq.App("tasks").task, functions)
    assert "Two functions have the task name" in caplog.text
    with pytest.raises(ValueError, match="another function has taken its name"):
        first.options(delay=1).send()
    second.send()
    assert (first(), second(), len(drmq_capture.jobs)) == ("a", "b", 1)
    scheduled = drmq.App("tasks", name="shop").task(every="1h")
    scheduled(functions[0])
    with pytest.raises(ValueError, match="already used by a scheduled function"):
        scheduled(functions[1])


def test_a_factory_may_run_again_with_new_objects(drmq_capture: Capture, caplog: pytest.LogCaptureFixture) -> None:
    app = drmq.App("tasks", name="shop")

    class Site:
        def __init__(self) -> None:
            self.tasks: list[Any] = [app.task(self.deliver), app.task(every="1h")(lambda: bool(self))]

        def deliver(self) -> None:
            pass

    for task in Site().tasks + Site().tasks:
        task.send()
    assert len(drmq_capture.run()) == 4 and "defined again with other objects" in caplog.text


def test_a_task_may_be_defined_again(
    drmq_capture: Capture, caplog: pytest.LogCaptureFixture, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    app, file = drmq.App("tasks", name="shop"), tmp_path / "again.py"
    monkeypatch.setitem(sys.modules, "again_app", types.SimpleNamespace(app=app))
    monkeypatch.syspath_prepend(tmp_path)
    source = "from again_app import app\n@app.task(every='1h')\ndef work(): return {}\n"
    file.write_text(source.format(1))
    tasks = [(module := importlib.import_module("again")).work]
    file.write_text("\n" + source.format(22))
    tasks += [importlib.reload(module).work, runpy.run_path(str(file), run_name="again")["work"]]
    tasks += [app.task(greeter("same")), app.task(greeter("same"))]
    del sys.modules["again"]
    for task in tasks:
        task.send()
    assert len(drmq_capture.run()) == 5 and not caplog.text


@pytest.mark.parametrize("name", ["self", "cls", "function", "args", "kwargs", "task", "job", "name", "data", "queue"])
def test_any_name_can_be_a_keyword_argument(drmq_capture: Capture, name: str) -> None:
    app, named, seen = drmq.App("tasks"), {name: 1}, []

    @app.task(soft_timeout="10min")
    def note(*_: object, **given: int) -> None:
        seen.append(given)

    @app.task
    def parent(_: int) -> None:
        note.chain(**named)

    note(**named)
    note.send(**named)
    asyncio.run(note.send_async(**named))
    callback: Any = note.bind(**named)
    parent.batch([1], then=callback)
    drmq_capture.run()
    assert seen == [named] * 5
