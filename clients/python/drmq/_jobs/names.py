# SPDX-License-Identifier: Apache-2.0
"""The names of tasks. A name has one function, except that a module which is loaded again keeps its tasks."""

import inspect
import os
import sys
import traceback
from collections.abc import Callable
from pathlib import Path
from types import CodeType
from typing import Any, NamedTuple

SCRIPTS = "__main__", "__mp_main__"  # the module names of a script; the second applies in a child of multiprocessing


def script_of(function: Callable[..., Any]) -> Path | None:
    """Returns the function's file if Python was started with its path."""
    main = sys.modules[function.__module__] if function.__module__ in SCRIPTS else None
    file = getattr(main, "__file__", None) if main and not main.__spec__ else None
    return Path(file) if file else None


def name_of(function: Callable[..., Any]) -> str:
    """A script's tasks get the names that they have when a worker imports it."""
    module = function.__module__
    if script := script_of(function):
        module = script.stem
    elif module in SCRIPTS and (spec := sys.modules[module].__spec__):
        module = spec.name
    return f"{module}.{function.__qualname__}"


def check_script(function: Callable[..., Any]) -> str | None:
    """Returns an error message if a worker would give the function another default name."""
    if not (script := script_of(function)):
        return None
    folder, parts = script.absolute().parent, [script.stem]
    while folder.name and (folder / "__init__.py").exists():
        parts.insert(0, folder.name)
        folder = folder.parent
    if len(parts) == 1:
        return None
    module = ".".join(parts)
    return (
        f"a worker knows it as {module}.{function.__qualname__}. Start this script with python -m {module}, or name "
        "the task with app.task(name=...)"
    )


class Definition(NamedTuple):
    function: Callable[..., Any]
    module: CodeType | None  # the code of the module that was being imported; each import creates a new code object


def definition_of(function: Callable[..., Any]) -> Definition:
    codes = (frame.f_code for frame, _ in traceback.walk_stack(inspect.currentframe()))
    return Definition(function, next((code for code in codes if code.co_name == "<module>"), None))


def is_repeated(old: Definition, new: Definition) -> bool:
    """Whether `new` defines the same function as `old` again, so that it may run the jobs that are sent to `old`."""
    if old.module and new.module and old.module is not new.module:
        if os.path.realpath(old.module.co_filename) == os.path.realpath(new.module.co_filename):
            return True
    before, after = (getattr(inspect.unwrap(one.function), "__code__", None) for one in (old, new))
    if before is not after and before == after:  # the module was loaded again, and defines its tasks in a later call
        return True
    return old.function == new.function
