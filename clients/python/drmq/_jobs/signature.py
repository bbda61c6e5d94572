# SPDX-License-Identifier: Apache-2.0
"""The parameters of a task. A decorator may supply some of those that its function declares."""

import inspect
from annotationlib import Format
from collections.abc import Callable, Mapping, Sequence
from typing import Any

VARIADIC = inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD


def signature_of(function: Callable[..., Any], follow_wrapped: bool = True) -> inspect.Signature:
    """Like inspect.signature, but annotations may name classes that are defined later or only for a type checker."""
    return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)


def may_supply_arguments(function: Callable[..., Any]) -> bool:
    """A decorator that sets __signature__ has declared exactly what it takes."""
    return hasattr(function, "__wrapped__") and not hasattr(function, "__signature__")


def left_to_decorator(function: Any, args: Sequence[Any], kwargs: Mapping[str, Any]) -> list[str] | None:
    """Checks whether a decorator may accept arguments that do not fit the signature of the function that it wraps.

    Returns None if it cannot. Otherwise it returns the required parameters that have no argument, which the decorator
    would have to supply. That list is empty if the decorator's signature has no *args or **kwargs.
    """
    if not may_supply_arguments(function):
        return None
    try:
        outer = signature_of(function, follow_wrapped=False)
        outer.bind(*args, **kwargs)
        if not any(one.kind in VARIADIC for one in outer.parameters.values()):
            return []
        passed_on = {name: value for name, value in kwargs.items() if name not in outer.parameters}
        given = (inner := signature_of(function)).bind_partial(*args, **passed_on).arguments.keys() | kwargs.keys()
    except TypeError, ValueError:
        return None
    required = (one.name for one in inner.parameters.values() if one.default is one.empty and one.kind not in VARIADIC)
    return [name for name in required if name not in given]
