# SPDX-License-Identifier: Apache-2.0
"""OpenTelemetry spans for sending and running jobs. Without that package, these functions do nothing."""

import contextlib
import functools
import importlib
from collections.abc import Iterator, Mapping
from typing import Any

from .errors import Snooze

NOTHING = contextlib.nullcontext()


@functools.cache
def api() -> tuple[Any, Any, Any] | None:
    try:
        trace, propagate, context = (
            importlib.import_module(f"opentelemetry.{name}") for name in ("trace", "propagate", "context")
        )
    except ImportError:
        return None
    return trace, propagate, context


@functools.cache
def tracer(trace: Any) -> Any:
    return trace.get_tracer("drmq")


def attributes(queue: str) -> dict[str, str]:
    return {"messaging.system": "drmq", "messaging.destination.name": queue}


@contextlib.contextmanager
def sending(name: str, queue: str) -> Iterator[dict[str, str]]:
    """Yields the headers that continue the trace."""
    headers: dict[str, str] = {}
    if not (modules := api()):
        yield headers
        return
    trace, propagate, _ = modules
    with tracer(trace).start_as_current_span(f"send {name}", None, trace.SpanKind.PRODUCER, attributes(queue)):
        propagate.inject(headers)
        yield headers


def processing(name: str, queue: str, id: str, headers: Mapping[str, str]) -> contextlib.AbstractContextManager[None]:
    return _processing(modules, name, queue, id, headers) if (modules := api()) else NOTHING


@contextlib.contextmanager
def _processing(modules: Any, name: str, queue: str, id: str, headers: Mapping[str, str]) -> Iterator[None]:
    trace, propagate, context = modules
    token = context.attach(propagate.extract(headers, context.Context()))  # this also makes the baggage current
    try:
        fields, snooze = attributes(queue) | {"messaging.message.id": id}, None
        with tracer(trace).start_as_current_span(f"process {name}", None, trace.SpanKind.CONSUMER, fields):
            try:
                yield
            except Snooze as raised:  # the span would record it as an error
                snooze = raised
        if snooze:
            raise snooze
    finally:
        context.detach(token)
