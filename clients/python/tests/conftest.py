# SPDX-License-Identifier: Apache-2.0
import contextlib
import os
import resource
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from drmq.testing import TemporaryNode


@pytest.fixture
def start(
    drmq_node: TemporaryNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Callable[..., subprocess.Popen[bytes]]]:
    """Starts Python with the given arguments in the test's directory. Its output goes to the file "log"."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parent), os.pathsep)

    def run(*arguments: str) -> subprocess.Popen[bytes]:
        process = stack.enter_context(subprocess.Popen([sys.executable, *arguments], stdout=log, stderr=log))
        stack.callback(process.kill)
        return process

    with open("log", "a") as log, contextlib.ExitStack() as stack:
        yield run
    print((tmp_path / "log").read_text()[-10_000:])
