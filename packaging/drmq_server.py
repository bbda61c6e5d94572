# SPDX-License-Identifier: Apache-2.0
"""The commands of the drmq-server wheel. The programs are in the directory bin, next to this file."""

import os
import signal
import sys
from pathlib import Path


def main() -> None:
    name, arguments = Path(sys.argv[0]).name, sys.argv[1:]
    if name == "drmq-server":
        name, arguments = "drmqctl", ["dev", *arguments]
    # Python ignores these signals, and the program would inherit that.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    program = Path(__file__).parent / "bin" / name
    os.execv(program, [str(program), *arguments])
