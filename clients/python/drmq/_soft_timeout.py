# SPDX-License-Identifier: Apache-2.0
"""Dead letters, Django's results and pickles name these exceptions by this module."""

from ._jobs.soft_timeout import SoftCancellation, SoftInterrupt

__all__ = [
    "SoftCancellation",
    "SoftInterrupt",
]
