# SPDX-License-Identifier: Apache-2.0
"""`python -m drmq` is the same as `drmq-tasks`."""

import sys

from ._command import main

sys.exit(main())
