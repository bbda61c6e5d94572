# SPDX-License-Identifier: Apache-2.0
"""Calling a generator function does not run its body, so such a handler would succeed without doing its work."""

import inspect
import sys
from types import AsyncGeneratorType, CoroutineType, FunctionType, GeneratorType
from typing import Any

from .._base.errors import PermanentFailure

ADVICE = "A handler must be a plain or an async function without yield"


def check_handler(handler: Any) -> None:
    """Rejects a handler that is a generator function, so that the mistake shows before any job fails.

    A generator with the decorator types.coroutine is accepted, because it is awaited, and so does run.
    """
    function = handler.__func__ if inspect.ismethod(handler) else handler
    flags = function.__code__.co_flags if type(function) is FunctionType else 0
    if flags & (inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR) and not flags & inspect.CO_ITERABLE_COROUTINE:
        raise TypeError(f"The handler is a generator function, whose body would never run. {ADVICE}")


def is_unstarted(value: Any) -> bool:
    if type(value) is GeneratorType:
        return inspect.getgeneratorstate(value) == inspect.GEN_CREATED
    return inspect.getasyncgenstate(value) == inspect.AGEN_CREATED


def checked(value: Any) -> Any:
    """Returns the value of a handler, unless it shows that the handler's own body has not run.

    A generator expression, or a generator of the standard library such as that of os.walk, is an ordinary value.
    """
    if type(value) is CoroutineType and inspect.getcoroutinestate(value) == inspect.CORO_CREATED:
        value.close()
        raise PermanentFailure(f"The body of the coroutine {value.__qualname__} has not run. The handler must await it")
    # A function with @contextmanager returns an object that keeps the generator in its attribute `gen`.
    body = getattr(value, "gen", None) if type(value).__module__ == "contextlib" else value
    if type(body) not in (GeneratorType, AsyncGeneratorType) or not is_unstarted(body):
        return value
    generator: Any = body
    frame = generator.gi_frame if type(body) is GeneratorType else generator.ag_frame
    package = str(frame.f_globals.get("__name__")).partition(".")[0]
    if frame.f_code.co_name == "<genexpr>" or package in sys.stdlib_module_names:
        return value
    raise PermanentFailure(f"The body of the generator {generator.__qualname__} has not run. {ADVICE}")
