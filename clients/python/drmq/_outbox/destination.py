# SPDX-License-Identifier: Apache-2.0
"""What the outbox needs of a `Queue`."""

from collections.abc import Callable
from typing import Any, Protocol

from .._base.gateway import Gateway


class Destination(Protocol):
    name: str
    _path: str
    _seconds: float
    _result_group: str | None
    _created_on: Gateway | None
    _has_tasks: Callable[[], bool]

    @property
    def _gateway(self) -> Gateway: ...

    def _create(self) -> None: ...

    def _produce(self, post: Callable[[dict[str, str]], dict[str, Any]]) -> dict[str, Any]: ...

    def job(self, id: str) -> Any: ...
