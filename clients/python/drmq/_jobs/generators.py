# SPDX-License-Identifier: Apache-2.0
"""Calling a generator function does not run its body, so such a handler would succeed without doing its work."""

import functools
import inspect
import sys
from types import AsyncGeneratorType, FunctionType, GeneratorType
from typing import Any

from .._base.errors import PermanentFailure
from .._base.log import log

ADVICE = "A handler must be a plain or an async function without yield"


def check_handler(handler: Any) -> None:
    """Rejects the obvious case before any job has failed. A generator with types.coroutine is awaited, and does run."""
    function = handler.__func__ if inspect.ismethod(handler) else handler
    flags = function.__code__.co_flags if type(function) is FunctionType else 0
    if flags & (inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR) and not flags & inspect.CO_ITERABLE_COROUTINE:
        raise TypeError(f"The handler is a generator function, whose body would never run. {ADVICE}")


@functools.lru_cache(maxsize=100)
def warn_once(text: str) -> None:
    log.warning("%s", text)


def is_unstarted(value: Any) -> bool:
    if type(value) is GeneratorType:
        return inspect.getgeneratorstate(value) == inspect.GEN_CREATED
    return inspect.getasyncgenstate(value) == inspect.AGEN_CREATED


def checked(value: Any, handler: Any) -> Any:
    """Returns the value of a handler, unless it shows that the handler's own body has not run.

    Any other function has run, so the generator that it returns only causes a warning. A generator expression, or a
    generator of the standard library such as that of os.walk, is an ordinary value.
    """
    if type(value) not in (GeneratorType, AsyncGeneratorType) or not is_unstarted(value):
        return value
    text = f"The body of the generator {value.__qualname__} has not run"
    for function in inspect.unwrap(handler), type(handler).__call__:
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise PermanentFailure(f"{text}. {ADVICE}")
    frame: Any = value.gi_frame if type(value) is GeneratorType else value.ag_frame
    package = str(frame.f_globals.get("__name__")).partition(".")[0]
    if frame.f_code.co_name != "<genexpr>" and package not in sys.stdlib_module_names:
        warn_once(f"{text}, although the job that returned it counts as done")
    return value
