# SPDX-License-Identifier: Apache-2.0
"""How many jobs a worker fetches ahead, on a simulated clock."""

from types import SimpleNamespace

import pytest

from drmq._worker import leases


@pytest.mark.parametrize(("at_once", "idle_seconds", "expected"), [(1, 0, 100), (1, 1, 100), (100, 0, 5000)])
def test_a_worker_fetches_what_it_can_finish(
    monkeypatch: pytest.MonkeyPatch, at_once: int, idle_seconds: int, expected: int
) -> None:
    worker, now = leases.LeaseHolder(100, "30s", 8000, None), 1.0
    monkeypatch.setattr(leases, "time", SimpleNamespace(monotonic=lambda: now))
    for _ in range(5000):
        now += idle_seconds + 0.001 / at_once
        worker._ran(1, 0.001)
    assert abs(worker._ahead - expected) <= 1
