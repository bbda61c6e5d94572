#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Generates the pages in docs/reference. Run it at the top of the tree.

reference.py --write    replaces the text after each page's marker
reference.py --check    prints the pages that are out of date
reference.py PART...    prints the public names of python, node or commands that have no description

Python's modules are parsed, not imported, so neither Django nor pytest is needed. reference.mjs reads the Node package.
"""
import ast
import functools
import inspect
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

PACKAGE = Path("clients/python/drmq")
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
PRIVATE = ":meta private:"  # in a docstring, as for Sphinx
MARKER = "<!-- `make library-reference` generates the rest of this page. Do not edit it. -->\n"
WIDTH = 100  # a longer signature gets one line for each parameter


@dataclass
class Entry:
    """A module (level 2), one of its names (3), or a member (4). The level is that of its heading."""
    level: int
    name: str
    signature: str
    description: str


@functools.cache
def parse(module: str) -> ast.Module:
    return ast.parse((PACKAGE / f"{module}.py").read_text())


def targets(node: ast.Assign | ast.AnnAssign | ast.TypeAlias) -> list[ast.expr]:
    if isinstance(node, ast.Assign):
        return node.targets
    return [node.name if isinstance(node, ast.TypeAlias) else node.target]


def definitions(body: list[ast.stmt], prefix: str = "") -> Iterator[tuple[str, ast.stmt, str]]:
    """Yields each name that the statements define, with its docstring. That of a variable follows its assignment."""
    for node, after in zip(body, [*body[1:], None]):
        if isinstance(node, (*FUNCTIONS, ast.ClassDef)) and not prefix:
            yield node.name, node, ast.get_docstring(node) or ""
            yield from definitions(node.body, "self.") if isinstance(node, FUNCTIONS) else ()
        elif isinstance(node, (ast.Assign, ast.AnnAssign, ast.TypeAlias)):
            text = after.value.value if isinstance(after, ast.Expr) and isinstance(after.value, ast.Constant) else ""
            for target in targets(node):
                for name in re.findall(rf"(?:^\(?|, ){re.escape(prefix)}(\w+)(?=[,)]|$)", ast.unparse(target)):
                    yield name, node, inspect.cleandoc(str(text))


def home(module: str, name: str) -> str | None:
    """Follows the package's imports to the module that defines a name. A module is a path without ".py"."""
    for node in ast.walk(parse(module)):
        if isinstance(node, ast.ImportFrom) and node.level and node.module and name in (a.name for a in node.names):
            return home("/".join(module.split("/")[:-node.level] + node.module.split(".")), name)
    return module if any(name == found for found, _, _ in definitions(parse(module).body)) else None


def signature(name: str, node: ast.stmt) -> str:
    if parameters := getattr(node, "type_params", None):
        name += f"[{', '.join(map(ast.unparse, parameters))}]"
    if isinstance(node, ast.ClassDef):
        return f"class {name}({', '.join(map(ast.unparse, node.bases + node.keywords))})".removesuffix("()")
    if not isinstance(node, FUNCTIONS):
        text = ast.unparse(node)
        if "self." not in text:
            return f"{name} = {ast.unparse(node.value)}" if isinstance(node, ast.Assign) else text
        return f"{name}: {ast.unparse(node.annotation)}" if isinstance(node, ast.AnnAssign) else ""
    result = ast.unparse(node.returns) if node.returns else "Any"
    if any(ast.unparse(decorator).endswith("property") for decorator in node.decorator_list):
        return f"{name}: {result}"
    parts: list[str] = []
    for part in re.sub(r"^self\b(, /)?(, )?(?!:)", "", ast.unparse(node.args)).split(", "):
        is_nested = parts and sum(map(parts[-1].count, "[(")) > sum(map(parts[-1].count, "])"))
        parts.append(f"{parts.pop()}, {part}" if is_nested else part)
    parts = [part.replace("=", " = ", 1) for part in parts if not part.startswith("_")]
    start = f"{'async ' * isinstance(node, ast.AsyncFunctionDef)}def {name}("
    line = f"{start}{', '.join(parts)}) -> {result}"
    return line if len(line) <= WIDTH else start + "".join(f"\n    {part}," for part in parts) + f"\n) -> {result}"


def take_section(text: str, title: str) -> tuple[str, dict[str, str]]:
    """Separates a section in Google's style, such as "Args:", from the rest of a docstring."""
    if not (match := re.search(rf"^{title}:((?:\n +.*)+)", text, re.M)):
        return text, {}
    return text.replace(match[0], ""), dict(re.findall(r"(?m)^ +(\w+): (.*)", re.sub(r"\n {5,}", " ", match[1])))


def members(module: str, node: ast.ClassDef) -> list[ast.stmt]:
    """Returns the body of a class, and the methods of its private bases."""
    body = list(node.body)
    for name in map(ast.unparse, node.bases):
        for found, base, text in definitions(parse(source).body if (source := home(module, name)) else []):
            if found == name and isinstance(base, ast.ClassDef) and PRIVATE in text:
                body += [method for method in base.body if isinstance(method, FUNCTIONS)]
    return body


def describe(module: str, body: list[ast.stmt], name: str, owner: str = "", default: str = "") -> list[Entry]:
    """Returns the entry of a name, and those of its members."""
    nodes, texts = zip(*((node, text) for found, node, text in definitions(body) if found == name))
    text, attributes = take_section(next(filter(None, texts), default), "Attributes")
    text, arguments = take_section(text, "Args")
    if PRIVATE in text:
        return []
    text += "".join(f"\n- `{argument}`: {meaning}" for argument, meaning in arguments.items())
    shown = [node for node in nodes if "overload" in map(ast.unparse, getattr(node, "decorator_list", []))] or nodes[:1]
    entry = Entry(4 if owner else 3, f"{owner}.{name}".lstrip("."), "\n".join(signature(name, n) for n in shown), text)
    entries = [entry]
    inner = members(module, nodes[0]) if isinstance(nodes[0], ast.ClassDef) else []
    for member in dict.fromkeys(found for found, _, _ in definitions(inner)):
        if not member.startswith("_"):
            entries += describe(module, inner, member, name, attributes.get(member, ""))
        elif member == "__init__":
            entry.signature += "".join(f"\n{constructor.signature}" for constructor in describe(module, inner, member))
    return entries


