# SPDX-License-Identifier: Apache-2.0
import contextlib
import os
import subprocess
from pathlib import Path

import pytest
from postgres import Postgres


@pytest.fixture(scope="session")
def postgres():
    with Postgres("fsync=off", "max_prepared_transactions=1") as server:
        os.environ.update(server.environment)
        yield server


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Starts a program in the test's directory. Its output goes to the file "log"."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parent), os.pathsep)

    def run(*command, **environment):
        process = subprocess.Popen(command, stdout=log, stderr=log, env=os.environ | environment)
        stack.enter_context(process)
        stack.callback(process.kill)
        return process

    with open("log", "a") as log, contextlib.ExitStack() as stack:
        yield run
    print((tmp_path / "log").read_text()[-10_000:])
