#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""abbreviations.py TREE: every abbreviation of a release selects the same option in the tools on the PATH.

Each command lacks a required value or has a wrong one, so that the tool only prints an error that names the option.
"""
import re
import subprocess
import sys
from pathlib import Path

# With any verb, a tool names the options of the other verbs in its error.
VERBS = {"drmqctl": ["topics", "list"], "drmq-snapshot": ["list"], "drmq-bench": ["send"]}


def output(*command: str) -> str:
    return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, timeout=60).stdout


def options(help_text: str) -> dict[str, str]:
    """Maps each name to "=" if it requires a value."""
    return dict(re.findall(r"^ {1,8}(?:-\w, )?--([a-z0-9-]+)(=?)", help_text, re.M))


def verb_with(name: str, help_text: str) -> list[str]:
    section = next(s for s in help_text.split("Usage: ") if name in options(s))
    return section.split("[")[0].split()[1:]


def released(page: Path) -> set[str]:
    """`make lint` ensures that a page lists exactly the options of its tool."""
    items = " ".join(re.findall(r"^\.It Fl.*", page.read_text(), re.M))
    return set(re.findall(r"Fl (?:-|Fl )([a-z0-9][a-z0-9-]*)", items))


def matches(word: str, names: set[str]) -> int:
    return sum(name.startswith(word) for name in names)


def main() -> int:
    checked = failed = 0
    for page in sorted(Path(sys.argv[1], "man").glob("*.[18]")):
        tool, names = page.stem, released(page)
        help_text = output(tool, "--help", "all")
        current = options(help_text)
        for name in sorted(names):
            words = [name[:n] for n in range(1, len(name)) if matches(name[:n], names) == 1] + [name]
            # Apart from the shortest, only those that a second option now starts with can have changed.
            for word in words[:1] + [w for w in words[1:] if matches(w, set(current)) > 1]:
                is_now_a_name = word != name and word in current
                verb = verb_with(name, help_text) if is_now_a_name else VERBS.get(tool, [])
                error = output(tool, *verb, f"--{word}" + ("" if current[name] else "=?"))
                checked += 1
                if not re.search(rf"(Option (-./)?|does not accept )--{name}[ :;]", error):
                    failed += 1
                    print(f"{tool} --{word} must mean --{name} (see lib/cli/abbreviations.c): {error.strip()}")
    print(f"{checked} spellings, {failed} changed")
    return int(failed > 0 or checked < 100)


if __name__ == "__main__":
    sys.exit(main())
