# SPDX-License-Identifier: Apache-2.0
"""Handlers and tasks with unusual definitions: generators, repeated names and colliding parameters."""

import asyncio
import contextlib
import functools
import importlib
import os
import runpy
import subprocess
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


async def forgetting(value: object) -> object:
    return returning(value)


IDLE: list[Any] = [
    functools.wraps(plain)(lambda value: plain(value)),
    lambda value: plain(value),
    contextlib.contextmanager(plain),
    returning,
    forgetting,
    functools.partial(asynchronous),
]
WORKING: list[Any] = [
    exhausted,
    exhausted_async,
    awaitable,
    lambda _: (n for n in range(3)),
    lambda _: os.walk("."),
]


@pytest.mark.parametrize("function", IDLE[:-1])
def test_a_generator_task_fails(drmq_capture: Capture, function: Any) -> None:
    drmq.App("tasks").task(function).send(1)
    with pytest.raises(drmq.PermanentFailure, match="has not run"):
        drmq_capture.run()


@pytest.mark.parametrize("function", WORKING)
def test_a_task_may_return_a_generator(drmq_capture: Capture, function: Any) -> None:
    drmq.App("tasks").task(function).send(1)
    assert len(drmq_capture.run()) == 1


@pytest.mark.usefixtures("drmq_node")
def test_a_generator_handler_fails() -> None:
    for function in plain, asynchronous:
        with pytest.raises(TypeError, match="generator function"):
            drmq.Queue("q").worker(function)
        with pytest.raises(TypeError, match="generator function"):
            drmq.App("tasks").task(function)
    for n, handler in enumerate([*IDLE, *WORKING]):
        job = (queue := drmq.Queue(f"q{n}")).send(1)
        with queue.worker(handler):
            until(lambda: job.status().state in ("dead", "done", "gone"), WAIT)  # noqa: B023
        assert (job.status().state == "dead") == (handler in IDLE)


def greeter(word: str) -> Any:
    return lambda: word


def holding(words: list[str]) -> Any:
    return lambda: words[0]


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
        (holding(["a"]), holding(["b"])),
        (hiding(lambda: "a"), hiding(lambda: "b")),
    ],
)
def test_a_job_never_runs_another_function(drmq_capture: Capture, functions: Any) -> None:
    first, second = map(drmq.App("tasks").task, functions)
    with pytest.raises(ValueError, match="another function has taken its name"):
        first.options(delay=1).send()
    second.send()
    assert (first(), second(), len(drmq_capture.jobs)) == ("a", "b", 1)
    scheduled = drmq.App("tasks", name="shop").task(every="1h")
    scheduled(functions[0])
    with pytest.raises(ValueError, match="already used by a scheduled function"):
        scheduled(functions[1])


def test_a_script_in_a_package_cannot_send_a_task_by_its_default_name(tmp_path: Path) -> None:
    def run(*arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([sys.executable, *arguments], cwd=tmp_path, capture_output=True, text=True, timeout=WAIT)

    (tmp_path / "store").mkdir()
    (tmp_path / "store/tasks.py").write_text("""if True:
        import drmq.testing
        def work(): pass
        with drmq.testing.Capture() as capture:
            for name in "named", None:
                drmq.App("shop").task(name=name)(work).send()
                print(capture.jobs[-1].task)
    """)
    assert run("store/tasks.py").stdout == "named\ntasks.work\n"
    (tmp_path / "store/__init__.py").touch()
    assert run("-m", "store.tasks").stdout == "named\nstore.tasks.work\n"
    done = run("store/tasks.py")
    assert done.stdout == "named\n" and "python -m store.tasks, or name" in done.stderr


@pytest.mark.parametrize(
    ("errors", "state"),
    [
        ([drmq.PermanentFailure()], "dead"),
        ([drmq.PermanentFailure(), drmq.PermanentFailure()], "dead"),
        ([drmq.Snooze("1h"), drmq.Snooze(0)], "delayed"),
        ([drmq.PermanentFailure(), OSError()], "retrying"),
    ],
)
@pytest.mark.usefixtures("drmq_node")
def test_a_group_counts_as_its_only_exception(errors: list[Exception], state: str) -> None:
    async def fail(error: Exception) -> None:
        raise error

    async def handler(*_: object) -> None:
        async with asyncio.TaskGroup(), asyncio.TaskGroup() as group:
            for error in errors:
                group.create_task(fail(error))

    app, queue, seen = drmq.App("shop"), drmq.Queue("plain"), list[object]()
    app.after_job(lambda job, error: seen.append(type(error)))
    jobs = [app.task(backoff="1h")(handler).send(), queue.send(1)]
    with app.worker(), queue.worker(handler, backoff="1h"):
        until(lambda: [job.status().state for job in jobs] == [state] * 2)
    assert seen == [ExceptionGroup if state == "retrying" else type(errors[0])]


def test_a_second_bind_adds_arguments(drmq_capture: Capture) -> None:
    task: Any = drmq.App("shop").task(lambda *args, **kwargs: None)
    task.bind(1, a=1, b=1).bind(2, b=2).send(0)
    assert (drmq_capture.jobs[0].args, drmq_capture.jobs[0].kwargs) == ([0, 1, 2], {"a": 1, "b": 2})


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
    tasks += [app.task(same := greeter("same")), app.task(same)]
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
