# SPDX-License-Identifier: Apache-2.0
"""Decides whether a second task with the same name is another function, or the first one defined again."""

import inspect
import os
import traceback
from collections.abc import Callable
from types import CodeType, FunctionType, MethodType
from typing import Any, NamedTuple

DEPTH_MAX = 8  # of the functions in closures that are compared
UNSET = object()
PLAIN = str, bytes, int, float, type(None)


class Definition(NamedTuple):
    function: Callable[..., Any]
    module: CodeType | None  # the module's code that was running; each import has an object of its own


def definition_of(function: Callable[..., Any]) -> Definition:
    codes = (frame.f_code for frame, _ in traceback.walk_stack(inspect.currentframe()))
    return Definition(function, next((code for code in codes if code.co_name == "<module>"), None))


def is_repeated(old: Definition, new: Definition) -> bool:
    """Whether the jobs that are sent to the old function may run the new one."""
    if old.module and new.module and old.module is not new.module:
        if os.path.realpath(old.module.co_filename) == os.path.realpath(new.module.co_filename):
            return True
    before, after = (getattr(inspect.unwrap(one.function), "__code__", None) for one in (old, new))
    if before is not after and before == after:  # the module was loaded again, and defines its tasks in a later call
        return True
    return is_same(old.function, inspect.unwrap(new.function, stop=lambda one: is_same(old.function, one)))


def captured(function: FunctionType) -> list[object]:
    values = [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
    for cell in function.__closure__ or ():
        try:
            values.append(cell.cell_contents)
        except ValueError:  # a variable that is assigned later, such as the task itself
            values.append(UNSET)
    return values


def is_same(old: object, new: object, depth: int = 0, ignores_objects: bool = False) -> bool:
    """Two calls of a factory give the same function if it captures equal values.

    With `ignores_objects`, only code and plain values count, because each call of an app's factory makes new objects.
    """
    if old is new or new is UNSET or depth > DEPTH_MAX:
        return True
    try:
        if type(old) is FunctionType and type(new) is FunctionType:
            pairs = zip(captured(old), captured(new), strict=True)
            return old.__code__ is new.__code__ and all(is_same(*pair, depth + 1, ignores_objects) for pair in pairs)
        if type(old) is type(new) and hasattr(old, "__wrapped__"):  # a task, or a function with a cache
            inner = old.__wrapped__, new.__wrapped__  # type: ignore[attr-defined]
            return is_same(*inner, depth + 1, ignores_objects)
        if ignores_objects and type(old) is MethodType and type(new) is MethodType:
            return is_same(old.__func__, new.__func__, depth + 1, ignores_objects)
        if ignores_objects and not isinstance(old, PLAIN):
            return True
        return bool(old == new)
    except Exception:  # some values, such as arrays, cannot be compared
        return False