def python() -> Iterator[Entry]:
    """Yields the names of each public module, and the package's other types that their signatures mention."""
    seen = set()
    for module in ["__init__", *sorted((path.stem for path in PACKAGE.glob("[a-z]*.py")), reverse=True)]:
        yield Entry(2, f"drmq.{module}".removesuffix(".__init__"), "", ast.get_docstring(parse(module)) or "")
        defined = {name: node for name, node, _ in definitions(parse(module).body)}
        names = ast.literal_eval(every.value) if isinstance(every := defined.get("__all__"), ast.Assign) else defined
        queue = [(home(module, name), name) for name in names if not name.startswith("_")]
        for source, name in queue:
            if not source or (source, name) in seen:
                continue
            seen.add((source, name))
            for entry in describe(source, parse(source).body, name):
                yield entry
                queue += [(home(source, word), word) for word in re.findall(r"\b[A-Z][a-z]\w*", entry.signature)]


def node() -> Iterator[Entry]:
    return (Entry(**entry) for entry in json.loads(subprocess.check_output(["node", "make/reference.mjs"])))


def commands() -> Iterator[Entry]:
    """Divides the help of each command into its options and the rest."""
    environment = {**os.environ, "COLUMNS": "1000", "NO_COLOR": "1"}
    helps = {
        "drmq-tasks": subprocess.check_output(
            [sys.executable, "-Bm", "drmq", "--help"], cwd=PACKAGE.parent, env=environment, text=True),
        "drmq-tasks-node": Path("clients/node/src/command.ts").read_text().split("HELP = `")[1].split("`;")[0],
    }
    option = re.compile(r"^  ((?:-\w, )?\S+(?: [A-Z\[.][^a-z\s]*(?!\S))*) *(.*)\n", re.M)
    for command, text in helps.items():
        usage, text = re.sub(r"\n {4,}", "  ", text).split("\n", 1)
        rest = re.sub(r"\n{3,}", "\n\n", re.sub(r"(?m)^[a-z ]+:$", "", option.sub("", text)))
        yield Entry(2, command, f"{command} [OPTION...] {usage.split()[-1]}", rest)
        for form, meaning in option.findall(text):
            name = re.sub(r"^-\w, ", "", form).split()[0]
            sentence = meaning and f"{meaning[0].upper()}{meaning[1:]}."
            yield Entry(4, f"{command} {name}", "" if form == name else form, sentence)


PARTS = {"python": (python, "python"), "node": (node, "typescript"), "commands": (commands, "text")}
PAGES = {"python": "python.md", "node": "node.md", "commands": "drmq-tasks.md"}


def anchors(entries: list[Entry]) -> dict[str, str]:
    """Returns the anchor that a code host and manual.py give to the first heading with each name."""
    slugs: list[str] = []
    result: dict[str, str] = {}
    for entry in entries:
        slug = re.sub(r"[^\w -]", "", entry.name.lower()).replace(" ", "-")
        result.setdefault(entry.name, f"{slug}-{slugs.count(slug)}" if slug in slugs else slug)
        slugs.append(slug)
    return result


def markdown(part: str) -> str:
    read, language = PARTS[part]
    entries = list(read())
    names = {entry.name for entry in entries if entry.level == 3}
    anchor = anchors(entries)
    blocks = []
    for at, entry in enumerate(entries):
        blocks.append(f"{'#' * entry.level} {entry.name}")
        blocks += [f"```{language}\n{entry.signature}\n```"] if entry.signature else []
        blocks += [entry.description.strip()] if entry.description.strip() else []
        end = next((i for i in range(at + 1, len(entries)) if entries[i].level <= entry.level), len(entries))
        inside = [other.name for other in entries[at:end] if other.level == entry.level + 1]
        types = names.intersection(re.findall(r"\b[A-Z]\w+", entry.signature)) - {entry.name.split(".")[0]}
        for label, linked in ("See also", sorted(types)), ("Contents", inside if len(inside) > 3 else []):
            if linked:
                blocks.append(f"{label}: " + ", ".join(f"[`{n.split('.')[-1]}`](#{anchor[n]})" for n in linked))
    return "\n\n".join(blocks)


def outdated_pages() -> Iterator[tuple[Path, str]]:
    """Yields each page that differs from its source, with the text that it should have."""
    for part, name in PAGES.items():
        path = Path("docs/reference", name)
        old = path.read_text(encoding="utf-8")
        if MARKER not in old:
            sys.exit(f"{path} lacks this line: {MARKER.strip()}")
        if (new := f"{old.split(MARKER)[0]}{MARKER}\n{markdown(part)}\n") != old:
            yield path, new


def main(arguments: list[str]) -> None:
    if arguments == ["--write"]:
        for path, text in outdated_pages():
            path.write_text(text, encoding="utf-8")
    elif arguments == ["--check"]:
        for path, _ in outdated_pages():
            print(f"{path} is out of date. Run: make library-reference")
    else:
        for part in arguments:
            for entry in PARTS[part][0]():
                if not entry.description.strip():
                    print(f"{part}: {entry.name} has no description")


if __name__ == "__main__":
    main(sys.argv[1:])
