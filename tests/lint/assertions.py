#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""assertions.py FILE...: prints the checks in these shell files that cannot fail a test."""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

HERE_DOCUMENT = re.compile(r"(?<!<)<<-?['\"]?(\w+)['\"]?[^\n]*(\n.*?^\t*\1$)", re.S | re.M)
TOKEN = re.compile(r"\\.|\$'(?:\\.|[^'\\])*'|'[^']*'|(?<!\S)#[^\n]*|[\"()]", re.S)
TOKEN_IN_QUOTES = re.compile(r"\\.|\"|\$\(", re.S)
INNERMOST_BLOCK = re.compile(r"\{([^{}]*)\}")
STATEMENT = re.compile(r"(?=\S)(?:(?:&&|\|\|?)\s*|[^;\n])+")
TESTED_IF = re.compile(r"^( +)if .*\n(?:\1(?: |el).*\n)*\1fi(?= \|\|)", re.M)
CHECK = re.compile(r"\[|grep -\w*q|jq -e|(cmp|diff|expect|prints|replies|says)\b")


def hide(text: str, start: int, end: int, filler: str = "_") -> str:
    return text[:start] + filler * (end - start) + text[end:]


def skeleton(text: str) -> str:
    """Overwrites comments, strings, parentheses and [[ ]], so that only the structure remains, at the same offsets."""
    for document in HERE_DOCUMENT.finditer(text):
        text = hide(text, *document.span(2), " ")
    opened: list[int] = []
    at = 0
    while True:
        is_quoted = bool(opened) and text[opened[-1]] == '"'
        token = (TOKEN_IN_QUOTES if is_quoted else TOKEN).search(text, at)
        if not token:
            return re.sub(r"(?<=\[\[ ).*?(?= \]\])", lambda m: "_" * len(m[0]), text, flags=re.S)
        at = token.end()
        if token[0] == ('"' if is_quoted else ")"):
            text = hide(text, opened.pop(), at) if opened else hide(text, *token.span(), ";")
        elif token[0] in ('"', "(", "$("):
            opened.append(token.start())
        else:
            text = hide(text, *token.span(), " " if token[0].startswith(("#", "\\\n")) else "_")


def ignored_statuses(source: str) -> Iterator[tuple[int, str]]:
    """Finds the failures that `set -e` ignores. The last statement of a block is its status, and is not ignored."""
    text = skeleton(source)
    polled = re.findall(r"\b(?:wait_until|cluster_until \S+|until) (\w+)", text)
    for condition in TESTED_IF.finditer(text):
        text = hide(text, *condition.span())
    while block := INNERMOST_BLOCK.search(text):
        function = re.search(r"(\w+)\(\) $", source[max(block.start() - 80, 0):block.start()])
        for statement in list(STATEMENT.finditer(text, *block.span(1)))[:-1]:
            words = re.sub(r"^(do|then|else)\s+", "", statement[0].strip())
            if re.search(r"^(if|elif|while|until)\b|\|\||&&\s*(return|continue|break|exit|skip)\b", words):
                continue
            if words.startswith("! "):
                yield statement.start(), "a negated command cannot fail; use `run !`"
            elif "&&" in words:
                yield statement.start(), "a failure before && is ignored; put each command on its own line"
            elif function and function[1] in polled and CHECK.match(words):
                yield statement.start(), "a function that is polled continues after a failure; add `|| return`"
        text = hide(text, *block.span())
    for match in re.finditer(r"-z \"?\$\((drmq|all_of)[^|\n]*$", source, re.M):
        yield match.start(), "this also passes if the tool fails; use prints_nothing"


def missing_markers(source: str) -> Iterator[tuple[int, str]]:
    for match in re.finditer(r"sed (-nE?) '(/[^/']+/),[^']*' ([\w./-]+)", source):
        if Path(match[3]).is_file() and not subprocess.check_output(["sed", match[1], match[2] + "p", match[3]]):
            yield match.start(), f"{match[3]} has no line {match[2]}, so nothing is checked"


def main() -> None:
    for path in map(Path, sys.argv[1:]):
        source = path.read_text(errors="replace")
        found = [] if path.suffix == ".sh" else list(ignored_statuses(source))
        for at, problem in sorted(found + list(missing_markers(source))):
            print(path, source.count("\n", 0, at) + 1, f" {problem}", sep=":")


if __name__ == "__main__":
    main()
