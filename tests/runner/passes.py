# SPDX-License-Identifier: Apache-2.0
"""Stores the passes of test files with the hashes of their inputs, and finds those that still hold."""

import contextlib
import hashlib
import json
import os
import platform
import re
import shutil
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path

from reads import UNKNOWN

# These variables differ between two logins, or between two ways to call the runner.
INCIDENTAL = re.compile(r"_|OLDPWD|SHLVL|MAKELEVEL|MAKE_TERM\w+|MFLAGS|DISPLAY|WINDOW\w*|STY|LS_COLORS|COLUMNS|LINES"
                        r"|(SSH|SUDO|TERM|TMUX|XDG_SESSION|DBUS_SESSION)\w*")
# Git rewrites its files at any time, so a test that reads them depends on the output of one of these commands instead.
COMMIT = "git rev-parse HEAD && git status --porcelain && git diff HEAD"
FILE_NAMES = "git ls-files"
# A file's times can lag behind the clock by one tick.
TICK_SECONDS = 0.01


def digest(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()


def output_of(command: str) -> list[str]:
    return subprocess.run(command, shell=True, capture_output=True, text=True, errors="replace").stdout.splitlines()


def inputs_of(name: str) -> Iterator[str]:
    """Yields the inputs of a test that has opened this file or directory."""
    # In a linked working tree, .git is a file, and the repository is out of sight.
    if name in (UNKNOWN, ".git") or name.startswith(".git/objects"):
        yield COMMIT
    elif name.startswith(".git/"):
        yield FILE_NAMES
    else:
        # Python does not open a source file that it has compiled before, beside it or below PYTHONPYCACHEPREFIX.
        name = re.sub(r"__pycache__/([^./]+)\..*", r"\1.py", name)
        name = re.sub(rf"^build/.*?{re.escape(os.getcwd())}/(.*)\.cpython-[^/]*$", r"\1.py", name)
        yield name
        # Looking for a file that does not exist leaves no record, so the names of the neighbors count too.
        if not name.startswith("build/"):
            yield os.path.dirname(name) or "."


def conditions() -> Iterator[str]:
    """Yields the facts that every pass depends on. A new fact, such as another package, invalidates nothing."""
    yield f"the kernel {platform.release()}"
    yield from output_of(r"dpkg-query -W -f 'the package ${binary:Package} ${Version}\n'")
    for program in filter(None, map(shutil.which, ("go", "java", "node", "python3"))):
        yield f"the program {os.path.realpath(program)} of {os.path.getsize(program)} bytes"
    for name in filter(os.path.islink, output_of(FILE_NAMES)):
        yield f"the link {name} to {os.readlink(name)}"
    for module in Path(__file__).parent.glob("*.py"):
        yield f"the runner's {module.name} with the hash {digest(module.read_text())[:16]}"


def load(path: Path) -> dict[str, dict[str, str]]:
    try:
        return dict(json.loads(path.read_text()))
    except (FileNotFoundError, ValueError):
        return {}


def save(path: Path, value: dict[str, dict[str, str]]) -> None:
    temporary = path.with_suffix(f".{os.getpid()}")
    temporary.write_text(json.dumps(value, indent=0))
    temporary.replace(path)


class Passes:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.hashes: dict[tuple[str, int], str] = {}
        self.git = {command: digest(output_of(command)) for command in (COMMIT, FILE_NAMES)}
        directory.mkdir(parents=True, exist_ok=True)
        now = dict.fromkeys(conditions(), "")
        before = load(directory / "conditions").get("facts", {"the list of their conditions": ""})
        if (gone := before.keys() - now.keys()) and (records := list(directory.glob("*.json"))):
            print(f"No earlier pass counts, because they depend on {min(gone)}.")
            for record in records:
                record.unlink()
        save(directory / "conditions", {"facts": now})

    def record_of(self, test: str) -> Path:
        return self.directory / f"{Path(test).name}-{digest(test)[:8]}.json"

    def hash(self, name: str) -> str:
        if name in self.git:
            return self.git[name]
        try:
            status = os.stat(name)
        except (FileNotFoundError, NotADirectoryError):
            return "absent"
        if (key := (name, status.st_ctime_ns)) not in self.hashes:
            contents: object = None
            if stat.S_ISDIR(status.st_mode):
                contents = sorted(set(os.listdir(name)) - {"__pycache__"})
            elif stat.S_ISREG(status.st_mode):
                with open(name, "rb") as file:
                    contents = hashlib.file_digest(file, "sha256").hexdigest()
            self.hashes[key] = digest([status.st_mode, contents])
        return self.hashes[key]

    @staticmethod
    def variables(environment: dict[str, str]) -> dict[str, str]:
        return {f"${name}": digest(value) for name, value in environment.items() if not INCIDENTAL.fullmatch(name)}

    def find(self, test: str, environment: dict[str, str]) -> dict[str, str] | None:
        """Returns the test's result if it has passed with the present inputs. Otherwise the test must run."""
        if not (record := load(self.record_of(test))):
            return None
        changed = [name for name, _ in record["variables"].items() ^ self.variables(environment).items()]
        changed += [name for name, value in record["inputs"].items() if self.hash(name) != value]
        if not changed:
            return record["result"]
        cause = {COMMIT: "the commit", FILE_NAMES: "the list of files"}.get(changed[0], changed[0])
        print(f"{test} runs again, because {cause} has changed.")
        return None

    def store(self, test: str, environment: dict[str, str], reads: list[str] | None, began: float,
              result: dict[str, str]) -> None:
        self.record_of(test).unlink(missing_ok=True)
        if result["failed"] != "0":
            return
        if not reads:
            print(f"{test} will run again next time, because its reads were not recorded.")
            return
        inputs = {name: self.hash(name) for read in reads for name in inputs_of(read)}
        for name in inputs:
            with contextlib.suppress(FileNotFoundError, NotADirectoryError):
                if (digest(output_of(name)) != self.git[name] if name in self.git
                        else os.stat(name).st_ctime > began - TICK_SECONDS):
                    print(f"{test} will run again next time, because {name} changed while it ran.")
                    return
        save(self.record_of(test), {"result": result, "variables": self.variables(environment), "inputs": inputs})
