# SPDX-License-Identifier: Apache-2.0
"""The parameters of a task. A decorator may supply some of those that its function declares."""

import inspect
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any

OPTIONS: dict[str, Any] = {}
if sys.version_info >= (3, 14):  # annotations may name classes that do not exist yet, or only for a type checker
    import annotationlib

    OPTIONS["annotation_format"] = annotationlib.Format.FORWARDREF


def signature_of(function: Callable[..., Any]) -> inspect.Signature:
    return inspect.signature(function, **OPTIONS)


def may_supply_arguments(function: Callable[..., Any]) -> bool:
    """A decorator that sets __signature__ has declared exactly what it takes."""
    return hasattr(function, "__wrapped__") and not hasattr(function, "__signature__")


def suits_decorator(function: Any, args: Sequence[Any], kwargs: Mapping[str, Any]) -> bool:
    """Whether a decorator may accept these arguments, although the function itself does not."""
    if not may_supply_arguments(function):
        return False
    try:
        outer = inspect.signature(function, follow_wrapped=False, **OPTIONS)
        outer.bind(*args, **kwargs)
        if any(one.kind in (one.VAR_POSITIONAL, one.VAR_KEYWORD) for one in outer.parameters.values()):
            passed_on = {name: value for name, value in kwargs.items() if name not in outer.parameters}
            signature_of(function).bind_partial(*args, **passed_on)
    except (TypeError, ValueError):
        return False
    return True
