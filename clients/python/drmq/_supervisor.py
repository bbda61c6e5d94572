# SPDX-License-Identifier: Apache-2.0
"""Dead letters, Django's results and pickles name these exceptions by this module."""

from ._worker.supervisor import WorkerDied

__all__ = [
    "WorkerDied",
]
