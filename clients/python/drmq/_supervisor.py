# SPDX-License-Identifier: Apache-2.0
"""Keeps this module's name importable, because dead letters, Django's results and pickles refer to it.

They store the full names of the exceptions below, which are defined elsewhere.
"""

from ._worker.supervisor import WorkerDied

__all__ = [
    "WorkerDied",
]
