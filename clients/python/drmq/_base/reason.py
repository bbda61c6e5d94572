# SPDX-License-Identifier: Apache-2.0
"""The stored text of an error: the error itself in the first line, then its frames, innermost first, and its causes."""

import itertools
import os
import sysconfig
import traceback
from collections.abc import Iterator

ERRORS_MAX = 6
OWN = os.path.dirname(os.path.dirname(__file__)) + os.sep
STDLIB = sysconfig.get_path("stdlib") + os.sep
MORE = "\n  ..."


def size(text: str) -> int:
    return len(text.encode(errors="replace"))


def shorten(text: str, limit: int) -> str:
    """Keeps both ends, because a long message often ends with its point."""
    if len(data := text.encode(errors="replace")) <= limit:
        return text
    return b" ... ".join((data[: limit * 2 // 3], data[5 - limit // 3 :])).decode(errors="ignore")


def headline(error: BaseException) -> str:
    lines = traceback.TracebackException(type(error), error, None, compact=True).format_exception_only()
    text = "".join(itertools.dropwhile(lambda line: line.startswith(" "), lines))  # a SyntaxError begins with its code
    return text.strip().replace("drmq._errors.", "drmq.", 1)


def related(error: BaseException, label: str, seen: set[int]) -> Iterator[tuple[str, BaseException]]:
    pending = [(label, error)]
    while pending:
        label, error = pending.pop()
        if id(error) in seen:
            continue
        seen.add(id(error))
        yield label, error
        if error.__cause__ is not None:
            pending.append(("Caused by: ", error.__cause__))
        elif error.__context__ is not None and not error.__suppress_context__:
            pending.append(("While handling: ", error.__context__))
        if isinstance(error, BaseExceptionGroup):
            pending += [("Including: ", member) for member in reversed(error.exceptions)]


def frames_of(error: BaseException) -> list[tuple[bool, str]]:
    """Each frame comes with whether it belongs to a library."""
    frames = []
    for frame, line in reversed(list(traceback.walk_tb(error.__traceback__))):
        path = frame.f_code.co_filename
        if not path.startswith((OWN, STDLIB + "asyncio")):
            _, is_installed, short = path.rpartition("-packages" + os.sep)
            is_library = bool(is_installed) or path.startswith((STDLIB, "<"))
            frames.append((is_library, f"\n  at {frame.f_code.co_name} ({short.removeprefix(STDLIB)}:{line})"))
    return [frame for frame, _ in itertools.groupby(frames)]  # a recursion is shown once


def describe(error: BaseException, limit: int) -> str:
    """If space is short, messages get up to two thirds of it, and the application's frames come before others."""
    errors = list(related(error, "", set()))
    if (extra := len(errors) - ERRORS_MAX) > 0:  # the last one is the root cause
        errors[ERRORS_MAX - 1 :] = [(f"({extra} more)\n{errors[-1][0]}", errors[-1][1])]
    heads, frames = [label + headline(one) for label, one in errors], [frames_of(one) for _, one in errors]
    limit -= len(errors) * (len(MORE) + 1)
    room = max(limit * 2 // 3, limit - sum(size(text) for some in frames for _, text in some))
    for done, i in enumerate(sorted(range(len(heads)), key=lambda i: size(heads[i]))):
        heads[i] = shorten(heads[i], room // (len(heads) - done))
        room, limit = room - size(heads[i]), limit - size(heads[i])
    ranked = [
        (is_library, sum(1 for other, _ in some[: min(j, 50)] if other == is_library), i, j)
        for i, some in enumerate(frames)
        for j, (is_library, _) in enumerate(some)
    ]
    kept = set()
    for _, _, i, j in sorted(ranked):
        limit -= size(frames[i][j][1])
        if limit >= 0:
            kept.add((i, j))
    for i, some in enumerate(frames):
        shown = [text for j, (_, text) in enumerate(some) if (i, j) in kept]
        heads[i] += "".join(shown) + (MORE if len(shown) < len(some) else "")
    return "\n".join(heads)


def clear_variables(error: BaseException) -> None:
    """Frees the local variables in the tracebacks of an error and of its causes. The tracebacks stay printable.

    Several frames that an error passes refer to it. These cycles would keep the handler's variables in memory until
    the garbage collector runs, which takes no account of their size.
    """
    pending: list[BaseException | None] = [error]
    seen = set[int]()
    while pending:
        if (one := pending.pop()) is not None and id(one) not in seen:
            seen.add(id(one))
            traceback.clear_frames(one.__traceback__)
            pending += [one.__cause__, one.__context__]
            if isinstance(one, BaseExceptionGroup):
                pending.extend(one.exceptions)
